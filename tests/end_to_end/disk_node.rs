//! One node whose disks a test chooses and changes. They can be small file systems, in a mount namespace
//! that outlasts restarts of the node.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use aws_sdk_s3::Client;
use serde_json::Value;
use tempfile::TempDir;
use vaultaire_tests::process::Process;
use vaultaire_tests::server::{binary, clean_command};

use crate::console::{CommandResult, run, vaultaire};
use crate::full_disk::has_mount_namespaces;
use crate::node;

pub const BUCKET: &str = "data";

pub struct DiskNode {
    running: Option<(Process, Client)>,
    /// A process that keeps the namespace until its input is closed.
    namespace: Option<Child>,
    folder: TempDir,
}

impl DiskNode {
    /// All its directories are on one file system.
    pub fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory can be made");
        Self { running: None, namespace: None, folder }
    }

    /// These directories are file systems of their own, with sizes such as `16m`. Without mount
    /// namespaces it returns none.
    pub fn with_mounts(mounts: &[(&str, &str)]) -> Option<Self> {
        if !has_mount_namespaces() {
            return None;
        }
        let mut node = Self::new();

        let mut script = String::new();
        for (name, size) in mounts {
            script += &format!("mkdir {name}; mount -t tmpfs -o size={size} tmpfs {name}; ");
        }
        script += "echo mounted; exec cat";

        let mut command = Command::new("unshare");
        command.args(["-rm", "sh", "-ec", &script]).current_dir(node.folder.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let keeper = node.namespace.insert(command.spawn().expect("unshare can be started"));

        let mut line = String::new();
        let output = keeper.stdout.take().expect("its output is a pipe");
        BufReader::new(output).read_line(&mut line).expect("its output can be read");
        assert_eq!(line, "mounted\n");
        Some(node)
    }

    /// Starts the node. `keys` names the directories of the tier `disk`, and further sections may follow.
    pub fn start(&mut self, keys: &str) {
        let config = node::configure(self.folder.path(), ("data", "unused"), "drain = \"0s\"");
        let text = std::fs::read_to_string(&config).expect("the configuration can be read");
        let text = format!("write_to = [\"disk\"]{}", text.replace("path = \"unused\"", keys));
        std::fs::write(&config, text).expect("the configuration can be written");

        let mut command = match &self.namespace {
            None => clean_command(binary()),
            Some(keeper) => {
                let mut command = clean_command(Path::new("nsenter"));
                command.args(["--user", "--mount", "--preserve-credentials", "--target"]);
                command.arg(keeper.id().to_string()).arg(binary());
                command
            }
        };
        command.args(["server", "--json", "--config"]).arg(config);
        self.running = Some(node::start(command, self.folder.path()));
    }

    pub fn stop(&mut self) {
        let (mut process, _) = self.running.take().expect("the node runs");
        assert!(process.stop().success(), "{}", process.log_tail());
    }

    pub fn client(&self) -> &Client {
        &self.running.as_ref().expect("the node runs").1
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn run(&self, line: &[&str]) -> CommandResult {
        let mut command = vaultaire(line);
        command.arg("--data-dir").arg(self.path("data"));
        run(command)
    }

    pub fn json(&self, line: &[&str]) -> Value {
        self.run(&[line, &["--json"]].concat()).done().json()
    }

    /// A number of each active backend, in the order in which they were added.
    pub fn of_backends(&self, field: &str) -> Vec<u64> {
        let listed = self.json(&["backend", "list"]);
        let backends = listed["backends"].as_array().expect("a list").iter();
        let active = backends.filter(|backend| backend["state"] == "active");
        active.map(|backend| backend[field].as_u64().unwrap_or(0)).collect()
    }
}

impl Drop for DiskNode {
    fn drop(&mut self) {
        self.running = None;
        if let Some(keeper) = &mut self.namespace {
            // Waiting closes its input first.
            let _ = keeper.wait();
        }
    }
}

/// The bytes of an object. The first one tells its number.
pub fn body(number: usize, size_bytes: usize) -> Vec<u8> {
    vec![u8::try_from(number % 251).expect("below 251"); size_bytes]
}

pub fn key(number: usize) -> String {
    format!("{number:04}")
}
