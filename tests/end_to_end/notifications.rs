//! Webhooks are told of every change, in order for each key, although they fail and nodes die.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use aws_sdk_s3::types::{Event, NotificationConfiguration, QueueConfiguration, RestoreRequest};
use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::objects::{assert_verified, put};
use crate::tiers::add_backend;

/// What a webhook got, and how often it was asked.
#[derive(Debug, Default)]
struct Received {
    greeted: Vec<Value>,
    asked: usize,
    records: Vec<Value>,
}

type Shared = Arc<Mutex<Received>>;

/// A webhook that refuses every third message.
async fn webhook() -> (String, Shared) {
    let received = Shared::default();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
    let shared = Arc::clone(&received);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let shared = Arc::clone(&shared);
            let answer = service_fn(move |request| answer(Arc::clone(&shared), request));
            let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), answer);
            tokio::spawn(async move {
                // A node that is killed breaks its connections off.
                let _ = connection.await;
            });
        }
    });
    (url, received)
}

async fn answer(
    received: Shared,
    request: Request<Incoming>,
) -> Result<Response<Empty<Bytes>>, Infallible> {
    let token = request.headers().get("authorization").cloned();
    let body = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let mut received = received.lock().expect("no panic");
    received.asked += 1;
    let status = match (token, serde_json::from_slice::<Value>(&body)) {
        (Some(token), Ok(message))
            if token == "Bearer open-sesame" && !received.asked.is_multiple_of(3) =>
        {
            if message["Event"] == "s3:TestEvent" {
                received.greeted.push(message["Bucket"].clone());
            }
            received.records.extend(message["Records"].as_array().cloned().unwrap_or_default());
            StatusCode::OK
        }
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut response = Response::new(Empty::new());
    *response.status_mut() = status;
    Ok(response)
}

/// Lets the bucket report these events to a new webhook.
async fn report(cluster: &mut Cluster, events: &[&str]) -> Shared {
    let (url, received) = webhook().await;
    let token = cluster.node(1).config.with_file_name("token");
    std::fs::write(&token, "open-sesame\n").expect("a file");
    let token = token.to_str().expect("a path");
    let set = ["webhook", "set", "hook", "--url", &url, "--bearer-file", token];
    cluster.wait_until("every node knows webhooks", |cluster| {
        cluster.try_run_cli(1, &set).status.success()
    });
    let queue = QueueConfiguration::builder()
        .queue_arn("arn:vaultaire:sqs::hook:webhook")
        .set_events(Some(events.iter().copied().map(Event::from).collect()))
        .build()
        .expect("a complete rule");
    let rules = NotificationConfiguration::builder().queue_configurations(queue).build();
    let client = cluster.client(1);
    let configure = client.put_bucket_notification_configuration().bucket(BUCKET);
    configure.notification_configuration(rules).send().await.expect("the rules are taken");
    received
}

/// Writes an object through node 2, and returns how many attempts the SDK has sent.
async fn put_counting_attempts(cluster: &Cluster, key: &str, body: String) -> usize {
    let attempts = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&attempts);

    let put = cluster.client(2).put_object().bucket(BUCKET).key(key).body(body.into_bytes().into());
    let put = put.customize().mutate_request(move |_| _ = counter.fetch_add(1, Ordering::Relaxed));
    put.send().await.expect("PUT");

    attempts.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_is_reported_in_order_although_a_node_dies() {
    let mut cluster = Cluster::start(3);
    let received = report(&mut cluster, &["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]).await;
    let client = cluster.client(2);
    assert_eq!(received.lock().expect("no panic").greeted, [BUCKET]);

    let mut retries: BTreeMap<&str, usize> = BTreeMap::new();
    for round in 0..6 {
        if round == 3 {
            cluster.kill(1);
        }
        for key in ["a", "b", "c", "d", "e"] {
            let attempts = put_counting_attempts(&cluster, key, format!("{round}")).await;
            *retries.entry(key).or_default() += attempts - 1;
        }
    }
    client.delete_object().bucket(BUCKET).key("a").send().await.expect("a deletion");
    cluster.start_node(1);
    cluster.wait_until("nothing waits any more", |cluster| {
        let listed = cluster.run_cli(3, &["webhook", "list"]);
        let hook = &listed["webhooks"][0];
        assert_eq!(hook["lost"], 0);
        hook["waiting"] == 0
    });

    let mut events: BTreeMap<String, Vec<(String, String)>> = BTreeMap::new();
    for record in &received.lock().expect("no panic").records {
        let text = |value: &Value| value.as_str().expect("a text").to_owned();
        let object = &record["s3"]["object"];
        let event = (text(&object["sequencer"]), text(&record["eventName"]));
        let of_key = events.entry(text(&object["key"])).or_default();
        // A node that died may have sent the last ones already.
        if !of_key.contains(&event) {
            of_key.push(event);
        }
    }
    for (key, events) in &events {
        assert!(events.is_sorted(), "{key}: {events:?}");

        // An attempt that failed during the election may have taken effect too, once.
        let acknowledged = if key == "a" { 7 } else { 6 };
        let possible = acknowledged..=acknowledged + retries[key.as_str()];
        assert!(possible.contains(&events.len()), "{key}: not {possible:?} events: {events:?}");
    }
    assert_eq!(events.len(), 5);
    assert_eq!(events["a"].last().map(|(_, name)| name.as_str()), Some("ObjectRemoved:Delete"));

    let in_use = cluster.try_run_cli(2, &["webhook", "delete", "hook"]);
    assert!(String::from_utf8_lossy(&in_use.stderr).contains("a bucket reports to the webhook"));
    let none = client.put_bucket_notification_configuration().bucket(BUCKET);
    let none = none.notification_configuration(NotificationConfiguration::builder().build());
    none.send().await.expect("no rules");
    assert_eq!(cluster.run_cli(2, &["webhook", "delete", "hook"]), json!({ "deleted": "hook" }));
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_restore_tells_until_when_the_object_can_be_read() {
    let mut cluster = Cluster::start(1);
    let section = "[backends.deep]\nkind = \"disk\"\npath = \"deep\"\nacts_as = \"GLACIER\"\nrestore_seconds = 1\n";
    add_backend(&mut cluster, &[1], |_| section.to_owned());
    let received = report(&mut cluster, &["s3:ObjectRestore:Completed"]).await;
    put(&cluster, 1, "old", "bytes".to_owned()).await;
    cluster.run_cli(1, &["bucket", "archive", BUCKET, "--allow"]);
    cluster.run_cli(1, &["transition", &format!("s3://{BUCKET}/old"), "--to", "deep", "--wait"]);
    let restore = cluster.client(1).restore_object().bucket(BUCKET).key("old");
    let restore = restore.restore_request(RestoreRequest::builder().days(2).build());
    restore.send().await.expect("a restore");
    let first = || received.lock().expect("no panic").records.first().cloned();
    cluster.wait_until("the restore is reported", |_| first().is_some());
    let record = first().expect("a record");
    let data = &record["glacierEventData"]["restoreEventData"];
    assert_eq!(data["lifecycleRestoreStorageClass"], "GLACIER");
    assert!(data["lifecycleRestorationExpiryTime"].as_str() > record["eventTime"].as_str());
}
