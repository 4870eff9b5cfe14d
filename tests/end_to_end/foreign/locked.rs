//! A plain S3 service gets the locked versions that were replaced before they were sent.

use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    ObjectLockConfiguration, ObjectLockEnabled, ObjectLockLegalHold, ObjectLockLegalHoldStatus,
    ObjectLockMode,
};
use vaultaire_tests::cluster::BUCKET;
use vaultaire_tests::server::Server;

use super::line::Fate;
use super::{COPY, Sites};
use crate::objects::{read, write};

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

    let hold = ObjectLockLegalHold::builder().status(ObjectLockLegalHoldStatus::On).build();
    let request = sites.here.put_object_legal_hold().bucket(BUCKET).key("late");
    request.set_version_id(skipped).legal_hold(hold).send().await.expect("a hold");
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
    let until = DateTime::from_secs(4_000_000_000);
    put.object_lock_retain_until_date(until).send().await.expect("a locked version");
}
