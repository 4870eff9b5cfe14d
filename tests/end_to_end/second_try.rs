//! A cluster of `dev` whose first start was cut short starts at the second try.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::process::{Background, Process};
use vaultaire_tests::server::FREE_PORTS;

use crate::console::{run, try_dev, vaultaire};
use crate::objects::{read, write};

const STEP_MAX: Duration = Duration::from_secs(60);

fn dev(folder: &Path, extra: &[&str]) -> Command {
    let mut command = vaultaire(&["dev", "--json", "--nodes", "3"]);
    command.args(FREE_PORTS).args(extra).arg("--data-dir").arg(folder.join("data"));
    command
}

/// Kills the first start as soon as it has written a file.
fn kill_at(folder: &Path, file: &str, extra: &[&str]) {
    let _killed = Background::start(&mut dev(folder, extra));
    let deadline = Instant::now() + STEP_MAX;
    while !folder.join("data").join(file).exists() {
        assert!(Instant::now() < deadline, "{file} was never written");
        std::thread::sleep(Duration::from_millis(1));
    }
}

async fn assert_starts(folder: &Path, extra: &[&str]) {
    let mut dev = Process::start(dev(folder, extra), &folder.join("log"));
    let client = |node: usize| {
        let url = dev.ready_line()["nodes"][node]["s3_url"].as_str().expect("an address");
        connect(&Endpoint::without_tls(url, dev.ready("access_key"), dev.ready("secret_key")))
    };
    write(&client(2), "dev", "k", b"hello").await;
    assert_eq!(read(&client(0), "dev", "k").await, b"hello");
    let mut members = vaultaire(&["cluster", "members", "--json", "--data-dir"]);
    members.arg(folder.join("data/node-1"));
    let listed = run(members).done().json();
    let members = listed["members"].as_array().expect("a list").iter();
    let voters = members.filter(|one| one["state"] == "member" && one["role"] == "voter");
    assert_eq!(voters.count(), 3, "{listed}");
    assert!(dev.stop().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_port_can_be_chosen_after_one_was_in_use() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let addr = taken.local_addr().expect("an address").to_string();
    let first = try_dev(&folder.path().join("data"), &["--nodes", "3", "--http-addr", &addr]);
    first.refused(1, &["another program uses the port", "--http-addr"]);
    assert_starts(folder.path(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_was_killed_at_any_step_is_continued() {
    for file in ["node-1/initialised", "node-1/identity.json", "node-2/identity.json", "node-3.log"]
    {
        let folder = tempfile::tempdir().expect("a temporary directory can be made");
        kill_at(folder.path(), file, &[]);
        assert_starts(folder.path(), &[]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_let_in_and_never_learnt_of_it_joins_again() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    // The node is let in before it saves anything, and saving fails where a folder has the name.
    kill_at(folder.path(), "node-3.toml", &[]);
    let second = folder.path().join("data/node-2");
    std::fs::create_dir_all(second.join("joining")).expect("a folder can be made");
    std::fs::write(second.join("vaultaire.lock"), "").expect("a file can be written");
    run(dev(folder.path(), &[])).refused(1, &["joining"]);
    std::fs::remove_dir(second.join("joining")).expect("the folder is empty");
    assert_starts(folder.path(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_demonstration_that_never_began_can_be_started_again() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    kill_at(folder.path(), "node-1/identity.json", &["--demo"]);
    assert_starts(folder.path(), &["--demo"]).await;
    run(dev(folder.path(), &["--demo"])).refused(2, &["has a node already"]);
}
