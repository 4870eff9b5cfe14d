//! Snapshots: an interrupted transfer resumes, and the installed rows equal those of other nodes.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use aws_sdk_s3::primitives::ByteStream;
use futures::{StreamExt, stream};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use vaultaire_tests::cluster::{BUCKET, Cluster};
use vaultaire_tests::process::Background;

/// With rows of 2 KiB, a snapshot of a shard has several chunks.
const OBJECTS: usize = 3000;
const PUTS_AT_ONCE: usize = 32;

/// A chunk takes a second. At a higher rate, the rest of a snapshot can reach the stopped node's socket
/// buffer before the sender closes the connection, and then nothing has to be resumed.
const SLOW: &str = "snapshot_bytes_per_second = \"256KiB\"\n";

/// Longer than the other nodes keep a silent connection.
const SILENCE: Duration = Duration::from_secs(6);

/// Two for each of the five groups, since all that wait may begin at once when a transfer ends.
const RESUMPTIONS_MAX: usize = 10;

async fn put(cluster: &Cluster, numbers: Range<usize>) {
    let filler = "m".repeat(1900);
    let client = cluster.client(1);
    let puts = numbers.map(|number| {
        let put = client.put_object().bucket(BUCKET).key(format!("k-{number:05}"));
        let put = put.metadata("filler", &filler).body(ByteStream::from_static(b"x"));
        async move { put.send().await.map(|_| ()).expect("a PUT") }
    });
    stream::iter(puts).buffer_unordered(PUTS_AT_ONCE).collect::<Vec<()>>().await;
}

/// The size of the snapshot received so far.
fn arrived_bytes(data_dir: &Path) -> u64 {
    // The folder does not exist before the node has started.
    let files = std::fs::read_dir(data_dir.join("snapshots")).into_iter().flatten();
    let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
    sizes.max().unwrap_or_default()
}

/// Whether no node leads more than two of the five groups. At first, one node leads them all.
fn leads_are_spread(cluster: &Cluster) -> bool {
    let leads = |member: &Value| member["leads"].as_array().map_or(0, Vec::len);
    cluster.members(1).iter().all(|member| leads(member) <= 2)
}

/// Starts a node without waiting until it serves, which takes until it has caught up.
fn begin(cluster: &Cluster, number: usize) -> Background {
    Background::start(&mut cluster.command(number))
}

fn signal(server: &Background, signal: Signal) {
    kill_process(Pid::from_child(&server.child.0), signal).expect("a signal can be sent");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_way_breaks_goes_on_where_it_ended() {
    let mut cluster = Cluster::with_peer_settings(3, SLOW);
    // A new leader would send a snapshot of its own, and could not resume the interrupted one.
    cluster.wait_until("the leads are spread", leads_are_spread);
    cluster.kill(3);
    put(&cluster, 0..OBJECTS).await;
    for node in [1, 2] {
        cluster.run_cli(node, &["cluster", "snapshot"]);
    }
    let third = begin(&cluster, 3);
    // About a third of a shard's snapshot.
    cluster.wait_until("a snapshot arrives", |cluster| {
        arrived_bytes(&cluster.node(3).data_dir) > 600 << 10
    });
    signal(&third, Signal::STOP);
    tokio::time::sleep(SILENCE).await;
    signal(&third, Signal::CONT);
    cluster.wait_until("it goes on", |cluster| {
        [1, 2]
            .iter()
            .any(|node| cluster.log(*node).contains("an interrupted snapshot transfer resumes"))
    });
    // A node must have caught up to be compared: installing a snapshot may skip the entry that asks
    // for it.
    cluster.wait_until("it serves", |cluster| cluster.try_run_cli(3, &["status"]).status.success());
    cluster.run_cli(1, &["cluster", "compare"]);
    assert_eq!(arrived_bytes(&cluster.node(3).data_dir), 0, "nothing of it is left");

    // A group that waits for the transfer of another must not begin its own every second.
    let logs = cluster.log(1) + &cluster.log(2);
    let attempts = logs.matches("an interrupted snapshot transfer resumes").count();
    assert!(attempts <= RESUMPTIONS_MAX, "{attempts} attempts");
}
