//! `vaultaire dev --regions`, as its text tells a newcomer to use it.

use std::path::Path;

use aws_sdk_s3::Client;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::process::Process;
use vaultaire_tests::server::FREE_PORTS;

use crate::console::{CommandResult, run, texts, try_dev, vaultaire};
use crate::objects::{read, write};

const EU: usize = 0;
const US: usize = 1;
const AP: usize = 2;

struct Dev(Process);

impl Dev {
    fn start(data_dir: &Path, regions: &str) -> Self {
        let mut command = vaultaire(&["dev", "--json", "--regions", regions]);
        // The nodes must not take it for their own.
        command.args(FREE_PORTS).env("VAULTAIRE_DATA_DIR", data_dir);
        Self(Process::start(command, &data_dir.with_extension("log")))
    }

    fn text(&self, region: usize, name: &str) -> &str {
        self.0.ready_line()["regions"][region][name].as_str().expect("a text")
    }

    fn client(&self, region: usize) -> Client {
        let (access_key, secret_key) = (self.0.ready("access_key"), self.0.ready("secret_key"));
        connect(&Endpoint::without_tls(self.text(region, "s3_url"), access_key, secret_key))
    }

    fn on(&self, region: usize, line: &[&str]) -> CommandResult {
        run(vaultaire(&[line, &["--data-dir", self.text(region, "data_dir")]].concat())).done()
    }

    /// What a region has under a key, once it has all that another one wrote.
    async fn arrived(&self, from: usize, to: usize, key: &str) -> Vec<u8> {
        let name = self.text(to, "name");
        self.on(from, &["replication", "wait", "dev", "--to", name, "--timeout", "2m"]);
        read(&self.client(to), "dev", key).await
    }
}

fn send(pid: &Value, signal: Signal) {
    let pid = pid.as_i64().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    kill_process(pid.expect("the id of a process"), signal).expect("the process runs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_region_gets_what_it_missed_and_a_second_start_goes_on() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let data_dir = folder.path().join("data");
    let mut dev = Dev::start(&data_dir, "2");
    assert_eq!(texts(&dev.0.ready_line()["regions"], "name"), ["eu", "us"]);
    write(&dev.client(EU), "dev", "k", "hello").await;
    assert_eq!(dev.arrived(EU, US, "k").await, b"hello");
    send(&dev.0.ready_line()["regions"][EU]["pid"], Signal::KILL);
    write(&dev.client(US), "dev", "k", "again").await;
    send(&dev.0.ready_line()["pid"], Signal::USR1);
    assert_eq!(dev.arrived(US, EU, "k").await, b"again");
    assert!(dev.0.stop().success());

    try_dev(&data_dir, &[]).refused(2, &["has regions"]);
    let mut dev = Dev::start(&data_dir, "3");
    assert_eq!(dev.arrived(US, AP, "k").await, b"again");
    write(&dev.client(AP), "dev", "from-ap", "ap").await;
    write(&dev.client(EU), "dev", "from-eu", "eu").await;
    assert_eq!(dev.arrived(AP, EU, "from-ap").await, b"ap");
    assert_eq!(dev.arrived(EU, US, "from-eu").await, b"eu");
    assert!(dev.0.stop().success());

    for lost in ["eu", "backends/eu"] {
        std::fs::remove_dir_all(data_dir.join(lost)).expect("a folder of the region");
    }
    let dev = Dev::start(&data_dir, "2");
    assert_eq!(dev.arrived(US, EU, "from-eu").await, b"eu");
}

#[test]
fn what_cannot_be_regions_is_refused_before_anything_is_made() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let data_dir = folder.path().join("data");
    try_dev(&data_dir, &["--regions", "4"]).refused(2, &["2..=3"]);
    try_dev(&data_dir, &["--regions", "2", "--nodes", "3"]).refused(2, &["--nodes"]);
    try_dev(&data_dir, &["--regions", "2", "--tls"]).refused(2, &["--tls"]);
    assert!(!data_dir.exists());
}
