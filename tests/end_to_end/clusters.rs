//! Clusters of real processes: forming them, serving clients, dead nodes, and refusals.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Output;

use aws_sdk_s3::primitives::ByteStream;
use serde_json::Value;
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::cluster::{BUCKET, Cluster, Role};
use vaultaire_tests::process::{Background, Process};
use vaultaire_tests::server::{FREE_PORTS, Options, Server};

use crate::console::{refused, vaultaire};
use crate::disk::wait_until;
use crate::objects::{get, put, read, write};
use crate::surfaces::try_get;
use crate::tiers::{add_backend, cloud_section};

/// The leader of the control group, according to another node.
fn leader(cluster: &Cluster, asked: usize) -> usize {
    let leads = |member: &&Value| {
        member["leads"].as_array().is_some_and(|leads| leads.contains(&Value::from("0")))
    };
    let members = cluster.members(asked);
    let leader = members.iter().find(leads).expect("a leader");
    leader["node"].as_str().and_then(|id| id.parse().ok()).expect("a node id")
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_everything_and_a_dead_leader_is_replaced() {
    let mut cluster = Cluster::start(3);
    for node in 1..=3 {
        put(&cluster, node, &format!("through-{node}"), b"hello").await;
    }
    for node in 1..=3 {
        for of in 1..=3 {
            assert_eq!(get(&cluster, node, &format!("through-{of}")).await, b"hello");
        }
    }
    let dead = leader(&cluster, 1);
    let alive: Vec<usize> = (1..=3).filter(|node| *node != dead).collect();
    cluster.kill(dead);
    for node in &alive {
        put(&cluster, *node, &format!("without-leader-{node}"), b"still").await;
    }
    cluster.start_node(dead);
    for node in &alive {
        assert_eq!(get(&cluster, dead, &format!("without-leader-{node}")).await, b"still");
    }
    let list = cluster.client(dead).list_objects_v2().bucket(BUCKET).send().await.expect("a list");
    let keys: BTreeSet<&str> = list.contents().iter().filter_map(|object| object.key()).collect();
    assert_eq!(keys.len(), 5, "{keys:?}");
}

#[test]
fn every_node_says_how_it_is_doing_and_a_dead_one_is_told_of() {
    let mut cluster = Cluster::start(3);
    let told = cluster.run_cli(2, &["info"]);
    let nodes = told["nodes"].as_array().expect("nodes");
    assert_eq!(nodes.len(), 3, "{told}");
    let mut led = BTreeSet::new();
    for node in nodes {
        assert_eq!((&node["error"], &node["role"]), (&Value::Null, &"voter".into()), "{told}");
        assert!(node["disk_free_bytes"].as_u64() > Some(0), "{told}");
        assert!(node["behind_entries"].is_u64() && node["uptime_ms"].as_u64() > Some(0), "{told}");
        let leads = node["leads"].as_array().expect("groups").iter();
        led.extend(leads.map(Value::to_string));
    }
    assert_eq!(led.len(), 5, "each group is led by somebody: {told}");
    cluster.kill(3);
    let told = cluster.run_cli(1, &["info"]);
    let nodes = told["nodes"].as_array().expect("nodes").iter();
    let errors: Vec<bool> = nodes.map(|node| node["error"].is_string()).collect();
    assert_eq!(errors, [false, false, true], "{told}");
    let check = vaultaire(&["info", "--data-dir"]).arg(&cluster.node(1).data_dir).output();
    refused(&check.expect("the binary can be started"), "the cluster has problems");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_refuses_writes_and_loses_nothing() {
    let mut cluster = Cluster::start(3);
    put(&cluster, 1, "before", b"kept").await;
    cluster.kill(2);
    cluster.kill(3);
    let client = vaultaire_tests::client::connect(&cluster.endpoint(1));
    let body = ByteStream::from_static(b"lost?");
    let put_alone = client.put_object().bucket(BUCKET).key("alone").body(body).send().await;
    let error = put_alone.expect_err("no majority is there");
    let status = error.raw_response().map(|response| response.status().as_u16());
    assert_eq!(status, Some(503), "{error:?}");
    cluster.start_node(2);
    put(&cluster, 1, "after", b"again").await;
    assert_eq!(get(&cluster, 2, "before").await, b"kept");
    assert_eq!(get(&cluster, 2, "after").await, b"again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_after_the_log_was_shortened_gets_a_snapshot() {
    let mut cluster = Cluster::start(1);
    for number in 0..40 {
        put(&cluster, 1, &format!("early-{number}"), b"kept").await;
    }
    cluster.run_cli(1, &["cluster", "snapshot"]);
    let index = |cluster: &Cluster, node: usize, name: &str| -> Vec<u64> {
        let status = cluster.run_cli(node, &["status"]);
        let groups = status["groups"].as_array().expect("a list").iter();
        groups.map(|group| group[name].as_u64().unwrap_or(0)).collect()
    };
    let purged = index(&cluster, 1, "purged_index");
    assert!(purged.iter().all(|purged| *purged > 0), "no log was shortened: {purged:?}");
    let second = cluster.add(Role::Voter);
    cluster.wait_until_settled();
    let installed = index(&cluster, second, "snapshot_index");
    for (installed, purged) in installed.iter().zip(&purged) {
        assert!(installed >= purged, "what was purged can only come by snapshot: {installed:?}");
    }
    for number in 0..40 {
        assert_eq!(get(&cluster, second, &format!("early-{number}")).await, b"kept");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_runs_a_cluster_on_one_machine() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let start = || {
        let mut command = vaultaire(&["dev", "--json", "--nodes", "2", "--learners", "1"]);
        command.args(FREE_PORTS).arg("--data-dir").arg(folder.path().join("data"));
        Process::start(command, &folder.path().join("log"))
    };
    let client = |dev: &Process, node: usize| {
        let url = dev.ready_line()["nodes"][node]["s3_url"].as_str().expect("an address");
        connect(&Endpoint::without_tls(url, dev.ready("access_key"), dev.ready("secret_key")))
    };
    let mut dev = start();
    assert_eq!(dev.ready_line()["nodes"].as_array().map(Vec::len), Some(3));
    // The learner takes writes.
    write(&client(&dev, 2), "dev", "k", b"hello").await;
    assert!(dev.stop().success());
    // The same cluster again, from its files.
    let mut dev = start();
    assert_eq!(read(&client(&dev, 0), "dev", "k").await, b"hello");
    // The nodes end with their parent, even if that is killed.
    let pids: Vec<i64> =
        (0..3).filter_map(|at| dev.ready_line()["nodes"][at]["pid"].as_i64()).collect();
    assert_eq!(pids.len(), 3);
    dev.kill();
    let runs = |pid: &i64| Path::new(&format!("/proc/{pid}")).exists();
    wait_until(&format!("the end of a killed `dev` with {pids:?}"), || !pids.iter().any(runs));
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_removed_whose_vote_is_needed() {
    let mut cluster = Cluster::start(3);
    cluster.kill(3);
    // Any node can answer this, since it asks the others.
    let asked = 1 + usize::from(leader(&cluster, 1) == 1);
    let other = (3 - asked).to_string();
    refused(&cluster.try_run_cli(asked, &["cluster", "remove", &other]), "no majority");
    refused(&cluster.try_run_cli(asked, &["cluster", "demote", &other]), "no majority");
    let gone = cluster.try_run_cli(asked, &["cluster", "remove", "3", "--lost"]);
    assert!(gone.status.success(), "{}", String::from_utf8_lossy(&gone.stderr));
    put(&cluster, 1, "k", b"still").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_takes_longer_is_listed_and_can_be_waited_for() {
    let mut cluster = Cluster::start(3);
    let under_way = |cluster: &Cluster, node: usize| -> Vec<Value> {
        let listed = cluster.run_cli(node, &["operations"]);
        listed["operations"].as_array().expect("a list").clone()
    };
    assert_eq!(under_way(&cluster, 1), Vec::<Value>::new());
    // A node that joined but was never started cannot catch up, so it gets no vote.
    let (late, token) = (cluster.configure(Role::Voter), cluster.token());
    assert!(cluster.try_join(late, &token, Role::Voter).status.success());
    let listed = under_way(&cluster, 2);
    assert_eq!(listed.len(), 1, "{listed:?}");
    assert_eq!((&listed[0]["operation"], &listed[0]["kind"]), (&"nodes/4".into(), &"join".into()));
    assert_eq!((&listed[0]["done"], &listed[0]["left"]), (&false.into(), &Value::Null));
    cluster.start_node(late);
    let waited = cluster.run_cli(3, &["operations", "wait", "nodes/4"]);
    assert_eq!((&waited["operation"], &waited["done"]), (&"nodes/4".into(), &true.into()));
    assert_eq!(cluster.members(1)[3]["state"], "member");
    assert_eq!(under_way(&cluster, late), Vec::<Value>::new());
    refused(&cluster.try_run_cli(1, &["operations", "wait", "nodes/9"]), "no such node");
    refused(&cluster.try_run_cli(1, &["operations", "wait", "everything"]), "operations/nodes/4");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_come_change_and_go() {
    let mut cluster = Cluster::start(2);
    let third = cluster.add(Role::Learner);
    cluster.wait_until_settled();
    put(&cluster, third, "through-a-learner", b"hello").await;
    // Any node can wait for the end of the operation.
    let promoted = cluster.run_cli(2, &["cluster", "promote", "3", "--wait"]);
    assert_eq!((&promoted["role"], &promoted["state"]), (&"voter".into(), &"member".into()));
    let roles = |cluster: &Cluster| -> Vec<Value> {
        cluster.members(1).iter().map(|member| member["role"].clone()).collect()
    };
    assert_eq!(roles(&cluster), ["voter", "voter", "voter"]);
    cluster.run_cli(1, &["backend", "drain", "hot@2", "--wait"]);
    let removed = cluster.run_cli(1, &["cluster", "remove", "2", "--wait"]);
    assert_eq!(removed["state"], "removed", "{removed}");
    assert_eq!(get(&cluster, third, "through-a-learner").await, b"hello");
    // A removed node stays removed, even if its data directory is intact.
    cluster.kill(2);
    let again = cluster.try_run_cli(1, &["cluster", "promote", "2"]);
    refused(&again, "was removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_join_says_why() {
    let mut cluster = Cluster::start(1);
    let config = |cluster: &Cluster, node: usize| {
        cluster.node(node).config.to_str().expect("a plain name").to_owned()
    };
    let init = |config: &str| cluster_command(&["cluster", "init", "--config", config]);
    refused(&init(&config(&cluster, 1)), "in use by process");
    let second = cluster.configure(Role::Voter);
    let wrong = format!("vjt1-{}", "0".repeat(96));
    refused(&cluster.try_join(second, &wrong, Role::Voter), "belongs to another cluster");
    refused(&cluster.try_join(second, "hello", Role::Voter), "is not a join token");
    let token = cluster.token();
    let mut forged = token.clone();
    forged.replace_range(token.len() - 8.., "00000000");
    refused(&cluster.try_join(second, &forged, Role::Voter), "unknown or has expired");
    assert!(cluster.try_join(second, &token, Role::Voter).status.success());
    refused(&cluster.try_join(second, &token, Role::Voter), "is node 2 of cluster");
    refused(&init(&config(&cluster, 2)), "is node 2 of cluster");
    let third = cluster.configure(Role::Voter);
    refused(&cluster.try_join(third, &token, Role::Voter), "used already");
    let other = cluster.token();
    refused(&cluster.try_join(third, &other, Role::Voter), "another change of the membership");
    cluster.start_node(second);
    cluster.wait_until_settled();
    // A node with its old id and an empty directory could vote twice in a term.
    cluster.kill(second);
    for lost in ["journal", "tables"] {
        std::fs::remove_dir_all(cluster.node(second).data_dir.join(lost)).expect("a folder");
    }
    let config = config(&cluster, second);
    refused(&cluster_command(&["server", "--config", &config]), "join this node again");
}

fn cluster_command(line: &[&str]) -> Output {
    vaultaire(line).output().expect("the binary that was found can be started")
}

#[test]
fn machines_of_one_template_join_by_themselves_with_one_token() {
    let mut cluster = Cluster::start(1);
    let member = cluster.node(1).peer.clone();
    let token_file = cluster.node(1).config.with_file_name("join-token");
    let waiting = [0, 1].map(|_| {
        let number = cluster.configure(Role::Voter);
        cluster.edit(number, |text| {
            let join = format!("[peer]\njoin = \"{member}\"\njoin_token_file = \"join-token\"\n");
            text.replace("[peer]\n", &join)
        });
        number
    });
    let first = Background::start(&mut cluster.command(waiting[0]));
    cluster.wait_until("a waiting node is alive", |cluster| {
        try_get(&cluster.node(waiting[0]).http, "/livez").is_ok_and(|(status, _)| status == 200)
    });
    let token = cluster.run_cli(1, &["cluster", "token", "--many"]);
    std::fs::write(&token_file, token["token"].as_str().expect("a token")).expect("a file");
    cluster.wait_until("it has joined", |cluster| cluster.members(1).len() == 2);
    cluster.wait_until_settled();
    drop(first);
    cluster.start_node(waiting[0]);
    cluster.start_node(waiting[1]);
    cluster.wait_until("both have joined", |cluster| cluster.members(1).len() == 3);

    // Until the third node votes, the loss of the second is the loss of the quorum.
    cluster.wait_until_settled();
    let lost = waiting[0];
    cluster.kill(lost);
    std::fs::remove_dir_all(&cluster.node(lost).data_dir).expect("a folder can be removed");
    let token = std::fs::read_to_string(&token_file).expect("a token");
    let refused = cluster.try_join(lost, &token, Role::Voter);
    let why = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && why.contains("vaultaire cluster remove"), "{why}");
}

#[test]
fn a_leader_with_unanswered_commands_stops_without_a_quorum() {
    let mut cluster = Cluster::start(3);
    let last = leader(&cluster, 1);
    for node in (1..=3).filter(|node| *node != last) {
        cluster.kill(node);
    }

    // Their entries take every slot of the control group's proposer.
    std::thread::scope(|threads| {
        for command in [["gc", "pause"], ["tier", "pause"], ["gc", "resume"]] {
            let data_dir = cluster.node(last).data_dir.clone();
            threads.spawn(move || {
                let ended = vaultaire(&command).arg("--data-dir").arg(data_dir).output();
                assert!(!ended.expect("the program runs").status.success(), "{command:?}");
            });
        }
    });

    cluster.stop(last);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_node_that_reaches_a_cloud_is_removed_only_if_it_is_lost() {
    let store = Server::start(Options::default());
    let mut cluster = Cluster::start(3);
    let section = cloud_section(&cluster, &store);
    add_backend(&mut cluster, &[3], |_| section.clone());

    let dry_run = ["cluster", "remove", "3", "--dry-run"];
    cluster.run_cli(1, &["backend", "drain", "hot@3", "--wait"]);
    cluster.run_cli(1, &dry_run);

    put(&cluster, 1, "film", b"in the cloud").await;
    let film = format!("s3://{BUCKET}/film");
    cluster.run_cli(3, &["tier", "move", &film, "--to", "cloud", "--wait"]);

    let removal = ["cluster", "remove", "3"];
    let as_lost = ["cluster", "remove", "3", "--lost", "--dry-run"];
    for line in [&dry_run[..], &removal[..], &as_lost[..]] {
        refused(&cluster.try_run_cli(1, line), "[backends.cloud]");
    }

    add_backend(&mut cluster, &[2], |_| section.clone());
    cluster.wait_until("node 2 has the cloud", |cluster| {
        cluster.try_run_cli(1, &dry_run).status.success()
    });

    cluster.reconfigure(2, |text| text.replace(&section, ""));
    cluster.wait_until_settled();
    cluster.kill(3);
    cluster.wait_until("the others have a leader", |cluster| {
        cluster.try_run_cli(1, &as_lost).status.success()
    });
    refused(&cluster.try_run_cli(1, &removal), "[backends.cloud]");
    cluster.run_cli(1, &["cluster", "remove", "3", "--lost", "--wait"]);
}
