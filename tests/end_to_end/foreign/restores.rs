//! A restored cluster brings its replicas at a plain S3 service back to the restored state.

use aws_sdk_s3::types::BucketVersioningStatus;
use vaultaire_tests::client::REGION;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::server::{Options, Server};

use super::{COPY, keys, set_versioning};
use crate::objects::{read, write};
use crate::restorations::restore;
use crate::successions::{passphrase, text};

#[tokio::test(flavor = "multi_thread")]
async fn the_restored_versions_become_current_and_the_lost_ones_stay() {
    let store = Server::start(Options::default());
    let there = store.client();
    there.create_bucket().bucket(COPY).send().await.expect("a new bucket");
    set_versioning(&there, COPY, BucketVersioningStatus::Enabled).await;

    let mut cluster = Cluster::start(1);
    let here = cluster.client(1);
    set_versioning(&here, BUCKET, BucketVersioningStatus::Enabled).await;
    replicate(&cluster, &store);

    let wait = |cluster: &Cluster| cluster.run_cli(1, &["replication", "wait", BUCKET]);
    let delete = async |key| here.delete_object().bucket(BUCKET).key(key).send().await;
    for key in ["overwritten", "deleted", "revived", "unchanged"] {
        write(&here, BUCKET, key, "good").await;
    }
    wait(&cluster);
    delete("revived").await.expect("a marker");
    wait(&cluster);

    let phrase = passphrase(&cluster, "correct horse battery staple");
    let backup = phrase.with_file_name("backup");
    cluster.run_cli(1, &["backup", "create", text(&backup), "--passphrase-file", text(&phrase)]);

    for key in ["overwritten", "revived", "created"] {
        write(&here, BUCKET, key, "lost").await;
    }
    delete("deleted").await.expect("a marker");
    wait(&cluster);

    restore(&mut cluster, &backup, &phrase);
    cluster.run_cli(1, &["remote", "resume", "s3"]);
    wait(&cluster);

    let current = Vec::from_iter(keys(&there, COPY).await);
    assert_eq!(current, ["created", "deleted", "overwritten", "unchanged"]);
    for key in ["overwritten", "deleted", "unchanged"] {
        assert_eq!(read(&there, COPY, key).await, b"good", "{key}");
    }
    // Four good versions, three lost ones, and two that were sent again.
    let listed = there.list_object_versions().bucket(COPY).send().await.expect("a list");
    assert_eq!(listed.versions().len(), 9);
    cluster.run_cli(1, &["replication", "verify", BUCKET]);

    let is_reported = |cluster: &Cluster, command: &[&str]| {
        let output = cluster.try_run_cli(1, command);
        String::from_utf8_lossy(&output.stdout).contains("lost here")
    };
    assert!(is_reported(&cluster, &["replication", "status"]));
    cluster.wait_until("health reports the loss", |cluster| is_reported(cluster, &["info"]));

    // Neither a restart nor a later progress report finds the same loss again.
    cluster.run_cli(1, &["replication", "acknowledge", BUCKET]);
    cluster.stop(1);
    cluster.start_node(1);
    wait(&cluster);
    assert!(!is_reported(&cluster, &["replication", "status"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_tells_how_to_restore_objects_that_predate_the_rule() {
    let store = Server::start(Options::default());
    let there = store.client();
    there.create_bucket().bucket(COPY).send().await.expect("a new bucket");
    set_versioning(&there, COPY, BucketVersioningStatus::Enabled).await;

    let mut cluster = Cluster::start(1);
    let here = cluster.client(1);
    set_versioning(&here, BUCKET, BucketVersioningStatus::Enabled).await;
    write(&here, BUCKET, "old", "good").await;
    replicate(&cluster, &store);

    let settled = |cluster: &Cluster| {
        cluster.run_cli(1, &["replication", "wait", BUCKET]);
        cluster.run_cli(1, &["replication", "status"])["links"][0].clone()
    };
    settled(&cluster);

    let phrase = passphrase(&cluster, "correct horse battery staple");
    let backup = phrase.with_file_name("backup");
    cluster.run_cli(1, &["backup", "create", text(&backup), "--passphrase-file", text(&phrase)]);
    write(&here, BUCKET, "old", "lost").await;
    settled(&cluster);

    restore(&mut cluster, &backup, &phrase);
    cluster.run_cli(1, &["remote", "resume", "s3"]);
    let link = settled(&cluster);
    let advice = format!("bucket replicate {BUCKET} --to s3 --as {COPY} --existing");
    assert_eq!(link["existing"], "none", "{link}");
    assert!(link["note"].as_str().is_some_and(|note| note.contains(&advice)), "{link}");

    cluster.run_cli(1, &Vec::from_iter(advice.split(' ')));
    let link = settled(&cluster);
    assert_eq!(link["existing"], "done", "{link}");
    assert!(!link.to_string().contains(&advice), "{link}");
    assert_eq!(read(&there, COPY, "old").await, b"good");
}

fn replicate(cluster: &Cluster, store: &Server) {
    let endpoint = store.endpoint();
    let secret = cluster.node(1).config.with_file_name("store-secret");
    std::fs::write(&secret, &endpoint.secret_key).expect("the folder is writable");

    let remote = ["remote", "set", "s3", "--url", &endpoint.url, "--s3-region", REGION];
    let key = ["--access-key", &endpoint.access_key, "--secret-key-file", text(&secret)];
    cluster.run_cli(1, &[&remote[..], &key[..]].concat());
    cluster.run_cli(1, &["bucket", "replicate", BUCKET, "--to", "s3", "--as", COPY]);
}
