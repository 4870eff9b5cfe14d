//! Two regions of a former release go on replicating, with the remotes and rules that they stored.

use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::assert_same;
use super::sites::{REGIONS, Site};
use crate::disk::wait_until;
use crate::objects::{read, write};

const BUCKET: &str = "photos";

#[tokio::test(flavor = "multi_thread")]
async fn waiting_versions_arrive_and_new_ones_follow() {
    for sites in REGIONS.recordings() {
        // Each region first runs alone, which shows that the release had not sent these versions.
        let other = sites.start("other");
        assert_eq!(link(&other, BUCKET)["waiting"], 1);
        assert!(!other.keys(BUCKET).await.contains(&"waiting/small".to_owned()));
        drop(other);

        let main = sites.start("main");
        assert_eq!(link(&main, BUCKET)["waiting"], 9);

        let other = sites.start("other");
        wait_until_sent(&main);
        wait_until_sent(&other);
        wait_until("parking the SSE-C version", || link(&main, "parked")["parked"] == 1);

        let mut found = shown::everything(&main.client).await;
        found.extend(shown::everything(&other.client).await);
        assert_same(&found, &sites.record);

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
