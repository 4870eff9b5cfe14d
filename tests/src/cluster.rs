//! A cluster of `vaultaire server` processes, formed with an operator's commands: the first node
//! founds it, and the others join, each with a token. Nodes can be killed, stopped, started and
//! added. The processes are controlled only through command line, configuration files and signals.

use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::{self, Endpoint};
use crate::process::Process;
use crate::server::{binary, clean_command};

const ACCESS_KEY: &str = "VTCLUSTERTEST";
const SECRET_KEY: &str = "a-secret-for-tests-of-clusters";

/// The environment variable that makes a process behave like the previous release.
pub const OLDER_RELEASE: (&str, &str) = ("VAULTAIRE_OLD_RELEASE", "1");

/// The bucket that the first node creates.
pub const BUCKET: &str = "data";

/// Below the ports that `vaultaire dev` (20000 and up) and Linux (32768 and up) choose by themselves.
const TEST_PORTS: std::ops::Range<u16> = 12_000..19_000;

/// The addresses in the recorded clusters of former releases, which `clients/cluster.py` assigned:
/// each node has its own loopback address. Only one such cluster can run at a time, so a listener
/// on the last address serves as a lock.
const KEPT_HOSTS: &str = "127.87.3";
const KEPT_PEER_PORT: u16 = 19_303;
const KEPT_HTTP_PORT: u16 = 19_304;
const KEPT_LOCK: &str = "127.87.3.254:19302";

/// How long to wait for that lock.
const KEPT_LOCK_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a change of membership may take.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Nodes by number, from 1.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    /// The zones of the first nodes.
    zones: Vec<&'static str>,
    /// Additional lines for the [peer] section of every node.
    peer_settings: &'static str,
    /// Whether nodes start as the previous release.
    older: bool,
    /// Held while the nodes use the addresses of a recorded cluster.
    _kept_lock: Option<TcpListener>,
    folder: TempDir,
}

#[derive(Debug)]
pub struct Node {
    pub config: PathBuf,
    pub data_dir: PathBuf,
    /// `host:port` of the peer port.
    pub peer: String,
    /// `host:port` of the port for health and metrics.
    pub http: String,
    log: PathBuf,
    process: Option<Process>,
    /// Whether the test has ever killed or stopped this node.
    was_down: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Voter,
    Learner,
    Gateway,
}

impl Cluster {
    /// Starts a cluster of this many voters. All of them are members when this returns.
    pub fn start(voters: usize) -> Self {
        Self::found(voters, Vec::new(), "", false)
    }

    /// Like [`Self::start`], with nodes of the previous release. `upgrade` brings them to this one.
    pub fn start_older_release(voters: usize) -> Self {
        Self::found(voters, Vec::new(), "", true)
    }

    /// Like [`Self::start`], with additional lines in the [peer] section of every node.
    pub fn with_peer_settings(voters: usize, lines: &'static str) -> Self {
        Self::found(voters, Vec::new(), lines, false)
    }

    /// Starts a voter in each of these zones.
    pub fn in_zones(zones: Vec<&'static str>) -> Self {
        Self::found(zones.len(), zones, "", false)
    }

    fn found(voters: usize, zones: Vec<&'static str>, settings: &'static str, older: bool) -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory can be made");
        std::fs::write(folder.path().join("secret"), SECRET_KEY).expect("a file can be written");
        let (nodes, peer_settings) = (Vec::new(), settings);
        let mut cluster = Self { nodes, zones, peer_settings, older, _kept_lock: None, folder };
        let first = cluster.configure(Role::Voter);
        let config = cluster.nodes[first - 1].config.clone();
        let founded = output(&["cluster", "init", "--config", text(&config)]);
        assert!(founded.status.success(), "{}", String::from_utf8_lossy(&founded.stderr));
        cluster.start_node(first);
        while cluster.nodes.len() < voters {
            cluster.add(Role::Voter);
        }
        cluster.wait_until_settled();
        cluster.older = false;
        cluster
    }

    /// Stops a node and starts this release on its data directory.
    pub fn upgrade(&mut self, number: usize) {
        self.stop(number);
        self.start_node(number);
    }

    /// Starts all nodes of a recorded cluster on its unpacked folder, and waits until they serve.
    pub fn reopen(folder: TempDir) -> Self {
        let lock = Some(lock_kept_addresses());
        let kept = |number: &usize| folder.path().join(format!("node-{number}.toml")).exists();
        let address = |number: usize, port: u16| format!("{KEPT_HOSTS}.{number}:{port}");
        let nodes = (1..).take_while(kept).map(|number| {
            let (peer, http) = (address(number, KEPT_PEER_PORT), address(number, KEPT_HTTP_PORT));
            Node::new(folder.path(), number, peer, http)
        });
        let (nodes, zones) = (nodes.collect(), Vec::new());
        let (peer_settings, older) = ("", false);
        let mut cluster = Self { nodes, zones, peer_settings, older, _kept_lock: lock, folder };
        cluster.start_nodes(|_| true);
        cluster
    }

    /// Adds a node that joins through node 1, starts it, and returns its number.
    pub fn add(&mut self, role: Role) -> usize {
        let number = self.configure(role);
        self.wait_until_settled();
        let token = self.token();
        let joined = match self.older {
            true => self.try_join_with_fault(number, &token, OLDER_RELEASE),
            false => self.try_join(number, &token, role),
        };
        assert!(joined.status.success(), "{}", String::from_utf8_lossy(&joined.stderr));
        self.start_node(number);
        number
    }

    /// Writes the files of another node without starting it, and returns its number. Gateways get
    /// no disk.
    pub fn configure(&mut self, role: Role) -> usize {
        let number = self.nodes.len() + 1;
        let node = Node::new(self.folder.path(), number, free_address(), free_address());
        let Node { config, peer, http, .. } = &node;
        let zone = self.zones.get(number - 1).copied().unwrap_or_default();
        let more = self.peer_settings;
        let toml = format!(
            "data_dir = \"node-{number}\"\nnode_name = \"node-{number}\"\nzone = \"{zone}\"\n\
             [s3]\naddr = \"127.0.0.1:0\"\n[admin]\naddr = \"127.0.0.1:0\"\n[http]\naddr = \"{http}\"\n\
             [peer]\naddr = \"{peer}\"\n{more}[gc]\ndrain = \"1s\"\n\
             [first]\naccess_key = \"{ACCESS_KEY}\"\nsecret_key_file = \"secret\"\nbucket = \"{BUCKET}\"\n"
        );
        let disk = format!("[backends.hot]\nkind = \"disk\"\npath = \"disk-{number}\"\n");
        let disk = if role == Role::Gateway { "" } else { &disk };
        std::fs::write(config, format!("{toml}{disk}")).expect("a file can be written");
        self.nodes.push(node);
        number
    }

    /// Changes the configuration file of a node.
    pub fn edit(&self, number: usize, change: impl FnOnce(String) -> String) {
        let config = &self.node(number).config;
        let text = std::fs::read_to_string(config).expect("a configuration");
        std::fs::write(config, change(text)).expect("a file can be written");
    }

    /// Stops a node, changes its configuration file, and starts it again.
    pub fn reconfigure(&mut self, number: usize, change: impl FnOnce(String) -> String) {
        self.stop(number);
        self.edit(number, change);
        self.start_node(number);
    }

    /// Stops all nodes and starts them under new addresses, which they know as seeds only.
    pub fn move_all(&mut self) {
        let addresses: Vec<String> = self.nodes.iter().map(|_| free_address()).collect();
        for (number, address) in (1..).zip(&addresses) {
            self.stop(number);
            let former = std::mem::replace(&mut self.nodes[number - 1].peer, address.clone());
            let moved = format!("{address}\"\nseeds = {addresses:?}");
            self.edit(number, |text| text.replace(&format!("{former}\""), &moved));
        }
        self.start_nodes(|_| true);
    }

    /// Starts these nodes at once, since none serves without a majority.
    pub fn start_nodes(&mut self, is_meant: impl Fn(usize) -> bool) {
        std::thread::scope(|scope| {
            for (_, node) in (1..).zip(&mut self.nodes).filter(|(number, _)| is_meant(*number)) {
                scope.spawn(move || node.start(vaultaire(&[])));
            }
        });
    }

    /// Creates a join token on node 1.
    pub fn token(&self) -> String {
        self.run_cli(1, &["cluster", "token"])["token"].as_str().expect("a token").to_owned()
    }

    /// Runs `cluster join` for a configured node, through node 1.
    pub fn try_join(&self, number: usize, token: &str, role: Role) -> Output {
        let args = self.join_args(number, token);
        let mut args: Vec<&str> = args.iter().map(String::as_str).collect();
        match role {
            Role::Voter => {}
            Role::Learner => args.push("--learner"),
            Role::Gateway => args.push("--gateway"),
        }
        output(&args)
    }

    /// Like [`Self::try_join`], with a fault that is planted through an environment variable.
    pub fn try_join_with_fault(&self, number: usize, token: &str, fault: (&str, &str)) -> Output {
        let joined = with_fault(fault).args(self.join_args(number, token)).output();
        joined.expect("the binary that was built can be started")
    }

    /// The arguments of `cluster join` through node 1.
    fn join_args(&self, number: usize, token: &str) -> Vec<String> {
        let token_file = self.folder.path().join("token");
        std::fs::write(&token_file, token).expect("a file can be written");
        let (node, first) = (self.node(number), self.node(1));
        let args = ["cluster", "join", "--config", text(&node.config), "--member", &first.peer];
        let args = args.into_iter().chain(["--token-file", text(&token_file)]);
        args.map(str::to_owned).collect()
    }

    pub fn start_node(&mut self, number: usize) {
        match self.older {
            true => self.start_with_fault(number, OLDER_RELEASE),
            false => self.nodes[number - 1].start(vaultaire(&[])),
        }
    }

    /// Runs the previous release on a node's directory, which it must refuse. Returns its output.
    pub fn run_older_release(&self, number: usize) -> Output {
        let mut command = with_fault(OLDER_RELEASE);
        command.args(["server", "--config"]).arg(&self.node(number).config);
        command.output().expect("the binary that was built can be started")
    }

    /// Starts a node with a fault that is planted through an environment variable.
    pub fn start_with_fault(&mut self, number: usize, fault: (&str, &str)) {
        self.nodes[number - 1].start(with_fault(fault));
    }

    /// Starts a node whose disk of objects is a small, empty file system, which ends with the node. It
    /// needs a mount namespace.
    pub fn start_on_small_disk(&mut self, number: usize, size: &str) {
        let node = &mut self.nodes[number - 1];
        let disk = node.config.with_file_name(format!("disk-{number}"));
        std::fs::create_dir(&disk).expect("the node has no disk yet");
        let script = "mount -t tmpfs -o size=$1 tmpfs $2 && shift 2 && exec \"$@\"";
        let mut command = clean_command(Path::new("unshare"));
        command.args(["-rm", "sh", "-c", script, "sh", size]).arg(disk).arg(binary());
        node.start(command);
    }

    /// The command that starts a node, for callers that do not wait until it serves.
    pub fn command(&self, number: usize) -> Command {
        let mut command = vaultaire(&["--json", "server", "--config"]);
        command.arg(&self.node(number).config);
        command
    }

    pub fn kill(&mut self, number: usize) {
        self.running(number).kill();
        self.nodes[number - 1].process = None;
        self.nodes[number - 1].was_down = true;
    }

    /// Sends a signal, such as one that stops a node for a while.
    pub fn signal(&self, number: usize, signal: Signal) {
        let process = self.nodes[number - 1].process.as_ref().expect("a running node");
        let pid = i32::try_from(process.pid()).ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("a child of ours can be signalled");
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self, number: usize) {
        let status = self.running(number).stop();
        assert!(status.success(), "node {number} ended with {status}");
        self.nodes[number - 1].process = None;
        self.nodes[number - 1].was_down = true;
    }

    /// Accepts failures whose log line contains this text, until the process ends.
    pub fn expect_failure(&mut self, number: usize, text: &str) {
        self.running(number).expect_failure(text);
    }

    pub fn log(&self, number: usize) -> String {
        std::fs::read_to_string(&self.node(number).log).expect("a log")
    }

    fn running(&mut self, number: usize) -> &mut Process {
        self.nodes[number - 1].process.as_mut().expect("the node runs")
    }

    pub fn node(&self, number: usize) -> &Node {
        &self.nodes[number - 1]
    }

    pub fn endpoint(&self, number: usize) -> Endpoint {
        let process = self.node(number).process.as_ref().expect("the node runs");
        Endpoint::without_tls(process.ready("s3_url"), ACCESS_KEY, SECRET_KEY)
    }

    /// The client retries only after the test has caused a failover, during which a 503 is correct.
    pub fn client(&self, number: usize) -> aws_sdk_s3::Client {
        let client = client::connect(&self.endpoint(number));
        let had_failover = self.nodes.len() > 1 && self.nodes.iter().any(|node| node.was_down);

        if had_failover { client::with_retries(&client) } else { client }
    }

    /// Runs a `vaultaire` command against a node and returns its JSON output.
    pub fn run_cli(&self, number: usize, args: &[&str]) -> Value {
        let asked = self.try_run_cli(number, args);
        assert!(asked.status.success(), "{args:?}: {}", String::from_utf8_lossy(&asked.stderr));
        serde_json::from_slice(&asked.stdout).expect("JSON")
    }

    /// Like [`Self::run_cli`], but returns the output of a failed command too.
    pub fn try_run_cli(&self, number: usize, args: &[&str]) -> Output {
        let mut args = args.to_vec();
        args.extend(["--json", "--data-dir", text(&self.node(number).data_dir)]);
        output(&args)
    }

    /// The members as a node lists them, ordered by id.
    pub fn members(&self, number: usize) -> Vec<Value> {
        let answer = self.run_cli(number, &["cluster", "members"]);
        answer["members"].as_array().expect("a list").clone()
    }

    /// Waits until node 1 lists no change of membership in progress.
    pub fn wait_until_settled(&self) {
        let done = |member: &Value| member["state"] == "member" || member["state"] == "removed";
        self.wait_until("the membership is settled", |cluster| cluster.members(1).iter().all(done));
    }

    pub fn wait_until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while !holds(self) {
            assert!(Instant::now() < deadline, "{what}: not in time\n{}", self.logs());
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Runs one step of a worker on every running node, since any of them may lead a shard.
    pub fn run_worker(&self, name: &str) {
        for (number, _) in (1..).zip(&self.nodes).filter(|(_, node)| node.process.is_some()) {
            self.run_cli(number, &["workers", "run", name, "--wait", "--timeout", "60s"]);
        }
    }

    /// Like [`Self::wait_until`], without waiting for the pauses of the worker that does the work.
    pub fn run_worker_until(&self, name: &str, what: &str, holds: impl Fn(&Self) -> bool) {
        self.wait_until(what, |cluster| {
            cluster.run_worker(name);
            holds(cluster)
        });
    }

    /// The last lines of all logs.
    pub fn logs(&self) -> String {
        let logs = self.nodes.iter().filter_map(|node| node.process.as_ref());
        logs.map(Process::log_tail).collect::<Vec<_>>().join("\n----\n")
    }
}

impl Node {
    fn new(folder: &Path, number: usize, peer: String, http: String) -> Self {
        let at = |name: &str| folder.join(format!("node-{number}{name}"));
        let (config, data_dir, log) = (at(".toml"), at(""), at(".log"));
        Self { config, data_dir, peer, http, log, process: None, was_down: false }
    }

    fn start(&mut self, mut command: Command) {
        assert!(self.process.is_none(), "{} runs already", self.config.display());
        command.args(["--json", "server", "--config"]).arg(&self.config);
        self.process = Some(Process::start(command, &self.log));
    }
}

fn vaultaire(args: &[&str]) -> Command {
    let mut command = clean_command(binary());
    command.args(args);
    command
}

fn with_fault((name, value): (&str, &str)) -> Command {
    let mut command = clean_command(binary());
    command.env(name, value);
    command
}

fn output(args: &[&str]) -> Output {
    vaultaire(args).output().expect("the binary that was found can be started")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("temporary directories have plain names")
}

/// Waits until no other recorded cluster runs.
fn lock_kept_addresses() -> TcpListener {
    let deadline = Instant::now() + KEPT_LOCK_TIMEOUT;
    loop {
        match TcpListener::bind(KEPT_LOCK) {
            Ok(lock) => return lock,
            Err(error) => assert!(Instant::now() < deadline, "{KEPT_LOCK}: {error}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A port that stays reserved until this process exits, also while its node is down.
///
/// The reservation is an abstract socket named after the port. The Python fixtures and the fault
/// harness use the same names, so concurrent tests never share a port.
pub fn free_address() -> String {
    for port in TEST_PORTS {
        let name = SocketAddr::from_abstract_name(format!("vaultaire-test-port-{port}"));
        let Ok(reservation) = UnixDatagram::bind_addr(&name.expect("the name is short")) else {
            continue;
        };

        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            std::mem::forget(reservation);
            return format!("127.0.0.1:{port}");
        }
    }
    panic!("no port in {TEST_PORTS:?} is free");
}
