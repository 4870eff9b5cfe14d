//! A plain S3 service gets every locked version with its lock, or the version is reported as failed.

use std::time::Duration;

use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    ObjectLockConfiguration, ObjectLockEnabled, ObjectLockLegalHold, ObjectLockLegalHoldStatus,
    ObjectLockMode, ObjectLockRetention, ObjectLockRetentionMode,
};
use vaultaire_tests::cluster::BUCKET;
use vaultaire_tests::server::Server;

use super::line::Fate;
use super::{COPY, Sites};
use crate::objects::{read, write};

const UNTIL_S: i64 = 4_000_000_000;
const BYPASS: &str = "x-amz-bypass-governance-retention: true";
const EMPTY_LISTING: &str =
    "<ListVersionsResult><IsTruncated>false</IsTruncated></ListVersionsResult>";

#[tokio::test(flavor = "multi_thread")]
async fn locked_versions_arrive_once_and_in_order() {
    let (sites, _store) = with_object_lock().await;
    for body in ["1", "2", "3"] {
        write_locked(&sites, "existing", body).await;
    }
    sites.replicate(&["--existing"]).done();
    write_locked(&sites, "ledger", "sent").await;
    sites.wait().done();

    sites.run(&["remote", "pause", "s3"]).done();
    write_locked(&sites, "ledger", "good").await;
    write(&sites.here, BUCKET, "ledger", "unlocked").await;
    write_locked(&sites, "ledger", "better").await;
    write(&sites.here, BUCKET, "ledger", "junk").await;
    write_locked(&sites, "invoice", "good").await;
    sites.delete("invoice").await;
    sites.line.doom("DELETE /copy/invoice ", Fate::AnswerIsLost);
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().done();

    // Another pass finds the replicas, also below a delete marker.
    sites.replicate(&["--existing"]).done();
    sites.wait().done();

    assert_eq!(sites.history("existing").await, ["1", "2", "3"]);
    assert_eq!(sites.history("ledger").await, ["sent", "good", "better", "junk"]);
    assert_eq!(sites.history("invoice").await, ["good"]);
    assert_eq!(Vec::from_iter(sites.keys_there().await), ["existing", "ledger"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_version_below_a_newer_replica_fails_until_the_advice_is_followed() {
    let (sites, _store) = with_object_lock().await;
    write_locked(&sites, "early", "old").await;
    sites.replicate(&[]).done();

    sites.run(&["remote", "pause", "s3"]).done();
    let put = sites.here.put_object().bucket(BUCKET).key("late").body(b"old".to_vec().into());
    let skipped = put.send().await.expect("a version").version_id;
    for key in ["early", "late"] {
        write(&sites.here, BUCKET, key, "new").await;
    }
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().done();

    hold(&sites, "late", skipped).await;
    sites.replicate(&["--existing"]).done();
    sites.until("both fail", |sites| sites.status()["parked"] == 2).await;
    sites.wait().refused(1, &["2 failed", "delete the key in s3 without a version ID"]);

    for key in ["early", "late"] {
        assert_eq!(read(&sites.there, COPY, key).await, b"new");
        sites.there.delete_object().bucket(COPY).key(key).send().await.expect("a marker");
    }
    sites.run(&["replication", "retry", BUCKET]).done();
    sites.wait().done();

    for key in ["early", "late"] {
        assert_eq!(sites.history(key).await, ["new", "old", "new"], "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_locked_version_does_not_block_the_current_one() {
    let (sites, _store) = with_object_lock().await;
    sites.replicate(&[]).done();
    sites.run(&["remote", "pause", "s3"]).done();
    write_locked(&sites, "deed", "refused").await;
    write(&sites.here, BUCKET, "deed", "current").await;

    sites.line.doom("PUT /copy/deed ", Fate::IsRefused(403, "AccessDenied"));
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().refused(1, &["1 failed"]);
    assert_eq!(sites.history("deed").await, ["current"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_another_client_gets_the_lock() {
    let (sites, _store) = with_object_lock().await;
    for key in ["current", "replaced"] {
        write_locked(&sites, key, "same").await;
    }

    // Last-Modified has whole seconds.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for key in ["current", "replaced"] {
        write(&sites.there, COPY, key, "same").await;
    }
    let replaced = head_there(&sites, "replaced", None).await.version_id;
    write(&sites.here, BUCKET, "replaced", "newer").await;

    sites.replicate(&["--existing"]).done();
    sites.wait().done();
    for (key, version) in [("current", None), ("replaced", replaced)] {
        let copy = head_there(&sites, key, version).await;
        assert_eq!(copy.object_lock_mode, Some(ObjectLockMode::Compliance), "{key}");
        assert_eq!(copy.object_lock_retain_until_date, Some(DateTime::from_secs(UNTIL_S)));
    }

    hold(&sites, "current", None).await;
    sites.wait().done();
    let copy = head_there(&sites, "current", None).await;
    assert_eq!(copy.object_lock_legal_hold_status, Some(ObjectLockLegalHoldStatus::On));
    assert_eq!(sites.history("current").await, ["same"]);
    assert_eq!(sites.history("replaced").await, ["same", "newer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn governance_is_bypassed_only_to_raise_it_to_compliance() {
    let (sites, _store) = with_object_lock().await;
    sites.replicate(&[]).done();
    write(&sites.here, BUCKET, "deed", "body").await;
    retain(&sites, ObjectLockRetentionMode::Governance, UNTIL_S).await;
    sites.wait().done();

    // A refused extension neither causes a bypass nor keeps back the hold.
    sites.run(&["remote", "pause", "s3"]).done();
    sites.line.doom_all("?retention", Fate::IsRefused(400, "InvalidRequest"));
    retain(&sites, ObjectLockRetentionMode::Governance, UNTIL_S + 1).await;
    hold(&sites, "deed", None).await;
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().refused(1, &["1 failed"]);

    let replica = head_there(&sites, "deed", None).await;
    assert_eq!(replica.object_lock_legal_hold_status, Some(ObjectLockLegalHoldStatus::On));
    assert_eq!(sites.line.count(BYPASS), 0);

    sites.line.spare_all();
    sites.run(&["replication", "retry", BUCKET]).done();
    sites.wait().done();

    // The store keeps its later date.
    sites.line.doom("?retention", Fate::IsRefused(400, "InvalidRequest"));
    retain(&sites, ObjectLockRetentionMode::Compliance, UNTIL_S - 1).await;
    sites.wait().done();

    let replica = head_there(&sites, "deed", None).await;
    assert_eq!(replica.object_lock_mode, Some(ObjectLockMode::Compliance));
    assert_eq!(replica.object_lock_retain_until_date, Some(DateTime::from_secs(UNTIL_S + 1)));
    assert_eq!(sites.line.count(BYPASS), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_the_store_does_not_list_gets_no_duplicates() {
    let (sites, _store) = with_object_lock().await;
    sites.line.doom_all("versions=", Fate::IsAnswered(EMPTY_LISTING));
    sites.replicate(&[]).done();

    sites.run(&["remote", "pause", "s3"]).done();
    for body in ["1", "2", "3"] {
        write_locked(&sites, "ledger", body).await;
    }
    sites.run(&["remote", "resume", "s3"]).done();
    sites.wait().done();
    assert_eq!(sites.history("ledger").await, ["1", "2", "3"]);

    let put = sites.here.put_object().bucket(BUCKET).key("deed").body(b"old".to_vec().into());
    let old = put.send().await.expect("a version").version_id;
    sites.wait().done();
    write(&sites.here, BUCKET, "deed", "new").await;
    sites.wait().done();

    hold(&sites, "deed", old).await;
    sites.wait().refused(1, &["1 failed", "its listing omits this key"]);

    // A delete marker shows that the key exists, too.
    sites.there.delete_object().bucket(COPY).key("deed").send().await.expect("a marker");
    sites.run(&["replication", "retry", BUCKET]).done();
    sites.wait().refused(1, &["1 failed", "its listing omits this key"]);

    sites.line.spare_all();
    sites.run(&["replication", "retry", BUCKET]).done();
    sites.wait().done();
    assert_eq!(sites.history("deed").await, ["old", "new"]);
}

async fn head_there(sites: &Sites, key: &str, version: Option<String>) -> HeadObjectOutput {
    let request = sites.there.head_object().bucket(COPY).key(key).set_version_id(version);
    request.send().await.expect("an object")
}

async fn hold(sites: &Sites, key: &str, version: Option<String>) {
    let hold = ObjectLockLegalHold::builder().status(ObjectLockLegalHoldStatus::On).build();
    let request = sites.here.put_object_legal_hold().bucket(BUCKET).key(key);
    request.set_version_id(version).legal_hold(hold).send().await.expect("a hold");
}

async fn retain(sites: &Sites, mode: ObjectLockRetentionMode, until_s: i64) {
    let until = DateTime::from_secs(until_s);
    let retention = ObjectLockRetention::builder().mode(mode).retain_until_date(until).build();
    let request = sites.here.put_object_retention().bucket(BUCKET).key("deed");
    request.retention(retention).bypass_governance_retention(true).send().await.expect("a date");
}

async fn with_object_lock() -> (Sites, Server) {
    let (sites, store) = Sites::with_node_as_store().await;
    for (client, bucket) in [(&sites.here, BUCKET), (&sites.there, COPY)] {
        let lock =
            ObjectLockConfiguration::builder().object_lock_enabled(ObjectLockEnabled::Enabled);
        let request = client.put_object_lock_configuration().bucket(bucket);
        request.object_lock_configuration(lock.build()).send().await.expect("Object Lock");
    }
    (sites, store)
}

async fn write_locked(sites: &Sites, key: &str, body: &str) {
    let put = sites.here.put_object().bucket(BUCKET).key(key).body(body.as_bytes().to_vec().into());
    let put = put.object_lock_mode(ObjectLockMode::Compliance);
    let until = DateTime::from_secs(UNTIL_S);
    put.object_lock_retain_until_date(until).send().await.expect("a locked version");
}
