//! Starts the sites that `released/sites.py` recorded: clusters of one node each, named `main` and
//! `other`, which reach each other through S3.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use serde_json::Value;
use tempfile::TempDir;
use vaultaire_tests::client::{Endpoint, connect};
use vaultaire_tests::cluster::free_address;
use vaultaire_tests::process::Process;

use super::recording::{confirm_time, releases, text, unpack};
use crate::console::{CommandResult, run, vaultaire};

const ACCESS_KEY: &str = "VTCLUSTERTEST";
const SECRET_KEY: &str = "a-secret-for-tests-of-clusters";

/// The releases that lack some recordings. All others must have every one.
const BEFORE_9A8D5C8: &[&str] = &["b3a744d", "3eb1cf6"];
const BEFORE_0BAB28D: &[&str] = &["b3a744d", "3eb1cf6", "9a8d5c8"];

const LOCK_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Only configuration files have these addresses, so they can change.
const CONFIGURED_ADDRESSES: [&str; 2] = ["127.87.4.1:19311", "127.87.4.1:19312"];

pub const FORMATS: Kind = Kind::new("formats", BEFORE_9A8D5C8);
pub const REGIONS: Kind = Kind::new("regions", BEFORE_9A8D5C8).locked_by("127.87.4.2:19310");
pub const ADOPTION: Kind = Kind::new("adoption", BEFORE_9A8D5C8).locked_by("127.87.4.3:19310");
pub const JOINED: Kind = Kind::new("sites", BEFORE_0BAB28D).locked_by("127.87.4.4:19310");
pub const MIGRATION: Kind = Kind::new("migration", BEFORE_0BAB28D).locked_by("127.87.4.5:19310");
pub const ENCRYPTION: Kind = Kind::new("encryption", BEFORE_0BAB28D);
pub const DISKS: Kind = Kind::new("disks", BEFORE_0BAB28D);
pub const IDENTITIES: Kind = Kind::new("identities", BEFORE_0BAB28D);
pub const METERING: Kind = Kind::new("metering", BEFORE_0BAB28D);
pub const BACKUPS: Kind = Kind::new("backups", BEFORE_0BAB28D);

pub struct Kind {
    name: &'static str,
    /// The releases without this recording.
    exempt: &'static [&'static str],
    /// If rows have the addresses of the sites, a test listens here while it uses them.
    lock: Option<&'static str>,
}

/// An unpacked recording.
pub struct Sites {
    /// The file with everything that S3 showed.
    pub record: PathBuf,
    unpacked: TempDir,
    _lock: Option<TcpListener>,
}

/// A running site.
pub struct Site {
    pub client: Client,
    data_dir: PathBuf,
    process: Process,
}

impl Kind {
    const fn new(name: &'static str, exempt: &'static [&'static str]) -> Self {
        Self { name, exempt, lock: None }
    }

    const fn locked_by(self, address: &'static str) -> Self {
        Self { lock: Some(address), ..self }
    }

    /// The recording of each release. Each must be dropped before the next one is taken.
    pub fn recordings(self) -> impl Iterator<Item = Sites> {
        let must_have = |release: &PathBuf| !self.exempt.iter().any(|old| release.ends_with(old));
        let releases: Vec<PathBuf> = releases().filter(must_have).collect();
        assert!(!releases.is_empty(), "no release has recorded {}", self.name);

        releases.into_iter().map(move |release| self.open(&release))
    }

    fn open(&self, release: &Path) -> Sites {
        let sites = Sites {
            record: release.join(format!("{}.jsonl", self.name)),
            unpacked: unpack(&release.join(format!("{}.tar.gz", self.name))),
            _lock: self.lock.map(Self::lock),
        };

        if self.lock.is_none() {
            sites.use_free_addresses();
        }
        sites
    }

    fn lock(address: &str) -> TcpListener {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match TcpListener::bind(address) {
                Ok(lock) => return lock,
                Err(error) => assert!(Instant::now() < deadline, "{address}: {error}"),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Sites {
    pub fn path(&self, relative: &str) -> PathBuf {
        self.unpacked.path().join(relative)
    }

    /// A file that was recorded for the tests.
    pub fn json(&self, relative: &str) -> Value {
        let bytes = std::fs::read(self.path(relative));
        let bytes = bytes.unwrap_or_else(|error| panic!("{relative}: {error}"));
        serde_json::from_slice(&bytes).expect("JSON")
    }

    fn use_free_addresses(&self) {
        let files = [self.path("main/node.toml"), self.path("other/node.toml")];

        for recorded in CONFIGURED_ADDRESSES {
            let free = free_address();
            for file in files.iter().filter(|file| file.exists()) {
                let config = std::fs::read_to_string(file).expect("a configuration");
                std::fs::write(file, config.replace(recorded, &free)).expect("it is writable");
            }
        }
    }

    /// Without NTP, this takes 30 seconds once the recording is a week old.
    pub fn start(&self, name: &str) -> Site {
        let folder = self.path(name);
        let mut command = vaultaire(&["--json", "server", "--config"]);
        command.arg(folder.join("node.toml"));
        let process = Process::start(command, &folder.join("node.log"));

        let data_dir = folder.join("data");
        confirm_time(&data_dir);

        let endpoint = Endpoint::without_tls(process.ready("s3_url"), ACCESS_KEY, SECRET_KEY);
        Site { client: connect(&endpoint), data_dir, process }
    }
}

impl Site {
    pub fn s3_url(&self) -> &str {
        self.process.ready("s3_url")
    }

    /// A client with a key that `access-key create` has printed.
    pub fn client_of(&self, key: &Value) -> Client {
        let access_key = text(key, "access_key");
        connect(&Endpoint::without_tls(self.s3_url(), access_key, text(key, "secret_key")))
    }

    /// A region that was stopped for more than 30 days sends nothing until an operator does this.
    pub fn rejoin(&self, remote: &str) {
        self.run_cli(&["remote", "rejoin", remote]);
    }

    pub fn try_run_cli(&self, line: &[&str]) -> CommandResult {
        let mut command = vaultaire(line);
        command.args(["--json", "--data-dir"]).arg(&self.data_dir);
        run(command)
    }

    pub fn run_cli(&self, line: &[&str]) -> Value {
        self.try_run_cli(line).done().json()
    }

    pub fn move_to(&self, bucket: &str, prefix: &str, tier: &str) {
        let url = format!("s3://{bucket}/{prefix}");
        self.run_cli(&["tier", "move", &url, "--prefix", "--to", tier, "--wait"]);
    }

    pub async fn keys(&self, bucket: &str) -> Vec<String> {
        let listed = self.client.list_objects_v2().bucket(bucket).send().await;
        let objects = listed.expect("a list of keys").contents.unwrap_or_default();
        objects.into_iter().filter_map(|object| object.key).collect()
    }
}
