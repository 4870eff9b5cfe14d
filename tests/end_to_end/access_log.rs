//! The access log of a cluster: clients do not notice it, and a simulation can read it.

use std::time::{Duration, Instant};

use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::objects::{assert_verified, put};

const OBJECTS: u64 = 12;

/// How long it may take until a part of the log is stored.
const STORED_WITHIN: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn what_clients_do_is_logged_and_can_be_priced() {
    let mut cluster = Cluster::start(3);
    for node in 1..=3 {
        cluster.reconfigure(node, |text| format!("{text}[access_log]\nevery = \"1s\"\n"));
        cluster.wait_until_settled();
    }
    for number in 0..OBJECTS {
        let node = 1 + usize::try_from(number % 3).expect("few");
        let key = format!("odd, \"{number}\" ü");
        put(&cluster, node, &key, vec![1; 100_000]).await;
        let get = cluster.client(node).get_object().bucket(BUCKET).key(&key);
        let got = get.range("bytes=0-9").send().await;
        got.expect("a GET").body.collect().await.expect("a body");
    }
    let client = cluster.client(2);
    let gone = client.delete_object().bucket(BUCKET).key("odd, \"0\" ü").send().await;
    gone.expect("a DELETE");
    let line = ["simulate", "--cluster", "--policies", "stay"];
    let began = Instant::now();
    // Each node stores its own part of the log.
    let report = loop {
        let simulated = tokio::task::block_in_place(|| cluster.try_run_cli(1, &line));
        if simulated.status.success() {
            let report: serde_json::Value =
                serde_json::from_slice(&simulated.stdout).expect("a report");
            if report["log"]["lines"] == 2 * OBJECTS + 1 {
                break report;
            }
        }
        let stderr = String::from_utf8_lossy(&simulated.stderr);
        let stdout = String::from_utf8_lossy(&simulated.stdout);
        assert!(began.elapsed() < STORED_WITHIN, "{stdout} {stderr} {}", cluster.logs());
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    assert_eq!(report["objects"], OBJECTS, "{report}");
    assert!(report["all_hot"]["total_nanousd"].as_i64() > Some(0), "{report}");

    // Clients cannot see the log.
    let buckets = client.list_buckets().send().await.expect("a list");
    let names: Vec<&str> = buckets.buckets().iter().filter_map(|bucket| bucket.name()).collect();
    assert_eq!(names, [BUCKET]);
    let hidden = client.get_object().bucket(".log").key("accesses/").send().await;
    assert!(hidden.is_err(), "no client can name it");
    assert_verified(&cluster, 1);
}
