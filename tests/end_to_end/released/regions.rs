//! Two regions of a former release go on replicating, with the remotes and rules that they stored.

use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::assert_same;
use super::sites::{REGIONS, Site};
use crate::objects::{read, write};

const BUCKET: &str = "photos";
const FAILED: &str = "parked";

#[tokio::test(flavor = "multi_thread")]
async fn waiting_versions_arrive_and_new_ones_follow() {
    for sites in REGIONS.recordings() {
        // Each region first runs alone, which shows that the release had not sent these versions.
        let other = sites.start("other");
        assert_eq!(link(&other, BUCKET)["waiting"], 1);
        assert!(!other.keys(BUCKET).await.contains(&"waiting/small".to_owned()));
        // The release could not send the SSE-C version. It must stay away until the records are compared.
        other.run_cli(&["bucket", "quota", FAILED, "--size", "1"]);
        drop(other);

        let main = sites.start("main");
        assert_eq!(link(&main, BUCKET)["waiting"], 9);

        let other = sites.start("other");
        main.rejoin("other");
        other.rejoin("main");
        wait_until_sent(&main);
        wait_until_sent(&other);
        assert_eq!(link(&main, FAILED)["parked"], 1);

        let mut found = shown::everything(&main.client).await;
        found.extend(shown::everything(&other.client).await);
        assert_same(&found, &sites.record);

        // Releases that can send SSE-C objects were recorded with a bucket that blocks them.
        let unblock = other.client.delete_bucket_encryption().bucket(FAILED).send().await;
        unblock.expect("the bucket accepts SSE-C");
        other.run_cli(&["bucket", "quota", FAILED, "--none"]);
        main.run_cli(&["replication", "retry", FAILED]);
        main.run_cli(&["replication", "wait", FAILED, "--timeout", "2m"]);
        let replica = shown::get_object(&other.client, FAILED, "sse-c/object").send().await;
        let replica = replica.expect("the SSE-C replica").body.collect().await.expect("its data");
        assert_eq!(replica.to_vec().len(), 300);

        for (sender, receiver, key) in [(&main, &other, "new/main"), (&other, &main, "new/other")] {
            write(&sender.client, BUCKET, key, key).await;
            wait_until_sent(sender);
            assert_eq!(read(&receiver.client, BUCKET, key).await, key.as_bytes());

            sender.run_cli(&["replication", "verify", BUCKET]);
            sender.run_cli(&["verify"]);
        }
    }
}

fn link(site: &Site, bucket: &str) -> Value {
    site.run_cli(&["replication", "status", bucket])["links"][0].take()
}

fn wait_until_sent(site: &Site) {
    site.run_cli(&["replication", "wait", BUCKET, "--timeout", "2m"]);
}
