//! Requests with equal invocation IDs: retries of one call, and calls of forked processes.

use chrono::TimeDelta;

use super::versions::versioned;
use crate::test_support::world::{TestRequest, World};

fn attempt(request: TestRequest<'_>, number: u32) -> TestRequest<'_> {
    request
        .header("amz-sdk-invocation-id", "inherited")
        .header("amz-sdk-request", format!("ttl=20270101T000000Z; attempt={number}; max=3"))
}

fn signed_earlier(mut request: TestRequest<'_>) -> TestRequest<'_> {
    request.scope.at -= TimeDelta::seconds(30);
    request
}

/// With attempt 2, each job's first attempt never arrived.
#[tokio::test]
async fn every_job_of_a_forked_process_takes_effect() {
    let world = World::with_bucket("photos").await;
    let batch = "<Delete><Object><Key>k</Key></Object></Delete>";

    for number in [1, 1, 2, 2, 1] {
        world.put("/photos/k").body("running").await.expect(200);
        attempt(world.put("/photos/k").body("done"), number).await.expect(200);
        assert_eq!(world.get("/photos/k").await.text(), "done");

        let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/k");
        attempt(copy, number).await.expect(200);
        world.head("/photos/copy").await.expect(200);

        attempt(world.delete("/photos/copy"), number).await.expect(204);
        world.head("/photos/copy").await.expect(404);

        attempt(world.post("/photos?delete").body(batch), number).await.expect(200);
        world.head("/photos/k").await.expect(404);

        let created = attempt(world.post("/photos/k?uploads"), number).await.expect(200);
        let upload = format!("/photos/k?uploadId={}", created.tag("UploadId").unwrap());
        attempt(world.delete(&upload), number).await.expect(204);

        attempt(world.put("/scratch"), number).await.expect(200);
        world.head("/scratch").await.expect(200);
        attempt(world.delete("/scratch"), number).await.expect(204);
        world.head("/scratch").await.expect(404);
    }
}

#[tokio::test]
async fn two_processes_never_both_create_a_lock() {
    let world = World::with_bucket("photos").await;
    let lock = |number| attempt(world.put("/photos/lock").header("if-none-match", "*"), number);

    lock(1).await.expect(200);
    for number in [1, 2] {
        lock(number).await.refused(412, "PreconditionFailed");
    }

    world.delete("/photos/lock").await.expect(204);
    lock(2).await.expect(200);
}

#[tokio::test]
async fn each_attempt_gets_a_version_of_its_own() {
    let world = versioned().await;
    let first = attempt(world.put("/photos/k").body("same"), 1).await.expect(200);
    let second = attempt(world.put("/photos/k").body("same"), 2).await.expect(200);

    assert_ne!(first.header("x-amz-version-id"), second.header("x-amz-version-id"));
}

#[tokio::test]
async fn an_attempt_that_arrives_after_its_retry_undoes_no_later_write() {
    let world = World::with_bucket("photos").await;

    for request in [world.put("/photos/k").body("old"), world.delete("/photos/k")] {
        assert!(attempt(request.clone(), 2).await.status.is_success());
        world.put("/photos/k").body("new").await.expect(200);

        attempt(signed_earlier(request), 1).await.refused(503, "SlowDown");
        assert_eq!(world.get("/photos/k").await.text(), "new");
    }

    attempt(signed_earlier(world.put("/photos/other")), 1).await.expect(200);
}

#[tokio::test]
async fn a_retry_without_an_effect_also_stops_its_first_attempt() {
    let world = World::with_bucket("photos").await;
    let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/k");
    attempt(copy.clone(), 2).await.refused(404, "NoSuchKey");
    attempt(world.delete("/photos?lifecycle"), 2).await.expect(204);

    let rules = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
                 <Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>";
    world.put("/photos?lifecycle").body(rules).await.expect(200);
    world.put("/photos/k").body("source").await.expect(200);
    world.put("/photos/copy").body("new").await.expect(200);

    for late in [copy, world.put("/photos/copy"), world.delete("/photos?lifecycle")] {
        attempt(signed_earlier(late), 1).await.refused(503, "SlowDown");
    }
    assert_eq!(world.get("/photos/copy").await.text(), "new");
    world.get("/photos?lifecycle").await.expect(200);
}

#[tokio::test]
async fn a_late_deletion_aborts_no_upload_of_a_new_bucket() {
    let world = World::with_bucket("photos").await;
    attempt(world.delete("/photos"), 2).await.expect(204);

    world.put("/photos").await.expect(200);
    let created = world.post("/photos/k?uploads").await.expect(200);
    let upload = format!("/photos/k?uploadId={}", created.tag("UploadId").unwrap());

    attempt(signed_earlier(world.delete("/photos")), 1).await.refused(503, "SlowDown");
    world.get(&upload).await.expect(200);

    // A client whose clock is behind can still delete the bucket.
    attempt(signed_earlier(world.delete("/photos")), 2).await.expect(204);
}

#[tokio::test]
async fn a_retry_state_that_cannot_be_read_is_ignored() {
    let world = World::with_bucket("photos").await;
    attempt(world.put("/photos/k"), 2).await.expect(200);

    for state in ["", "attempt=0", "attempt=x", "attempt=99999999999", "max=3"] {
        let request = attempt(world.put("/photos/k"), 1).header("amz-sdk-request", state);
        signed_earlier(request).await.expect(200);
    }
}
