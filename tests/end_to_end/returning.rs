//! Nodes that come back when something has changed meanwhile: their address, their data or their
//! membership.

use std::process::{Command, Output};

use vaultaire_tests::cluster::{Cluster, Role};

use crate::objects::{get, put};

/// The output of a node that must not start.
fn refused_start(cluster: &Cluster, number: usize) -> String {
    let started: Output = cluster.command(number).output().expect("the binary can be started");
    assert!(!started.status.success());
    String::from_utf8_lossy(&started.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_have_all_moved_find_each_other_by_their_seeds() {
    let mut cluster = Cluster::start(3);
    cluster.add(Role::Gateway);
    put(&cluster, 1, "before", b"moved".to_vec()).await;
    cluster.move_all();
    for node in 1..=4 {
        assert_eq!(get(&cluster, node, "before").await, b"moved");
    }
    // They have registered their addresses, so that nobody needs the seeds any more.
    let listed: Vec<String> =
        cluster.members(1).iter().map(|member| member["address"].to_string()).collect();
    for (number, address) in (1..).zip(listed) {
        assert!(address.contains(&cluster.node(number).peer), "{address}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_of_a_data_directory_is_refused() {
    let mut cluster = Cluster::start(3);
    let data_dir = cluster.node(2).data_dir.clone();
    let older = data_dir.with_file_name("older");
    cluster.stop(2);
    let copied = Command::new("cp").arg("-a").args([&data_dir, &older]).status();
    assert!(copied.expect("cp can be started").success());
    cluster.start_node(2);
    // Enough for every group, since node 2 may lead some of them.
    for number in 0..40 {
        put(&cluster, 1, &format!("object-{number}"), b"newer".to_vec()).await;
    }
    cluster.stop(2);
    std::fs::remove_dir_all(&data_dir).expect("a folder can be removed");
    std::fs::rename(&older, &data_dir).expect("a folder can be moved");
    let told = refused_start(&cluster, 2);
    assert!(told.contains("is an older copy") && told.contains("cluster remove"), "{told}");
    assert_eq!(get(&cluster, 3, "object-7").await, b"newer");
}

#[test]
fn a_removed_node_that_is_switched_on_is_told_how_to_come_back() {
    let mut cluster = Cluster::start(3);
    cluster.kill(3);
    cluster.run_cli(1, &["cluster", "remove", "3", "--lost", "--wait"]);
    let told = refused_start(&cluster, 3);
    let is_told = ["node 3 was removed from the cluster", "join it as a new node"];
    assert!(is_told.iter().all(|part| told.contains(part)), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_that_runs_beside_its_original_ends_and_says_so() {
    let mut cluster = Cluster::start(3);
    let clone = cluster.configure(Role::Voter);
    cluster.stop(2);
    let folders = [2, clone].map(|number| cluster.node(number).data_dir.clone());
    let copied = Command::new("cp").arg("-a").args(folders).status();
    assert!(copied.expect("cp can be started").success());
    cluster.start_node(2);
    // First it has all that the original has, and then it is behind.
    for round in 0..2 {
        let told = refused_start(&cluster, clone);
        assert!(told.contains("two processes") && told.contains(&cluster.node(2).peer), "{told}");
        assert!(!told.contains("cluster remove"), "{told}");
        for number in 0..20 {
            put(&cluster, 2, &format!("object-{round}-{number}"), b"newer".to_vec()).await;
        }
    }
}
