//! Disks and nodes that are drained, removed or lost: clients keep all of their objects.

use std::path::PathBuf;

use serde_json::Value;
use vaultaire_tests::cluster::{BUCKET, Cluster};

use crate::console::refused;
use crate::objects::{assert_verified, body, get, put, put_parts};

const OBJECTS: usize = 24;

/// The number of blobs with one copy of everything: the last object has two parts.
const BLOBS: u64 = OBJECTS as u64 + 2;

/// How often to write all objects until a new disk takes some. One round takes about a second.
const FILLS_MAX: usize = 30;

fn key(number: usize) -> String {
    format!("object-{number}")
}

/// Writes small objects through all given nodes, and one multipart object.
async fn fill(cluster: &Cluster, nodes: &[usize]) {
    for number in 0..OBJECTS {
        put(cluster, nodes[number % nodes.len()], &key(number), body(number)).await;
    }
    put_parts(&cluster.client(nodes[0]), "parts", vec![part_of(1), part_of(2)]).await;
}

/// Repeats [`fill`] until node 3 stores objects. A disk takes none until its shards and the other
/// nodes know it, which can take some seconds in a new cluster.
async fn fill_disk_3(cluster: &Cluster, nodes: &[usize]) {
    for _ in 0..FILLS_MAX {
        fill(cluster, nodes).await;
        if live_blobs(cluster, 1, 3) > Some(0) {
            return;
        }
    }
    panic!("the disk of node 3 takes nothing\n{}", cluster.logs());
}

fn part_of(number: i32) -> Vec<u8> {
    let length = if number == 1 { 5 << 20 } else { 1000 };
    vec![u8::try_from(number).unwrap_or(0); length]
}

async fn assert_all_readable(cluster: &Cluster, nodes: &[usize]) {
    let parts = [part_of(1), part_of(2)].concat();
    for node in nodes {
        for number in 0..OBJECTS {
            let got = get(cluster, *node, &key(number)).await;
            assert_eq!(got, body(number), "{number} through node {node}");
        }
        assert!(get(cluster, *node, "parts").await == parts, "the object in parts differs");
    }
}

fn backends(cluster: &Cluster, asked: usize) -> Vec<Value> {
    cluster.run_cli(asked, &["backend", "list"])["backends"].as_array().expect("a list").clone()
}

/// The number of live blobs on the active or draining backend of a node.
fn live_blobs(cluster: &Cluster, asked: usize, node: u64) -> Option<u64> {
    let of_node = |row: &&Value| row["node"].as_u64() == Some(node) && row["state"] != "lost";
    backends(cluster, asked).iter().find(of_node)?["live_blobs"].as_u64()
}

/// The number of copies on the disks of three nodes.
fn copies(cluster: &Cluster) -> u64 {
    (1..=3).filter_map(|node| live_blobs(cluster, 1, node)).sum()
}

/// Waits until a node has found the disks of all others, which takes a moment.
fn wait_until_all_found(cluster: &Cluster, asked: usize) {
    cluster.run_worker_until("backends", "every disk is found", |cluster| {
        backends(cluster, asked).iter().all(|row| row["configured"] == true)
    });
}

fn is_none_lost(cluster: &Cluster, asked: usize) -> bool {
    backends(cluster, asked).iter().all(|row| row["state"] != "lost")
}

fn disk(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.node(node).config.with_file_name(format!("disk-{node}"))
}

fn wipe(folder: &PathBuf) {
    std::fs::remove_dir_all(folder).expect("a folder that is there");
    std::fs::create_dir(folder).expect("a folder can be made");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_lost_costs_no_object() {
    let mut cluster = Cluster::start(3);
    fill_disk_3(&cluster, &[1, 2, 3]).await;
    cluster.kill(3);
    std::fs::remove_dir_all(disk(&cluster, 3)).expect("a folder that is there");
    // Only a leader knows which nodes are down.
    let leads = |cluster: &Cluster, asked: usize| {
        cluster.members(asked)[2]["heard_ms_ago"].as_u64().is_some_and(|ago| ago > 3_000)
    };
    cluster
        .wait_until("a leader misses node 3", |cluster| (1..=2).any(|asked| leads(cluster, asked)));
    let asked = if leads(&cluster, 1) { 1 } else { 2 };
    refused(&cluster.try_run_cli(asked, &["cluster", "remove", "3"]), "backend drain hot@3");
    cluster.run_cli(asked, &["cluster", "remove", "3", "--lost", "--dry-run"]);
    assert_eq!(cluster.members(asked)[2]["state"], "member", "nothing was changed");
    cluster.run_cli(asked, &["cluster", "remove", "3", "--lost"]);
    cluster.wait_until("what node 3 had is copied", |cluster| is_none_lost(cluster, asked));
    assert_all_readable(&cluster, &[1, 2]).await;
    for node in [1, 2] {
        // An object that was written before its node had found the other disks had one copy, which
        // was not lost. The scan that brings it in line may come to it later.
        cluster.wait_until(&format!("node {node} has all of them"), |cluster| {
            live_blobs(cluster, asked, node) == Some(BLOBS)
        });
    }
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_is_emptied_taken_away_and_replaced() {
    let mut cluster = Cluster::start(3);
    fill_disk_3(&cluster, &[1, 2, 3]).await;
    refused(&cluster.try_run_cli(1, &["backend", "remove", "hot@3"]), "backend drain hot@3");
    cluster.run_cli(1, &["backend", "drain", "hot@3", "--dry-run"]);
    let drained = cluster.run_cli(1, &["backend", "drain", "hot@3", "--wait"]);
    assert_eq!((&drained["state"], &drained["live_blobs"]), (&"draining".into(), &0.into()));
    assert_all_readable(&cluster, &[1, 2, 3]).await;
    cluster.run_cli(1, &["backend", "remove", "hot@3"]);
    assert_eq!(live_blobs(&cluster, 1, 3), None);
    let activated = cluster.try_run_cli(1, &["backend", "activate", "hot@3"]);
    refused(&activated, "there is no backend hot@3");
    cluster.stop(3);
    wipe(&disk(&cluster, 3));
    cluster.start_node(3);
    assert_all_readable(&cluster, &[3]).await;
    assert_eq!(live_blobs(&cluster, 1, 3), Some(0), "the new disk is a backend of its own");
    fill_disk_3(&cluster, &[3]).await;
    assert_verified(&cluster, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_disk_is_abandoned_and_its_node_goes_on_with_a_new_one() {
    let mut cluster = Cluster::start(3);
    fill_disk_3(&cluster, &[1, 2, 3]).await;
    cluster.stop(3);
    wipe(&disk(&cluster, 3));
    // Its vote is needed, and every object has a copy elsewhere.
    cluster.start_node(3);
    let info = cluster.run_cli(1, &["info"])["nodes"][2]["problems"].to_string();
    assert!(info.contains("unmounted or have failed") && info.contains("hot@3 --lost"), "{info}");
    assert_all_readable(&cluster, &[3]).await;
    let losses = cluster.run_cli(1, &["backend", "losses", "hot@3"]);
    assert_eq!(losses["count"], 0, "every object has a copy on another node");
    let lost = cluster.run_cli(1, &["backend", "remove", "hot@3", "--lost", "--wait"]);
    assert_eq!(lost["live_blobs"], 0);
    cluster.wait_until("the lost one is forgotten", |cluster| is_none_lost(cluster, 1));
    cluster.stop(3);
    cluster.start_node(3);
    assert_eq!(live_blobs(&cluster, 3, 3), Some(0));
    assert_all_readable(&cluster, &[1, 2, 3]).await;
    assert_verified(&cluster, 3);
}

/// `hot` alone must not mean different disks on different nodes.
#[test]
fn a_name_means_one_disk_on_every_node() {
    let cluster = Cluster::start(2);
    let named = |asked: usize| -> Vec<[Value; 3]> {
        let rows = backends(&cluster, asked);
        rows.iter().map(|row| ["name", "full_name", "node"].map(|key| row[key].clone())).collect()
    };
    let both = [(1, "hot@1"), (2, "hot@2")]
        .map(|(node, name)| [Value::from(name), Value::from(name), Value::from(node)]);
    for asked in 1..=2 {
        wait_until_all_found(&cluster, asked);
        assert_eq!(named(asked), both, "as node {asked} lists them");
        for line in [
            &["backend", "drain", "hot"][..],
            &["backend", "remove", "hot", "--lost"],
            &["backend", "losses", "hot"],
            &["backend", "check", "hot"],
            &["backend", "release", "hot"],
            &["verify", "--backend", "hot"],
        ] {
            refused(&cluster.try_run_cli(asked, line), "specify one of: hot@1, hot@2");
        }
        for name in ["hot@1", "hot@2"] {
            cluster.run_cli(asked, &["backend", "drain", name, "--dry-run"]);
            assert_eq!(cluster.run_cli(asked, &["backend", "check", name])["ok"], true);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copies_are_abandoned_only_by_who_says_how_many() {
    let mut cluster = Cluster::start(3);
    cluster.run_cli(1, &["bucket", "copies", BUCKET, "1"]);
    fill_disk_3(&cluster, &[1, 2, 3]).await;
    cluster.wait_until("there is one copy of each", |cluster| copies(cluster) == BLOBS);
    wait_until_all_found(&cluster, 1);
    let lose = ["backend", "remove", "hot@3", "--lost"];
    refused(&cluster.try_run_cli(1, &lose), "responds, so it is not lost");
    refused(&cluster.try_run_cli(1, &["cluster", "remove", "3", "--lost"]), "no other copy");
    cluster.stop(3);
    let losses = cluster.run_cli(1, &["backend", "losses", "hot@3"]);
    let count = losses["count"].as_u64().expect("a count");
    let (fewer, all) = ((count - 1).to_string(), count.to_string());
    for line in [&lose[..], &[&lose[..], &["--accept-loss", &fewer]].concat()] {
        refused(&cluster.try_run_cli(1, line), &format!("--accept-loss {count} "));
    }
    assert!(is_none_lost(&cluster, 1), "nothing was changed");
    let lost = cluster.run_cli(1, &[&lose[..], &["--accept-loss", &all]].concat());
    assert_eq!(lost["state"], "lost");
}

/// A copy on a node that is down may be lost as well, so it does not count.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_cannot_be_reached_does_not_count() {
    let mut cluster = Cluster::start(3);
    for round in 1.. {
        fill(&cluster, &[2, 3]).await;
        cluster.wait_until("there are two copies of each", |cluster| copies(cluster) == 2 * BLOBS);
        // Objects without a copy on node 1 have both copies on nodes 2 and 3.
        if live_blobs(&cluster, 1, 1) < Some(BLOBS) {
            break;
        }
        assert!(round < FILLS_MAX, "node 1 has a copy of everything\n{}", cluster.logs());
    }
    cluster.stop(2);
    std::fs::remove_dir_all(disk(&cluster, 3)).expect("a folder that is there");
    let lose = ["backend", "remove", "hot@3", "--lost"];
    refused(&cluster.try_run_cli(1, &lose), "than on hot@2, which cannot be reached");
    cluster.start_node(2);
    cluster.wait_until("the lost disk is given up", |cluster| {
        cluster.try_run_cli(1, &lose).status.success()
    });
    cluster.wait_until("what it had is copied", |cluster| is_none_lost(cluster, 1));
    assert_all_readable(&cluster, &[1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_says_how_many_copies_there_are_and_where() {
    let cluster = Cluster::in_zones(vec!["a", "a", "b"]);
    assert_eq!(cluster.members(1)[2]["zone"], "b");
    cluster.run_cli(1, &["bucket", "copies", BUCKET, "2", "--spread", "zone"]);
    fill(&cluster, &[1, 2, 3]).await;
    let held = |cluster: &Cluster| -> Vec<u64> {
        (1..=3).map(|node| live_blobs(cluster, 1, node).unwrap_or_default()).collect()
    };
    // This includes objects written before all nodes knew each other's zones.
    cluster.wait_until("one copy is in each zone", |cluster| {
        let held = held(cluster);
        held[0] + held[1] == BLOBS && held[2] == BLOBS
    });
    refused(&cluster.try_run_cli(1, &["bucket", "copies", BUCKET, "6"]), "5 copies at most");
    cluster.run_cli(2, &["bucket", "copies", BUCKET, "3"]);
    cluster.wait_until("every node has every object", |cluster| held(cluster) == [BLOBS; 3]);
    cluster.run_cli(3, &["bucket", "copies", BUCKET, "0"]);
    let sum = |cluster: &Cluster| held(cluster).iter().sum::<u64>();
    cluster.wait_until("what is too much is let go of", |cluster| sum(cluster) == 2 * BLOBS);
    assert_all_readable(&cluster, &[1, 2, 3]).await;
    assert_verified(&cluster, 2);
}

/// The number of live blobs on all backends with this name, except lost ones.
fn held_by(cluster: &Cluster, name: &str) -> u64 {
    let of_name = |row: &&Value| {
        let called = row["name"].as_str().unwrap_or_default();
        called.split('@').next() == Some(name) && row["state"] != "lost"
    };
    let held = |row: &Value| row["live_blobs"].as_u64().unwrap_or_default();
    backends(cluster, 1).iter().filter(of_name).map(held).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_lies_in_a_pool_stays_there_when_new_objects_go_elsewhere() {
    let mut cluster = Cluster::start(3);
    // A node stores its access log when it stops, and those blobs would be counted.
    for node in 1..=3 {
        cluster.reconfigure(node, |text| format!("{text}[access_log]\nenabled = false\n"));
    }
    fill_disk_3(&cluster, &[1, 2, 3]).await;
    for node in 1..=3 {
        let disk = format!("[backends.new]\nkind = \"disk\"\npath = \"new-{node}\"\n");
        cluster.reconfigure(node, |text| format!("write_to = [\"new\"]\n{text}{disk}"));
    }
    let have_copies = |cluster: &Cluster| held_by(cluster, "hot") == 2 * BLOBS;
    cluster.wait_until("every object has its copies", have_copies);
    cluster.run_cli(1, &["backend", "drain", "hot@3"]);
    cluster.wait_until("the disk is emptied", |cluster| live_blobs(cluster, 1, 3) == Some(0));
    assert_eq!((held_by(&cluster, "hot"), held_by(&cluster, "new")), (2 * BLOBS, 0));
    cluster.run_cli(1, &["backend", "remove", "hot@3"]);
    // Two copies need more than the one remaining disk of this name.
    cluster.stop(2);
    cluster.run_cli(1, &["backend", "remove", "hot@2", "--lost"]);
    cluster.wait_until("what was lost is made again where new objects go", |cluster| {
        is_none_lost(cluster, 1) && held_by(cluster, "new") == BLOBS
    });
    assert_eq!(held_by(&cluster, "hot"), BLOBS, "what is left stays");
    let lost = "[backends.hot]\nkind = \"disk\"\npath = \"disk-2\"\n";
    cluster.edit(2, |text| text.replace(lost, ""));
    cluster.start_node(2);
    assert_all_readable(&cluster, &[1, 2, 3]).await;
    assert_verified(&cluster, 1);
}
