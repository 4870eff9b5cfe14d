//! The slots in which nodes live, and the commands sent to them. All parts of a run share it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;
use tokio::sync::Mutex;

use crate::cluster::copies::{ARCHIVE, COLD, POOL};
use crate::error::Error;
use crate::files;
use crate::network::Network;
use crate::network::addresses::{self, HARNESS, PEER_PORT, SOURCE_PORT};
use crate::process::{self, Program, Ready, Starting};
use crate::sandbox;
use crate::workload::script::PLAIN_BUCKET;

const ACCESS_KEY: &str = "VTJEPSEN";
const SECRET_KEY: &str = "a-secret-of-the-fault-harness";

/// How long a command may take. A suspended node never answers.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// How many round trips between nodes a command may take besides.
const ROUND_TRIPS_MAX: u32 = 20;

/// How long the commands may take that go through all bytes or rows, and how they begin.
const LONG_ANSWER_MAX: Duration = Duration::from_secs(120);
const LONG_COMMANDS: [&[&str]; 12] = [
    &["verify"],
    &COMPARE,
    &["cluster", "restore"],
    &["backup"],
    &["backend", "losses"],
    &["catalog"],
    &["transition"],
    &["evacuate"],
    &["replication", "wait"],
    &["replication", "switchover"],
    &["site", "switchover"],
    &["workers", "run"],
];

/// The command that compares the rows of all replicas.
pub const COMPARE: [&str; 2] = ["cluster", "compare"];

/// These commands exit with an error when they find something, and print the findings.
const CHECKS: [&[&str]; 3] = [&["verify"], &COMPARE, &["adopt", "status"]];

/// The size of the file system of the node with the small disk.
const SMALL_BYTES: u64 = 512 * 1024 * 1024;

/// How much room to add when shrinking fails because the node wrote meanwhile, and how often.
const SLACK_BYTES: u64 = 64 * 1024;
const TRIES_MAX: u64 = 20;

/// Short enough that faults also hit garbage collection and sweeps.
const GC: &str =
    "[gc]\nupload_grace = \"2s\"\ndrain = \"2s\"\nresweep = [\"4s\"]\nbrake_percent = 100\n";

/// A restored backup needs the data of the versions that were removed after it was made.
const RETAINING_GC: &str = "[gc]\ndrain = \"1h\"\nbrake_percent = 100\n";

/// Damaged copies that nobody reads are found only by looking at all of them, again and again.
const REPAIR: &str = "[repair]\nscrub_every = \"5s\"\n";

/// What a cluster consists of.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    pub storage_nodes: u32,
    pub gateways: u32,
    /// Whether nodes read all their bytes every few seconds.
    pub is_scrubbed: bool,
    /// Whether the data of removed versions stays for an hour, as scheduled backups would retain it.
    pub retains_removed_data: bool,
    /// Whether the last storage node has a small file system of its own.
    pub has_small_disk: bool,
    /// Whether storage nodes have disks of [`COLD`] and [`ARCHIVE`] too.
    pub has_tiers: bool,
    /// Between any two nodes, all the time. Zero: they are near.
    pub round_trip: Duration,
    /// Whether it is the store of a bucket that another cluster adopts, and runs beside the clients.
    pub is_source: bool,
}

/// Slots are numbered from 0: first the storage nodes, then the guest, which joins and leaves and
/// stores no objects of clients, then the gateways.
#[derive(Debug)]
pub struct Site {
    program: Program,
    dir: PathBuf,
    /// Absent where namespaces are not allowed. The nodes then use the loopback interface.
    pub network: Option<Network>,
    slots: Vec<Slot>,
    pub storage_nodes: u32,
    has_small_disk: bool,
    has_tiers: bool,
    round_trip: Duration,
    /// Held by a fault that takes away a vote until it has given the vote back.
    pub changes: Arc<Mutex<()>>,
}

/// The files and addresses of one slot. They outlive the node's id.
#[derive(Debug)]
struct Slot {
    home: PathBuf,
    config: PathBuf,
    log: PathBuf,
    peer: String,
    ready: Ready,
}

impl Site {
    /// Creates the slots of all nodes, with their configuration files.
    pub async fn new(program: Program, dir: &Path, layout: Layout) -> Result<Self, Error> {
        let Layout { storage_nodes, gateways, has_small_disk, has_tiers, round_trip, .. } = layout;
        let secret = dir.join("secret");
        std::fs::write(&secret, SECRET_KEY).map_err(Error::file("write", &secret))?;
        let network = match sandbox::is_inside() && !layout.is_source {
            true => Some(Network::create(storage_nodes + 1 + gateways, round_trip).await?),
            false if !round_trip.is_zero() => {
                return Err(Error::command("delaying links", "`--round-trip` needs namespaces"));
            }
            false => None,
        };
        let mut site = Self {
            program,
            dir: dir.to_owned(),
            network,
            slots: Vec::new(),
            storage_nodes,
            has_small_disk,
            has_tiers,
            round_trip,
            changes: Arc::default(),
        };
        for number in 0..=storage_nodes + gateways {
            site.slots.push(site.create_slot(number, layout)?);
        }
        if has_small_disk {
            site.resize(storage_nodes - 1, "mount -t tmpfs -o mode=700", SMALL_BYTES).await?;
        }
        Ok(site)
    }

    /// The numbers of storage nodes and gateways.
    pub fn sizes(&self) -> (u32, u32) {
        (self.storage_nodes, self.gateways().len().try_into().unwrap_or(u32::MAX))
    }

    /// Whether one process serves all clients, and waits for no other.
    pub fn is_sole(&self) -> bool {
        self.sizes() == (1, 0)
    }

    pub fn gateways(&self) -> std::ops::Range<u32> {
        let slots = u32::try_from(self.slots.len()).unwrap_or(u32::MAX);
        self.storage_nodes + 1..slots
    }

    pub fn guest(&self) -> u32 {
        self.storage_nodes
    }

    /// The addresses and credentials with which clients reach each node, running or not.
    pub fn endpoints(&self) -> Vec<Ready> {
        let served = (0..self.storage_nodes).chain(self.gateways());
        served.map(|number| self.slots[index(number)].ready.clone()).collect()
    }

    pub fn name(number: u32) -> String {
        format!("node-{number}")
    }

    pub fn peer(&self, number: u32) -> &str {
        &self.slots[index(number)].peer
    }

    /// The folder with all data of a node, and its disk.
    pub fn home(&self, number: u32) -> &Path {
        &self.slots[index(number)].home
    }

    /// The data directory of a node, which has its metadata and no objects.
    pub fn data(&self, number: u32) -> PathBuf {
        self.home(number).join("data")
    }

    /// The disk of a node that new objects go to.
    pub fn disk(&self, number: u32) -> PathBuf {
        self.home(number).join("disk")
    }

    /// Gives a stopped node these directories for new objects.
    pub fn list_disks(&self, number: u32, disks: &[&Path]) -> Result<(), Error> {
        let config = &self.slots[index(number)].config;
        let text = std::fs::read_to_string(config).map_err(Error::file("read", config))?;

        // Relative to the configuration file, like the path that they replace.
        let disks: Vec<&Path> =
            disks.iter().map(|disk| disk.strip_prefix(&self.dir).unwrap_or(disk)).collect();
        let section = format!("[backends.{POOL}]\nkind = \"disk\"\n");
        let (before, keys) = text.split_once(&section).unwrap_or((&text, ""));
        let after = keys.split_once('\n').map_or("", |(_, after)| after);

        let text = format!("{before}{section}paths = {disks:?}\n{after}");
        std::fs::write(config, text).map_err(Error::file("write", config))
    }

    pub fn journal(&self, number: u32) -> PathBuf {
        self.data(number).join("journal")
    }

    /// How often a text is in the log of a node.
    pub fn count_logged(&self, number: u32, text: &str) -> Result<usize, Error> {
        let log = &self.slots[index(number)].log;
        let written = std::fs::read(log).map_err(Error::file("read", log))?;
        Ok(String::from_utf8_lossy(&written).matches(text).count())
    }

    /// Starts a stopped node, optionally with a wrong clock.
    pub fn start(&self, number: u32, clock: Option<&FakeClock>) -> Result<Starting, Error> {
        let slot = &self.slots[index(number)];
        let mut command = self.vaultaire(number);
        command.args(["--json", "server", "--config"]).arg(&slot.config);
        if let Some(clock) = clock {
            clock.set(&mut command);
        }
        process::spawn(command, &self.program.binary, &slot.log)
    }

    /// Removes the data directory of a stopped node, and leaves its disks.
    pub fn remove_data(&self, number: u32) -> Result<(), Error> {
        let data = self.data(number);
        std::fs::remove_dir_all(&data).map_err(Error::file("remove", &data))
    }

    pub fn wipe(&self, number: u32) -> Result<(), Error> {
        let home = &self.slots[index(number)].home;
        for entry in std::fs::read_dir(home).map_err(Error::file("list", home))? {
            let path = entry.map_err(Error::file("list", home))?.path();
            std::fs::remove_dir_all(&path).map_err(Error::file("remove", &path))?;
        }
        Ok(())
    }

    /// Copies the data of the small file system, which ends with the run.
    pub fn save_small_disk(&self) -> Result<(), Error> {
        let small = self.slots.get(index(self.storage_nodes - 1)).filter(|_| self.has_small_disk);
        small.map_or(Ok(()), |slot| files::copy(&slot.home, &slot.home.with_extension("kept")))
    }

    /// Leaves this many bytes free on the small file system, or restores its usual size.
    pub async fn set_free_space(&self, number: u32, free_bytes: Option<u64>) -> Result<(), Error> {
        let Some(free) = free_bytes else {
            return self.resize(number, "mount -o remount", SMALL_BYTES).await;
        };
        let home = &self.slots[index(number)].home;
        let mut tries = 0;
        loop {
            let stat = rustix::fs::statvfs(home)
                .map_err(|error| Error::file("look at", home)(error.into()))?;
            // The change fails if the data no longer fits, so each attempt adds some room.
            let used = (stat.f_blocks - stat.f_bfree) * stat.f_frsize + tries * SLACK_BYTES;
            match self.resize(number, "mount -o remount", used + free).await {
                Err(_) if tries < TRIES_MAX => tries += 1,
                done => return done,
            }
        }
    }

    async fn resize(&self, number: u32, mount: &str, size_bytes: u64) -> Result<(), Error> {
        let home = &self.slots[index(number)].home;
        let script = format!("{mount},size={size_bytes} tmpfs \"$1\"");
        let mut command = Command::new("sh");
        command.args(["-ec", &script, "sh"]).arg(home);
        let done = self.output(command, "mounting a small file system", ANSWER_MAX).await;
        done.map(drop).map_err(|(_, error)| error)
    }

    /// Runs a `vaultaire` command against the node in a slot and returns its JSON output.
    pub async fn run_cli(&self, number: u32, args: &[&str]) -> Result<Value, Error> {
        let mut command = self.vaultaire(number);
        command.args(args).args(["--json", "--data-dir"]);
        command.arg(self.slots[index(number)].home.join("data"));
        let is_check = CHECKS.iter().any(|check| args.starts_with(check));
        let what = format!("vaultaire {}", args.join(" "));
        let printed = match self.output(command, &what, self.answer_max(args)).await {
            Ok(printed) => printed,
            Err((printed, _)) if is_check && printed.first() == Some(&b'{') => printed,
            Err((_, error)) => return Err(error),
        };
        serde_json::from_slice(&printed)
            .map_err(|source| Error::Json { what: format!("what {args:?} printed"), source })
    }

    /// Like [`Self::run_cli`], against the first node that answers.
    pub async fn run_cli_on_any(&self, args: &[&str]) -> Result<Value, Error> {
        let mut last = None;
        for number in 0..self.storage_nodes {
            match self.run_cli(number, args).await {
                Ok(value) => return Ok(value),
                Err(error) => last = Some(error),
            }
        }
        let none = || Error::command(format!("vaultaire {}", args.join(" ")), "there are no nodes");
        Err(last.unwrap_or_else(none))
    }

    /// Runs a `vaultaire` command that takes the slot's configuration file.
    pub async fn run_with_config(&self, number: u32, args: &[&str]) -> Result<(), Error> {
        let mut command = self.vaultaire(number);
        command.args(args).arg("--config").arg(&self.slots[index(number)].config);
        let what = format!("vaultaire {}", args.join(" "));
        self.output(command, &what, self.answer_max(args))
            .await
            .map(drop)
            .map_err(|(_, error)| error)
    }

    fn answer_max(&self, args: &[&str]) -> Duration {
        answer_max(args) + self.round_trip * ROUND_TRIPS_MAX
    }

    /// A file that no node uses.
    pub fn scratch_file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn token_file(&self, number: u32) -> PathBuf {
        self.dir.join(format!("token-{number}"))
    }

    /// The binary in the slot's network, not configured by the caller's environment.
    fn vaultaire(&self, number: u32) -> Command {
        let mut command = match &self.network {
            Some(network) => network.command(number, &self.program.binary),
            None => Command::new(&self.program.binary),
        };
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("VAULTAIRE_") {
                command.env_remove(name);
            }
        }
        if let Some(planted) = &self.program.planted {
            command.env("VAULTAIRE_PLANT", planted);
        }
        command
    }

    /// Runs a command and returns its output. On failure, the output comes with the error.
    async fn output(
        &self,
        mut command: Command,
        what: &str,
        timeout: Duration,
    ) -> Result<Vec<u8>, (Vec<u8>, Error)> {
        let fail = |printed, why| (printed, Error::Command { what: what.to_owned(), why });
        let ran = command.stdin(Stdio::null()).kill_on_drop(true).output();
        match tokio::time::timeout(timeout, ran).await {
            Ok(Ok(ran)) if ran.status.success() => Ok(ran.stdout),
            Ok(Ok(ran)) => {
                let why = String::from_utf8_lossy(&ran.stderr).trim().to_owned();
                Err(fail(ran.stdout, why))
            }
            Ok(Err(error)) => Err(fail(Vec::new(), error.to_string())),
            Err(_) => Err(fail(Vec::new(), format!("no answer in {timeout:?}"))),
        }
    }

    fn create_slot(&self, number: u32, layout: Layout) -> Result<Slot, Error> {
        let repair = if layout.is_scrubbed { REPAIR } else { "" };
        let gc = if layout.retains_removed_data { RETAINING_GC } else { GC };
        let name = Self::name(number);
        let home = self.dir.join(&name);
        std::fs::create_dir_all(&home).map_err(Error::file("create", &home))?;
        let (s3, peer) = match &self.network {
            Some(_) => {
                let address = addresses::address(number);
                (format!("{address}:9000"), format!("{address}:{PEER_PORT}"))
            }
            None if layout.is_source => (format!("{HARNESS}:{SOURCE_PORT}"), free_address()?),
            None => (free_address()?, free_address()?),
        };
        // Replicas go to pools of the same name, so the guest's pool has another name to receive
        // none.
        let pool = if number == self.storage_nodes { "own" } else { POOL };
        let mut toml = format!(
            "data_dir = \"{name}/data\"\nnode_name = \"{name}\"\nwrite_to = [\"{pool}\"]\n"
        );
        toml += &format!(
            "[s3]\naddr = \"{s3}\"\n[admin]\naddr = \"127.0.0.1:0\"\n[http]\naddr = \"127.0.0.1:0\"\n\
             [peer]\naddr = \"{peer}\"\n{gc}{repair}\
             [first]\naccess_key = \"{ACCESS_KEY}\"\nsecret_key_file = \"secret\"\nbucket = \"{PLAIN_BUCKET}\"\n"
        );
        // All files of a sole node are counted, and clients do not know those of the access log.
        if self.storage_nodes == 1 {
            toml.push_str("[access_log]\nenabled = false\n");
        }
        if number <= self.storage_nodes {
            toml += &format!("[backends.{pool}]\nkind = \"disk\"\npath = \"{name}/disk\"\n");
        }
        if number < self.storage_nodes && self.has_tiers {
            for tier in [COLD, ARCHIVE] {
                toml += &format!("[backends.{tier}]\nkind = \"disk\"\npath = \"{name}/{tier}\"\n");
            }
            toml.push_str("acts_as = \"DEEP_ARCHIVE\"\n");
        }
        let config = self.dir.join(format!("{name}.toml"));
        std::fs::write(&config, toml).map_err(Error::file("write", &config))?;
        let ready = Ready {
            s3_url: format!("http://{s3}"),
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
            pid: 0,
        };
        let log = self.dir.join(format!("{name}.log"));
        Ok(Slot { home, config, log, peer, ready })
    }
}

/// A wrong clock for one node, made by libfaketime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FakeClock {
    library: PathBuf,
    /// The variable that tells libfaketime the time, and its value.
    setting: (&'static str, OsString),
}

impl FakeClock {
    /// Returns none where libfaketime is not installed.
    pub fn find(spec: String) -> Option<Self> {
        let folders = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(PathBuf::from);
        let nested = std::fs::read_dir(&folders[0]).into_iter().flatten().filter_map(Result::ok);
        let folders = folders.iter().cloned().chain(nested.map(|entry| entry.path()));
        let mut libraries = folders.map(|folder| folder.join("faketime/libfaketimeMT.so.1"));
        let library = libraries.find(|library| library.is_file())?;
        Some(Self { library, setting: ("FAKETIME", spec.into()) })
    }

    /// A clock that jumps whenever this file gets another content.
    pub fn following(file: &Path) -> Option<Self> {
        Some(Self {
            setting: ("FAKETIME_TIMESTAMP_FILE", file.into()),
            ..Self::find(String::new())?
        })
    }

    fn set(&self, command: &mut Command) {
        // The monotonic clock stays right, as no administrator can set it.
        command.env("LD_PRELOAD", &self.library).env(self.setting.0, &self.setting.1);
        command.env("FAKETIME_CACHE_DURATION", "1");
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_DONT_RESET", "1");
    }
}

fn answer_max(args: &[&str]) -> Duration {
    match LONG_COMMANDS.iter().any(|command| args.starts_with(command)) {
        true => LONG_ANSWER_MAX,
        false => ANSWER_MAX,
    }
}

/// A free address on which the node can listen again after a restart.
fn free_address() -> Result<String, Error> {
    let port = process::reserve_port()
        .ok_or_else(|| Error::command("looking for a free port", "all of them are taken"))?;
    Ok(format!("127.0.0.1:{port}"))
}

pub fn index(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
