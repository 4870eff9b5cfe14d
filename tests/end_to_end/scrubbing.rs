//! The scrub of a store in the cloud, which charges for every read.

use vaultaire_tests::cluster::Cluster;
use vaultaire_tests::server::{Options, Server};

use crate::objects::{body, put};
use crate::surfaces::{get, try_get};
use crate::tiers::{add_backend, cloud_section};

const OBJECTS: usize = 50;

/// The sum of the metrics whose lines begin like this.
fn sum(metrics: &str, begins: &str) -> usize {
    let lines = metrics.lines().filter(|line| line.starts_with(begins));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_asks_a_store_for_lists_and_reads_no_blob() {
    let store = Server::start(Options::default());
    let mut cluster = Cluster::start(1);
    let section = cloud_section(&cluster, &store);
    add_backend(&mut cluster, &[1], |_| format!("{section}[repair]\nscrub_every = \"1s\"\n"));
    cluster.reconfigure(1, |text| text.replace("[\"hot\"]", "[\"cloud\"]"));
    for number in 0..OBJECTS {
        put(&cluster, 1, &format!("object-{number}"), body(0)).await;
    }
    let asked = |operation: &str| {
        let (_, metrics) = get(store.ready("http_url"), "/metrics");
        sum(&metrics, &format!("vaultaire_s3_requests_total{{operation=\"{operation}\""))
    };
    let scrubbed = |cluster: &Cluster| {
        let (_, metrics) = try_get(&cluster.node(1).http, "/metrics").expect("metrics");
        sum(&metrics, "vaultaire_scrubbed_copies_total")
    };
    let reads = || asked("GetObject") + asked("HeadObject");
    let (reads_before, lists_before) = (reads(), asked("ListObjectsV2"));
    let wanted = scrubbed(&cluster) + 2 * OBJECTS;
    cluster.wait_until("every copy is looked at twice", |cluster| scrubbed(cluster) >= wanted);
    assert!(asked("ListObjectsV2") > lists_before);
    let planned = cluster.run_cli(1, &["verify", "--dry-run"]);
    assert_eq!(planned["reads"][0]["backend"], "cloud", "{planned}");
    assert!(planned["reads"][0]["blobs"].as_u64() >= Some(OBJECTS as u64), "{planned}");
    // Other workers read the identity of the store now and then.
    assert!(reads() - reads_before < OBJECTS / 5, "{} reads", reads() - reads_before);
}
