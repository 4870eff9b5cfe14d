//! Lifecycle configurations, as clients of AWS send and read them.

use vaultaire_proto::command::SetTiering;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::lifecycle::LifecycleState;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Answer, BucketName, Catalog, Consistency, Operation, Query, Response};

use crate::test_support::world::World;

const URI: &str = "/photos?lifecycle";

const BY_TAG: &str = "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";

fn configuration(rules: &str) -> String {
    format!(
        "<LifecycleConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{rules}</LifecycleConfiguration>"
    )
}

pub fn rule(content: &str) -> String {
    configuration(&format!("<Rule><Status>Enabled</Status>{content}</Rule>"))
}

#[tokio::test]
async fn rules_come_back_as_they_were_sent() {
    let world = World::with_bucket("photos").await;
    world.get(URI).await.refused(404, "NoSuchLifecycleConfiguration");
    let sent = [
        "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload><Expiration><Days>30</Days></Expiration><Filter><Prefix>logs/</Prefix></Filter><ID>logs</ID><Status>Enabled</Status>",
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration><ID>old</ID><NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions><NoncurrentDays>5</NoncurrentDays></NoncurrentVersionExpiration><Prefix></Prefix><Status>Disabled</Status>",
        "<Expiration><Date>2031-01-01T00:00:00.000Z</Date></Expiration><Filter><And><ObjectSizeGreaterThan>500</ObjectSizeGreaterThan><Prefix>a</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter><ID>all</ID><Status>Enabled</Status>",
    ];
    let body = configuration(&sent.map(|rule| format!("<Rule>{rule}</Rule>")).concat());
    let put = world.put(URI).body(body).await.expect(200);
    let smallest = "x-amz-transition-default-minimum-object-size";
    assert_eq!(put.header(smallest), "all_storage_classes_128K");
    let shown = world.get(URI).await.expect(200);
    for rule in sent {
        assert!(shown.text().contains(rule), "{rule} is missing in {}", shown.text());
    }
    world.delete(URI).await.expect(204);
    world.get(URI).await.refused(404, "NoSuchLifecycleConfiguration");
}

#[tokio::test]
async fn transitions_name_a_tier_of_a_bucket_that_does_not_follow_prices() {
    let world = World::with_bucket("photos").await;
    let targets = &world.service.context().settings.targets;
    targets.name_pools(vec!["hot".to_owned(), "cold".to_owned()]);
    let sent = [
        "<NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><StorageClass>COLD</StorageClass></NoncurrentVersionTransition>",
        "<Transition><Days>30</Days><StorageClass>cold</StorageClass></Transition>",
    ];
    let body = rule(&format!("<Filter></Filter>{}", sent.concat()));
    world.put(URI).body(body.clone()).await.expect(200);
    let shown = world.get(URI).await.expect(200).text();
    for part in sent {
        assert!(shown.contains(part), "{part} is missing in {shown}");
    }
    let query = Query::Bucket(BucketName::parse("photos").unwrap());
    let found = world.catalog.query(query, Consistency::Linearizable).await.unwrap();
    let Answer::Bucket(Some(row)) = found else { panic!("{found:?}") };
    let tiers = vec!["hot".to_owned(), "cold".to_owned()];
    let live = SetTiering { bucket: row.id, live: true, tiers, budget_nano_usd: 1 };
    assert_eq!(world.control(Operation::SetTiering(live)).await, Response::Done);
    world.put(URI).body(body).await.refused(409, "InvalidBucketState");
}

#[tokio::test]
async fn rules_that_aws_refuses_are_refused_with_its_reason() {
    let world = World::with_bucket("photos").await;
    let days = "<Expiration><Days>1</Days></Expiration>";
    let all = "<Filter></Filter>";
    for (body, code, told) in [
        (configuration(""), "MalformedXML", ""),
        (rule(days), "MalformedXML", ""),
        (rule(all), "InvalidRequest", "At least one action"),
        (rule(&format!("{all}<Prefix>a</Prefix>{days}")), "MalformedXML", ""),
        (
            rule(&format!("{all}<Expiration><Days>0</Days></Expiration>")),
            "InvalidArgument",
            "positive",
        ),
        (
            rule(&format!("{all}<Expiration><Date>2031-01-01T00:00:01Z</Date></Expiration>")),
            "InvalidArgument",
            "midnight",
        ),
        (
            rule(&format!(
                "{all}<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>"
            )),
            "InvalidStorageClass",
            "vaultaire tier list",
        ),
        (
            configuration(
                &format!("<Rule><ID>a</ID><Status>Enabled</Status>{all}{days}</Rule>").repeat(2),
            ),
            "InvalidArgument",
            "unique",
        ),
        (
            configuration(&format!("<Rule><Status>on</Status>{all}{days}</Rule>")),
            "MalformedXML",
            "",
        ),
        (rule(BY_TAG), "InvalidRequest", "tags"),
        (
            rule(&format!("<Prefix>{}</Prefix>{days}", "a".repeat(300_000))),
            "InvalidRequest",
            "256 KiB",
        ),
    ] {
        let refused = world.put(URI).body(body.clone()).await.refused(400, code);
        assert!(refused.text().contains(told), "{body}: {}", refused.text());
    }
    world.get(URI).await.refused(404, "NoSuchLifecycleConfiguration");
}

#[tokio::test]
async fn objects_tell_when_they_expire_unless_the_rules_are_held() {
    let world = World::with_bucket("photos").await;
    let body = rule(
        "<ID>a \"b\"</ID><Filter><Prefix>logs/</Prefix></Filter><Expiration><Date>2031-01-01T00:00:00Z</Date></Expiration>",
    );
    world.put(URI).body(body).await.expect(200);
    for key in ["logs/k", "k"] {
        world.put(&format!("/photos/{key}")).body("x").await.expect(200);
    }
    let told = async |key: &str| {
        let head = world.head(&format!("/photos/{key}")).await.expect(200);
        head.headers.get("x-amz-expiration").map(|value| value.to_str().unwrap().to_owned())
    };
    let expected = "expiry-date=\"Wed, 01 Jan 2031 00:00:00 GMT\", rule-id=\"a%20%22b%22\"";
    assert_eq!(told("logs/k").await.as_deref(), Some(expected));
    assert_eq!(told("k").await, None);

    let query = Query::Bucket(BucketName::parse("photos").unwrap());
    let found = world.catalog.query(query, Consistency::Linearizable).await.unwrap();
    let Answer::Bucket(Some(row)) = found else { panic!("{found:?}") };
    let (bucket, generation, state) = (row.id, row.generation, LifecycleState::Held);
    let change = BucketChange::CheckLifecycle { generation, state };
    let changed = world.control(Operation::ChangeBucket { bucket, change }).await;
    let Response::Bucket(row) = changed else { panic!("{changed:?}") };
    settle_bucket(&*world.catalog, row).await.unwrap();
    assert_eq!(told("logs/k").await, None);
}
