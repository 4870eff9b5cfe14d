//! `vaultaire dev --nodes N`: several nodes on this machine. Each is a process with a configuration
//! file of its own, so that one can be killed and started again. The cluster is formed like any
//! other: the first node founds it, and the others join. A start that is cut short at any step is
//! continued by the next one, which deletes nothing.

use std::collections::BTreeMap;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::identity::{self, DataDir};
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::REGION;
use vaultaire_server::start::notify;

use super::Args;
use super::calendar::Calendar;
use super::demo::{self, Demo};
use super::node_files::{Member, SECRET_FILE, check_ports, configure};
use crate::client::{Client, Target};
use crate::output::{Output, table};
use crate::process::membership;
use crate::process::run::Signals;

/// More nodes than this on one machine are a mistake.
const NODES_MAX: u16 = 9;

/// How long a node may take to be ready, and a join to be done.
const READY_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// How many bytes are read to find the last line of a log.
const LOG_END_BYTES: u64 = 4096;

/// How long a stop waits for the nodes.
const STOP_MAX: Duration = Duration::from_secs(45);

/// How long a start waits for the nodes of an earlier one, which outlive a killed `dev` for a moment.
const LEFTOVERS_MAX: Duration = Duration::from_secs(15);

/// Exists from the first start of a cluster until all its nodes were ready once.
const FORMING_FILE: &str = "forming";

pub struct RunningNode {
    pub member: Member,
    child: Child,
    ready: Value,
}

/// What `--json` prints when all nodes are ready.
#[derive(Serialize)]
struct Ready<'ready> {
    s3_url: String,
    access_key: &'ready str,
    secret_key: &'ready str,
    bucket: &'ready str,
    region: &'ready str,
    data_dir: &'ready Path,
    nodes: Vec<NodeReady>,
}

#[derive(Serialize)]
struct NodeReady {
    node: u16,
    role: &'static str,
    s3_url: String,
    admin_url: String,
    http_url: String,
    data_dir: PathBuf,
    config: PathBuf,
    log: PathBuf,
    pid: u64,
}

/// Whether a directory was started with `--nodes`.
pub fn is_in(path: &Path) -> bool {
    path.join("node-1.toml").exists()
}

/// Runs until a signal. The caller has locked the directory.
pub async fn run(
    path: &Path,
    args: &Args,
    credentials: &Credentials,
    signals: &mut Signals,
    output: Output,
) -> Result<(), Error> {
    let began = Instant::now();
    if args.tls {
        return Err(Error::Usage(
            "--tls is for a single node; for a cluster, set [s3.tls] in each node's configuration file".to_owned(),
        ));
    }
    let mut members = members(path, args)?;
    let restarts = restarts()?;
    let stopped = || Error::Problem("stopped by a signal before the nodes were ready".to_owned());
    tokio::select! {
        prepared = prepare(path, args, credentials, &members) => prepared?,
        () = signals.wait() => return Err(stopped()),
    }
    let calendar = args.demo.then(|| Calendar::create(path, true)).transpose()?;
    for member in &mut members {
        member.demo_calendar = calendar.as_ref().map(|calendar| calendar.file().to_owned());
    }
    let nodes = tokio::select! {
        nodes = start_all(members) => nodes?,
        () = signals.wait() => return Err(stopped()),
    };
    let forming = path.join(FORMING_FILE);
    if forming.exists() {
        std::fs::remove_file(&forming).map_err(|source| Error::file("remove", &forming, source))?;
    }
    print(path, args, credentials, &nodes, began.elapsed(), output)?;
    notify::ready();
    let demo = calendar.zip(nodes.first()).map(|(calendar, first)| {
        let demo = Demo {
            calendar,
            s3_urls: nodes.iter().map(|node| node.text("s3_url").to_owned()).collect(),
            region: REGION.to_owned(),
            bucket: args.bucket.clone(),
            credentials: credentials.clone(),
            data_dir: first.member.data_dir.clone(),
            http_url: first.text("http_url").to_owned(),
            archives: args.archives,
        };
        tokio::spawn(demo.run())
    });
    watch(nodes, signals, restarts).await;
    if let Some(demo) = demo {
        demo.abort();
    }
    Ok(())
}

/// Writes the files that the nodes lack, once nothing is known to be in their way.
pub async fn prepare(
    path: &Path,
    args: &Args,
    credentials: &Credentials,
    members: &[Member],
) -> Result<(), Error> {
    let (forming, is_new) = (path.join(FORMING_FILE), !members.iter().any(Member::is_formed));
    if args.demo && !is_new && !forming.exists() {
        return Err(demo::existing_node_error(path));
    }
    // A node that keeps running was started by hand, and starting it again reports that.
    let deadline = Instant::now() + LEFTOVERS_MAX;
    while members.iter().any(|own| identity::is_held(&own.data_dir)) && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
    for member in members {
        check_ports(member, args).await?;
    }
    if is_new && args.regions.is_none() {
        files::write(&forming, b"", Readers::Everyone)?;
    }
    let secret = path.join(SECRET_FILE);
    files::write(&secret, credentials.secret_key.expose().as_bytes(), Readers::Owner)?;
    members.iter().try_for_each(|member| configure(path, member, members, args, credentials))
}

/// Listens for SIGUSR1, which restarts the nodes that have exited. Without a handler, it would end this process.
pub fn restarts() -> Result<Signal, Error> {
    signal(SignalKind::user_defined1()).map_err(|error| Error::engine("signals", error))
}

/// Logs when a node ends, starts it again when asked to, and stops all nodes at a signal.
pub async fn watch(mut started: Vec<RunningNode>, signals: &mut Signals, mut restarts: Signal) {
    let (mut pids, mut ends, mut ended) = (BTreeMap::new(), JoinSet::new(), Vec::new());
    loop {
        for node in started.drain(..) {
            pids.insert(node.member.number, node.pid());
            let RunningNode { member, mut child, .. } = node;
            ends.spawn(async move { (member, child.wait().await) });
        }
        tokio::select! {
            () = signals.wait() => break,
            // A request that comes before the end of a killed node is noticed waits for that.
            _ = restarts.recv(), if !ended.is_empty() => tokio::select! {
                () = signals.wait() => break,
                again = start_again(&mut ended) => started = again,
            },
            end = ends.join_next() => match end {
                None => return tracing::warn!("all nodes have exited"),
                Some(Ok((member, Ok(status)))) => {
                    tracing::warn!(
                        node = member.name(), %status,
                        "a node has exited; restart it with `kill -USR1 {}`, or separately with `vaultaire {}`",
                        std::process::id(), member.command().join(" ")
                    );
                    pids.remove(&member.number);
                    ended.push(member);
                }
                Some(Ok((member, Err(error)))) => {
                    tracing::error!(node = member.name(), %error, "failed to wait for a node's process");
                }
                Some(Err(error)) => tracing::error!(%error, "a node is no longer monitored"),
            },
        }
    }
    tracing::info!("stopping the nodes");
    pids.into_values().for_each(terminate);
    let all = async { while ends.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_MAX, all).await.is_err() {
        // Dropping the child processes kills them.
        tracing::warn!("some nodes did not stop in time and are killed");
    }
}

/// Starts nodes together, since each may need the others for a quorum. Those that fail stay in the list.
async fn start_again(ended: &mut Vec<Member>) -> Vec<RunningNode> {
    let mut started = Vec::new();
    for outcome in futures::future::join_all(ended.iter().cloned().map(Member::start)).await {
        match outcome {
            Ok(node) => {
                tracing::info!(node = node.member.name(), pid = node.pid(), "a node was restarted");
                ended.retain(|member| member.number != node.member.number);
                started.push(node);
            }
            Err(error) => tracing::error!(%error, "a node failed to restart"),
        }
    }
    started
}

/// Fails only for a process that has ended, which `watch` has logged.
fn terminate(pid: u64) {
    let pid = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw);
    if let Some(pid) = pid {
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
    }
}

fn members(path: &Path, args: &Args) -> Result<Vec<Member>, Error> {
    let (voters, with_rows) = (args.nodes, args.nodes.saturating_add(args.learners));
    let all = with_rows.saturating_add(args.gateways);
    if voters == 0 || all > NODES_MAX {
        return Err(Error::Usage(format!(
            "--nodes, --learners and --gateways must total 1 to {NODES_MAX} nodes, including at least one voter"
        )));
    }
    let member = |number: u16| Member {
        number,
        region: None,
        role: match number {
            _ if number <= voters => NodeRole::Voter,
            _ if number <= with_rows => NodeRole::Learner,
            _ => NodeRole::Gateway,
        },
        data_dir: path.join(format!("node-{number}")),
        config: path.join(format!("node-{number}.toml")),
        log: path.join(format!("node-{number}.log")),
        demo_calendar: None,
    };
    Ok((1..=all).map(member).collect())
}

/// Starts the existing members together, since each may need the others for a quorum. New nodes
/// then join one by one.
async fn start_all(members: Vec<Member>) -> Result<Vec<RunningNode>, Error> {
    let (old, new): (Vec<_>, Vec<_>) = members.into_iter().partition(Member::is_formed);
    let started = old.into_iter().map(Member::start);
    let mut nodes = futures::future::try_join_all(started).await?;
    for member in new {
        match nodes.first() {
            None => member.allow_founding()?,
            Some(first) => member.join(first).await?,
        }
        nodes.push(member.start().await?);
    }
    if let Some(first) = nodes.first() {
        wait_until_settled(first).await?;
    }
    nodes.sort_by_key(|node| node.member.number);
    Ok(nodes)
}

pub async fn client(node: &RunningNode) -> Result<Client, Error> {
    Target::local(&node.member.data_dir).connect().await
}

/// Removes a member of this name that has never run. It was admitted, but the start was interrupted before its keys
/// were saved, so the cluster would wait for it for ever.
async fn forget_unstarted(client: &Client, node_name: &str) -> Result<(), Error> {
    let request = admin::ListMembersRequest {};
    let members = client.call(request).await?.members;
    let is_left_over = |member: &admin::Member| {
        member.node_name == node_name
            && member.incarnation == 0
            && member.phase() != admin::MemberPhase::Removed
    };
    if let Some(admin::Member { name, .. }) = members.into_iter().find(is_left_over) {
        let request = admin::RemoveMemberRequest { name, ..admin::RemoveMemberRequest::default() };
        client.call(request).await?;
    }
    Ok(())
}

/// Waits until no change of the members is in progress.
async fn wait_until_settled(node: &RunningNode) -> Result<(), Error> {
    let client = client(node).await?;
    let deadline = Instant::now() + READY_MAX;
    loop {
        let request = admin::ListMembersRequest {};
        let members = client.call(request).await?.members;
        let done = |member: &admin::Member| {
            matches!(member.phase(), admin::MemberPhase::Member | admin::MemberPhase::Removed)
        };
        if members.iter().all(done) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Error::Problem(
                "a node did not become a member in time; `vaultaire cluster members` shows which"
                    .to_owned(),
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

impl Member {
    pub fn is_formed(&self) -> bool {
        self.data_dir.join("identity.json").exists()
    }

    /// The arguments that start this node.
    fn command(&self) -> Vec<String> {
        let config = self.config.display().to_string();
        let demo =
            self.demo_calendar.iter().map(|file| format!("--demo-calendar={}", file.display()));
        ["server".to_owned(), "--config".to_owned(), config].into_iter().chain(demo).collect()
    }

    fn allow_founding(&self) -> Result<(), Error> {
        let data_dir = membership::read_settings(&self.config)?.data_dir;
        let is_allowed = DataDir::lock(&data_dir)?.may_found();
        if is_allowed { Ok(()) } else { membership::allow_founding(&self.config).map(|_| ()) }
    }

    async fn join(&self, first: &RunningNode) -> Result<(), Error> {
        let settings = membership::read_settings(&self.config)?;
        let client = client(first).await?;
        forget_unstarted(&client, &settings.node_name).await?;
        wait_until_settled(first).await?;
        let request = admin::CreateJoinTokenRequest::default();
        let token = client.call(request).await?.token;
        let request = admin::ListMembersRequest {};
        let members = client.call(request).await?.members;
        let address = members.first().map(|member| member.address.clone()).unwrap_or_default();
        membership::join_cluster(settings, &address, &token, self.role).await.map(|_| ())
    }

    pub async fn start(self) -> Result<RunningNode, Error> {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(|source| Error::file("open", &self.log, source))?;
        let program = std::env::current_exe()
            .map_err(|source| Error::file("find", Path::new("this program"), source))?;
        let spawned = Command::new(program)
            .arg("--json")
            .args(self.command())
            .args(["--ends-with-parent", &format!("--parent={}", std::process::id())])
            // These variables were meant for `dev`, and would override the file of every node alike.
            .env_remove("VAULTAIRE_DATA_DIR")
            .env_remove("VAULTAIRE_S3_ADDR")
            .env_remove("VAULTAIRE_ADMIN_ADDR")
            .env_remove("VAULTAIRE_HTTP_ADDR")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .kill_on_drop(true)
            .spawn();
        let mut child = spawned.map_err(|source| Error::file("start", &self.config, source))?;
        let failed = || {
            Error::Problem(format!(
                "node {} did not become ready; its log, {}, ends with: {}",
                self.region.map_or_else(|| self.number.to_string(), str::to_owned),
                self.log.display(),
                last_line(&self.log)
            ))
        };
        let stdout = child.stdout.take().ok_or_else(failed)?;
        let mut lines = BufReader::new(stdout).lines();
        let line = tokio::time::timeout(READY_MAX, lines.next_line()).await;
        let line = line.ok().and_then(Result::ok).flatten().ok_or_else(failed)?;
        let ready = serde_json::from_str(&line).map_err(|_| failed())?;
        Ok(RunningNode { member: self, child, ready })
    }
}

/// The last line of a log, which may be long.
fn last_line(log: &Path) -> String {
    let read = || {
        let mut file = std::fs::File::open(log)?;
        let end = file.metadata()?.len();
        file.seek(SeekFrom::Start(end.saturating_sub(LOG_END_BYTES)))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(bytes)
    };
    let bytes = read().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.lines().last().unwrap_or("nothing").to_owned()
}

impl RunningNode {
    pub fn text(&self, name: &str) -> &str {
        self.ready.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    pub fn pid(&self) -> u64 {
        self.ready.get("pid").and_then(Value::as_u64).unwrap_or_default()
    }
}

fn print(
    path: &Path,
    args: &Args,
    credentials: &Credentials,
    nodes: &[RunningNode],
    took: Duration,
    output: Output,
) -> Result<(), Error> {
    let to_ready = |node: &'_ RunningNode| NodeReady {
        node: node.member.number,
        role: match node.member.role {
            NodeRole::Voter => "voter",
            NodeRole::Learner => "learner",
            NodeRole::Gateway => "gateway",
        },
        s3_url: node.text("s3_url").to_owned(),
        admin_url: node.text("admin_url").to_owned(),
        http_url: node.text("http_url").to_owned(),
        data_dir: node.member.data_dir.clone(),
        config: node.member.config.clone(),
        log: node.member.log.clone(),
        pid: node.pid(),
    };
    let ready = Ready {
        s3_url: nodes.first().map(|node| node.text("s3_url").to_owned()).unwrap_or_default(),
        access_key: &credentials.access_key,
        secret_key: credentials.secret_key.expose(),
        bucket: &args.bucket,
        region: REGION,
        data_dir: path,
        nodes: nodes.iter().map(to_ready).collect(),
    };
    output.print(&ready, || text(&ready, took))
}

fn text(ready: &Ready<'_>, took: Duration) -> String {
    let Ready { s3_url, access_key, secret_key, bucket, region, .. } = ready;
    let rows = ready.nodes.iter().map(|node| {
        vec![
            node.node.to_string(),
            node.role.to_owned(),
            node.s3_url.clone(),
            node.http_url.clone(),
            node.pid.to_string(),
            node.log.display().to_string(),
        ]
    });
    let nodes = table(&["NODE", "ROLE", "S3", "CONSOLE", "PID", "LOG"], rows);
    let first = ready.nodes.first().map(|node| node.data_dir.display().to_string());
    format!(
        "Vaultaire is ready after {took:.2} s: {count} nodes, one cluster

{nodes}

Paste this into a shell to use it; any node serves everything:

  export AWS_ACCESS_KEY_ID={access_key}
  export AWS_SECRET_ACCESS_KEY={secret_key}
  export AWS_REGION={region}
  export AWS_ENDPOINT_URL_S3={s3_url}
  echo hello | aws s3 cp - s3://{bucket}/hello.txt
  vaultaire cluster members --data-dir {first}
  vaultaire console --data-dir {first}

To test failover, kill a node (kill -9 PID) and use another. Ctrl-C stops all nodes. Stored data is kept.
",
        took = took.as_secs_f64(),
        count = ready.nodes.len(),
        first = first.unwrap_or_default(),
    )
}
