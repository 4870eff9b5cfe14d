//! Notification configurations, and the reports that follow from them.

use vaultaire_proto::row::events::{PendingEvent, Webhook};
use vaultaire_proto::{Answer, Catalog, Consistency, GroupId, Operation, Query, Response, TimeMs};

use crate::test_support::world::World;

const URI: &str = "/photos?notification";

fn configuration(queues: &str) -> String {
    format!(
        "<NotificationConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{queues}</NotificationConfiguration>"
    )
}

fn queue(arn: &str, event: &str, filter: &str) -> String {
    configuration(&format!(
        "<QueueConfiguration><Event>{event}</Event>{filter}<Id>one</Id><Queue>{arn}</Queue></QueueConfiguration>"
    ))
}

const ARN: &str = "arn:vaultaire:sqs::hook:webhook";
const PICTURES: &str = "<Filter><S3Key><FilterRule><Name>suffix</Name><Value>.jpg</Value></FilterRule></S3Key></Filter>";

async fn world() -> World {
    let world = World::with_bucket("photos").await;
    let webhook = Webhook {
        name: "hook".to_owned(),
        url: "https://example.com".to_owned(),
        encrypted_token: Vec::new(),
        database: None,
        created: TimeMs(0),
        authority: String::new(),
        has_minio_format: false,
        endpoint: Default::default(),
    };
    assert_eq!(world.control(Operation::PutWebhook(webhook)).await, Response::Done);
    world
}

/// What waits for the webhook, by key and then in the order of the changes.
async fn waiting(world: &World) -> Vec<PendingEvent> {
    let mut found = Vec::new();
    for shard in (1..=world.catalog.cluster().shards).map(GroupId) {
        let query = Query::PendingEvents { shard, webhook: "hook".to_owned(), limit: 100 };
        match world.catalog.query(query, Consistency::Linearizable).await.unwrap() {
            Answer::PendingEvents(rows) => found.extend(rows.into_iter().map(|(_, event)| event)),
            other => panic!("{other:?}"),
        }
    }
    found.sort_by(|one, next| (&one.key, one.change).cmp(&(&next.key, next.change)));
    found
}

#[tokio::test]
async fn a_configuration_comes_back_as_it_was_sent() {
    let world = world().await;
    let body = queue(ARN, "s3:ObjectCreated:*", PICTURES);
    world.put(URI).body(body).await.expect(200);
    let shown = world.get(URI).await.expect(200).text();
    for part in [ARN, "<Event>s3:ObjectCreated:*</Event>", "<Id>one</Id>", "<Value>.jpg</Value>"] {
        assert!(shown.contains(part), "{part} is missing in {shown}");
    }
    world.put(URI).body(configuration("")).await.expect(200);
    assert!(!world.get(URI).await.text().contains("Queue"));
}

#[tokio::test]
async fn what_could_not_be_reported_is_refused() {
    let world = world().await;
    let other = ARN.replace("hook:", "nobody:");
    for (body, told) in [
        (queue(&other, "s3:ObjectCreated:*", ""), "no such webhook"),
        (queue("arn:aws:sqs:us-east-1:1:queue", "s3:ObjectCreated:*", ""), "names no webhook"),
        (
            queue(ARN, "s3:ObjectCreated:*", &PICTURES.replace(".jpg", "\u{1}")),
            "control characters",
        ),
        (queue(ARN, "s3:Replication:OperationMissedThreshold", ""), "is not supported"),
        (
            queue(ARN, "s3:ObjectCreated:*", &PICTURES.replace("suffix", "middle")),
            "prefix or suffix",
        ),
    ] {
        let answer = world.put(URI).body(body).await.refused(400, "InvalidArgument");
        assert!(answer.text().contains(told), "{told}: {}", answer.text());
    }
}

#[tokio::test]
async fn reports_tell_what_happened_and_who_did_it() {
    let world = world().await;
    world.put("/photos/early.jpg").body("x").await.expect(200);
    let body = queue(ARN, "s3:Object", "").replace(
        "<Event>s3:Object</Event>",
        "<Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event><Event>s3:ObjectTagging:*</Event>",
    );
    world.put(URI).body(body).await.expect(200);
    world.put("/photos/a.jpg").body("abc").await.expect(200);
    let copy = world.put("/photos/b.jpg").header("x-amz-copy-source", "/photos/a.jpg");
    copy.await.expect(200);
    world.delete("/photos/b.jpg?tagging").await.expect(204);
    world.delete("/photos/a.jpg").await.expect(204);
    world.delete("/photos/absent.jpg").await.expect(204);
    let events = waiting(&world).await;
    let names: Vec<(&str, &str)> =
        events.iter().map(|event| (event.key.as_str(), event.name.as_str())).collect();
    assert_eq!(
        names,
        [
            ("a.jpg", "ObjectCreated:Put"),
            ("a.jpg", "ObjectRemoved:Delete"),
            ("b.jpg", "ObjectCreated:Copy"),
            ("b.jpg", "ObjectTagging:Delete"),
        ]
    );
    assert_eq!(events[0].size_bytes, 3);
    assert!(events[0].initiator.user.is_some() && !events[0].initiator.request.is_empty());
}
