//! `run`: a cluster of real processes under load and faults. Afterwards the cluster is healed,
//! every key is read once more, and the history is judged.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_s3::error::DisplayErrorContext;
use aws_sdk_s3::types::{
    DefaultRetention, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockRetentionMode,
    ObjectLockRule,
};
use clap::ValueEnum;
use rand::RngExt;

use crate::check;
use crate::checker::judge::{Judgement, Verdict};
use crate::checker::linearizable::CONFIGURATIONS_MAX;
use crate::checker::{Violation, ViolationKind};
use crate::client;
use crate::cluster::Cluster;
use crate::cluster::site::{FakeClock, Layout};
use crate::error::Error;
use crate::faults::Nemesis;
use crate::faults::disasters::{self, hanging};
use crate::faults::execution::{self, Aftermath};
use crate::faults::injector::RunContext;
use crate::faults::migration::{self, SourceBucket};
use crate::history::{CoverageGoal, Line, Recorder};
use crate::html;
use crate::operation::Call;
use crate::plant::{self, Damage};
use crate::process::{Program, Ready};
use crate::regions;
use crate::regions::changes;
use crate::regions::changes::scenarios::Scenario;
use crate::revocation::Users;
use crate::s3::S3;
use crate::sandbox;
use crate::server_logs;
use crate::simulate::{coverage_goal, selected_workloads};
use crate::verified::{self, SelfCheck};
use crate::workload::run::{self, Acknowledged, ClientContext};
use crate::workload::script::{PLAIN_BUCKET, Script, VERSIONED_BUCKET, Workload};
use crate::{keys, sessions};

/// How long clients go on after the last fault until every operation was acknowledged often enough.
const OVERTIME_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// With fewer nodes, the loss of one leaves no majority.
const SPARE_NODES_MIN: u32 = 3;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// How long clients work and faults happen.
    #[arg(long, default_value = "60s", value_parser = humantime::parse_duration)]
    time: Duration,
    /// The seed of everything random [default: random, and printed].
    #[arg(long)]
    seed: Option<u64>,
    /// How many voters the cluster has.
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// How many gateways there are besides. They serve clients and store nothing.
    #[arg(long, default_value_t = 1)]
    gateways: u32,
    /// The round trip between any two nodes, for the whole run, as between regions. Faults come on top.
    #[arg(long, default_value = "0ms", value_parser = humantime::parse_duration)]
    #[arg(conflicts_with = "clusters")]
    round_trip: Duration,
    /// How many clients work at the same time; three of them share keys.
    #[arg(long, default_value_t = 24)]
    clients: u32,
    /// The workloads to run [default: all but `durable`].
    #[arg(long = "workload")]
    workloads: Vec<Workload>,
    /// The faults to inject [default: all but those of objects, and disasters].
    #[arg(long = "nemesis")]
    nemeses: Vec<Nemesis>,
    /// Inject the faults of objects and the disasters too. Each takes half a minute or so.
    #[arg(long, conflicts_with_all = ["nemeses", "peace"])]
    all: bool,
    /// Let the clients work in an adopted bucket, and add the fault `migration` to the usual ones.
    #[arg(long, conflicts_with_all = ["nemeses", "peace", "all", "clusters"])]
    adopted: bool,
    /// How often each disaster comes.
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// How often nodes must be started again. If need be, faults go on for that after `--time`.
    #[arg(long, default_value_t = 0)]
    restarts: u64,
    /// Inject no faults: a healthy cluster must be correct as well.
    #[arg(long, conflicts_with = "nemeses")]
    peace: bool,
    /// Run so many regions instead: clusters of one node, which replicate a bucket to each other.
    #[arg(long, value_parser = clap::value_parser!(u8).range(2..=3))]
    #[arg(conflicts_with_all = ["nodes", "gateways", "workloads", "all", "rounds", "restarts"])]
    clusters: Option<u8>,
    /// How many operations the regions must acknowledge. If need be, they go on after `--time`.
    #[arg(long, default_value_t = 0, requires = "clusters")]
    operations: u32,
    /// Let the regions' clients also undelete, erase and lock versions, under disaster recovery
    /// scenarios instead of the usual faults.
    #[arg(long, requires = "clusters", conflicts_with_all = ["nemeses", "peace"])]
    changes: bool,
    /// Join the clusters of `--changes` as sites, which must end with the same versions.
    #[arg(long, requires = "changes")]
    sites: bool,
    /// The scenarios of `--changes` [default: all].
    #[arg(long = "scenario", requires = "changes")]
    scenarios: Vec<Scenario>,
    /// How many nodes the first region has with `--changes`. The others have one.
    #[arg(long, default_value_t = 1, requires = "changes")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=5))]
    first_region_nodes: u32,
    /// The server to test. `tests/run --exec vaultaire-jepsen` builds one and names it.
    #[arg(long, env = "VAULTAIRE_BINARY")]
    binary: Option<PathBuf>,
    /// A mistake to plant in the server (`VAULTAIRE_PLANT`), which must be built with planted
    /// mistakes; or damage to the data of the only node. The run succeeds if it finds it.
    #[arg(long)]
    pub planted: Option<String>,
    /// Where the history, the report, logs and data go [default: a new temporary directory].
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Args {
    /// The settings of a run with several regions, if it is one.
    pub fn regions(&self, binary: &Path) -> Result<Option<regions::Settings>, Error> {
        let Some(regions) = self.clusters else { return Ok(None) };
        Ok(Some(regions::Settings {
            seed: self.seed.unwrap_or_else(|| rand::rng().random()),
            regions,
            clients: self.clients,
            time: self.time,
            operations: self.operations,
            nemeses: (self.peace || !self.nemeses.is_empty()).then(|| self.nemeses.clone()),
            program: Program { binary: binary.to_owned(), planted: self.planted.clone() },
            dir: run_directory(self.dir.as_deref())?,
        }))
    }

    /// The additional settings of `--changes`, if it was given.
    pub fn changes(&self) -> Option<changes::Plan> {
        self.changes.then(|| changes::Plan {
            scenarios: self.scenarios.clone(),
            first_region_nodes: self.first_region_nodes,
            are_sites: self.sites,
        })
    }

    /// The damage to plant, if `--planted` names one.
    fn damage(&self) -> Option<Damage> {
        Damage::from_str(self.planted.as_deref()?, false).ok()
    }

    /// The mistake to plant in the server.
    fn mistake(&self) -> Option<&String> {
        self.planted.as_ref().filter(|_| self.damage().is_none())
    }
}

/// Returns the path of the server. Where the machine allows namespaces, this re-executes the program
/// inside new ones.
pub fn enter_sandbox(args: &Args) -> Result<PathBuf, Error> {
    let advice = "name it with --binary, or use `tests/run --exec vaultaire-jepsen`";
    let binary = args.binary.clone().ok_or_else(|| Error::command("finding the server", advice))?;
    let binary = std::path::absolute(&binary).map_err(Error::file("find", &binary))?;
    // Regions need none: their links are proxies on the loopback interface.
    if !sandbox::is_inside() && args.clusters.is_none() {
        let why = sandbox::enter(&binary);
        eprintln!("no links and no disks are hurt, for want of namespaces: {why}");
    }
    Ok(binary)
}

pub async fn run(args: &Args, binary: PathBuf) -> Result<Judgement, Error> {
    if args.damage().is_some() && (args.nodes, args.gateways) != (1, 0) {
        let why = "other nodes repair it, so it needs `--nodes 1 --gateways 0`";
        return Err(Error::command("planting damage", why));
    }
    sandbox::exit_on_signals(|| drop(hanging::thaw()));
    let seed = args.seed.unwrap_or_else(|| rand::rng().random());
    let dir = run_directory(args.dir.as_deref())?;
    eprintln!("seed {seed}, history in {}", dir.display());
    let program = Program { binary: binary.clone(), planted: args.mistake().cloned() };
    let nemeses = nemeses(args);
    let layout = Layout {
        storage_nodes: args.nodes,
        gateways: args.gateways,
        is_scrubbed: true,
        retains_removed_data: false,
        has_small_disk: sandbox::is_inside() && nemeses.contains(&Nemesis::DiskFull),
        has_tiers: nemeses.iter().any(|nemesis| nemesis.needs_tiers()),
        round_trip: args.round_trip,
        is_source: false,
    };
    let mut cluster = Cluster::start(program, &dir, layout).await?;
    let ready = cluster.site.endpoints();
    let connections = client::connections();
    create_versioned_bucket(&ready[0], &connections).await?;
    cluster.site.compress(&[PLAIN_BUCKET, VERSIONED_BUCKET]).await?;
    cluster.site.pack(PLAIN_BUCKET).await?;
    eprintln!("{} nodes serve, and {} gateway(s)", args.nodes, args.gateways);
    let (mut store, mut source_bucket) = (S3::new(seed, &ready, &connections), None);
    if nemeses.contains(&Nemesis::Migration) {
        source_bucket = Some(SourceBucket::adopt(&binary, Arc::clone(&cluster.site)).await?);
        store = store.for_adopted_bucket();
    }
    let workloads = match source_bucket.is_some() && args.workloads.is_empty() {
        true => &migration::WORKLOADS,
        false => selected_workloads(&args.workloads),
    };
    let recorder = Recorder::create(&dir)?;
    let names = nemeses.iter().map(|nemesis| nemesis.name().to_owned()).collect();
    let coverage_goal = CoverageGoal {
        restarts_min: args.restarts,
        is_sole: cluster.site.is_sole(),
        ..coverage_goal(seed, workloads, args.clients, names)
    };
    recorder.write(&Line::Wanted(coverage_goal.clone()))?;
    let shared = Arc::new(ClientContext {
        store,
        recorder,
        seed,
        clients: args.clients,
        stop: AtomicBool::new(false),
        calls_max: u64::MAX,
        acknowledged: Acknowledged::default(),
    });
    let work = {
        let (shared, workloads) = (shared.clone(), workloads.to_vec());
        tokio::spawn(async move { run::run_clients(&shared, &workloads).await })
    };
    // A sole node is about what lasts.
    let security = match cluster.site.is_sole() {
        true => None,
        false => {
            let users = Users::create(&cluster.site, &ready, &connections).await?;
            let (shared, site) = (shared.clone(), Arc::clone(&cluster.site));
            // Exporting keys encrypts all later objects, and ranges of plain ones are verified differently.
            let stays_plain = nemeses == [Nemesis::CorruptRange];
            Some(tokio::spawn(async move {
                let stop = &shared.stop;
                let rotation = async {
                    if stays_plain { 0 } else { keys::rotate(&site, &users.owners, stop).await }
                };
                tokio::join!(users.work(stop), sessions::work(&site, stop), rotation)
            }))
        }
    };
    let possible = supported(&nemeses, args.gateways);
    let Aftermath { mut violations, damaged } = if nemeses.is_empty() {
        tokio::time::sleep(args.time).await;
        Aftermath::default()
    } else {
        let recorder = &shared.recorder;
        let stop = &shared.stop;
        let ctx = RunContext { recorder, time: args.time, restarts_min: args.restarts, stop };
        execution::run(&mut cluster, source_bucket.as_ref(), seed, &possible, ctx).await
    };
    if let Some(damage) = args.damage() {
        plant::damage(&mut cluster, damage).await?;
    }
    wait_for_coverage(&shared, &coverage_goal).await;
    shared.stop.store(true, Ordering::Relaxed);
    let scripts = work.await??;
    if let Some(security) = security {
        let (access, sessions, named_keys) = security.await?;
        let (found, judged) = access.check();
        eprintln!("{judged} reads of a second user were judged by the permissions they had");
        eprintln!("so were {} of sessions; versions had {named_keys} named keys", sessions.judged);
        violations.extend(found.into_iter().chain(sessions.violations));
    }
    violations.extend(damaged.wait_until_whole(&cluster.site).await?);
    let struck = disasters::run(&mut cluster, &possible, args.rounds, &shared).await?;
    if !struck.is_empty() {
        // Nodes may be down for good, so that nothing more can be asked.
        violations.extend(struck);
        shared.recorder.flush()?;
        return finish(args, &mut cluster, &dir, violations, None).await;
    }
    eprintln!("faults are over; reading everything once more");
    let unanswered = run::read_all_again(&shared, &scripts, None, 0).await?;
    violations.extend(unreadable(&unanswered, "after all faults"));
    let verified = verify(&mut cluster, &shared.store).await?;
    violations.extend(verified.violations());
    // After a violation this would take minutes, and tell nothing new.
    if violations.is_empty() && args.nodes >= SPARE_NODES_MIN {
        violations.extend(read_without_each_disk(&mut cluster, &shared, &scripts).await?);
    }
    shared.recorder.flush()?;
    finish(args, &mut cluster, &dir, violations, Some(verified)).await
}

/// Reads everything while one node after the other is down, with its disk. What is whole has another
/// copy of everything.
async fn read_without_each_disk(
    cluster: &mut Cluster,
    shared: &Arc<ClientContext<S3>>,
    scripts: &[Script],
) -> Result<Vec<Violation>, Error> {
    let mut violations = Vec::new();
    for (round, node) in (1..).zip(0..cluster.site.storage_nodes) {
        eprintln!("reading everything without the disk of node {node}");
        if let Err(why) = cluster.stop(node).await {
            violations.push(Violation::new(
                ViolationKind::Server,
                "",
                format!("node {node}: {why}"),
            ));
        }
        let unanswered = run::read_all_again(shared, scripts, Some(node), round).await?;
        violations.extend(unreadable(&unanswered, &format!("without the disk of node {node}")));
        cluster.start_node(node, None).await?;
    }
    Ok(violations)
}

/// A violation for each read that was never answered.
fn unreadable(unanswered: &[Call], when: &str) -> Vec<Violation> {
    let violation = |call: &Call| {
        let detail = format!("{:?} was never answered {when}", call.request.kind());
        Violation::new(ViolationKind::Unreadable, &call.key, detail)
    };
    unanswered.iter().map(violation).collect()
}

/// Returns the directory of a run, and creates it if it does not exist.
fn run_directory(asked: Option<&Path>) -> Result<PathBuf, Error> {
    match asked {
        Some(dir) => {
            std::fs::create_dir_all(dir).map_err(Error::file("create", dir))?;
            std::path::absolute(dir).map_err(Error::file("find", dir))
        }
        None => {
            let parent = std::env::temp_dir();
            let made = tempfile::Builder::new().prefix("vaultaire-jepsen-").tempdir();
            Ok(made.map_err(Error::file("create a directory in", &parent))?.keep())
        }
    }
}

/// Keeps the clients working until every operation was acknowledged often enough, or for
/// [`OVERTIME_MAX`]. Rarely tested operations prove nothing.
async fn wait_for_coverage(shared: &ClientContext<S3>, coverage_goal: &CoverageGoal) {
    let began = Instant::now();
    while !shared.acknowledged.have(&coverage_goal.operations, coverage_goal.acknowledged_min)
        && !shared.stop.load(Ordering::Relaxed)
        && began.elapsed() < OVERTIME_MAX
    {
        tokio::time::sleep(POLL).await;
    }
}

/// The faults that this machine can inject. The verdict reports the others as lacking.
fn supported(nemeses: &[Nemesis], gateways: u32) -> Vec<Nemesis> {
    let has_clock = FakeClock::find(String::new()).is_some();
    let is_supported = |nemesis: &Nemesis| {
        let lacks = match nemesis {
            _ if nemesis.needs_sandbox() && !sandbox::is_inside() => Some("namespaces"),
            Nemesis::ClockSkew | Nemesis::YearsAhead | Nemesis::ClockJump if !has_clock => {
                Some("libfaketime")
            }
            Nemesis::HangingDisk if !hanging::is_possible() => Some("loop devices"),
            Nemesis::KillGateway if gateways == 0 => Some("--gateways"),
            _ => None,
        };
        if let Some(lacks) = lacks {
            eprintln!("{} is not tried, for want of {lacks}", nemesis.name());
        }
        lacks.is_none()
    };
    nemeses.iter().copied().filter(is_supported).collect()
}

fn nemeses(args: &Args) -> Vec<Nemesis> {
    match (args.peace, args.nemeses.as_slice()) {
        (true, _) => Vec::new(),
        (false, []) => {
            let fits = |nemesis: &Nemesis| {
                let is_asked = match *nemesis == Nemesis::Migration {
                    true => args.adopted,
                    false => args.all || !nemesis.is_slow(),
                };
                is_asked && nemesis.fits(args.nodes, args.gateways)
            };
            Nemesis::value_variants().iter().copied().filter(fits).collect()
        }
        (false, asked) => asked.to_vec(),
    }
}

/// Stops all nodes cleanly, and judges the history.
async fn finish(
    args: &Args,
    cluster: &mut Cluster,
    dir: &Path,
    mut violations: Vec<Violation>,
    verified: Option<SelfCheck>,
) -> Result<Judgement, Error> {
    if let Err(why) = cluster.stop_gateways().await {
        violations.push(Violation::new(ViolationKind::Server, "", format!("a gateway: {why}")));
    }
    for node in 0..cluster.site.storage_nodes {
        if let Err(why) = cluster.stop(node).await {
            let detail = format!("node {node}: {why}");
            violations.push(Violation::new(ViolationKind::Server, "", detail));
        }
    }

    // A planted mistake must be found by the checker, not by a line in a log.
    if args.planted.is_none() {
        for failure in server_logs::failures(dir)? {
            violations.push(Violation::new(ViolationKind::Server, "", failure));
        }
    }

    let mut judgement = check::judge(dir, CONFIGURATIONS_MAX)?;
    judgement.verified = verified;
    if !violations.is_empty() {
        judgement.violations.extend(violations);
        judgement.verdict = Verdict::Fail;
    }
    if judgement.verdict == Verdict::Fail {
        cluster.site.save_small_disk()?;
    }
    html::write(dir, &judgement, &dir.join("report.html"))?;
    Ok(judgement)
}

async fn verify(cluster: &mut Cluster, store: &S3) -> Result<SelfCheck, Error> {
    if !cluster.site.is_sole() {
        return verified::verify(&cluster.site).await;
    }
    let files = store.tidy_up().await?;
    // A process only sweeps what earlier ones wrote.
    cluster.stop(0).await.map_err(|why| Error::command("stopping the node", why))?;
    cluster.start_node(0, None).await?;
    verified::verify_sole(&cluster.site, files).await
}

/// Creates the versioned bucket, in which nobody may delete a version for a day. The plain one is
/// created when the cluster starts.
async fn create_versioned_bucket(
    ready: &Ready,
    connections: &aws_smithy_runtime_api::client::http::SharedHttpClient,
) -> Result<(), Error> {
    let s3 = client::connect(ready, client::ATTEMPTS, connections.clone());
    let fail = |why: String| Error::command("making a bucket with locked versions", why);
    // A new cluster takes a moment to know that all of its nodes have locks.
    let began = Instant::now();
    loop {
        let create = s3.create_bucket().bucket(VERSIONED_BUCKET);
        match create.object_lock_enabled_for_bucket(true).send().await {
            Ok(_) => break,
            Err(error) if began.elapsed() > OVERTIME_MAX => {
                return Err(fail(DisplayErrorContext(error).to_string()));
            }
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
    let mode = ObjectLockRetentionMode::Governance;
    let retention = DefaultRetention::builder().mode(mode).days(1).build();
    let rule = ObjectLockRule::builder().default_retention(retention).build();
    let lock = ObjectLockConfiguration::builder()
        .object_lock_enabled(ObjectLockEnabled::Enabled)
        .rule(rule)
        .build();
    let request = s3.put_object_lock_configuration().bucket(VERSIONED_BUCKET);
    let set = request.object_lock_configuration(lock).send().await;
    set.map(drop).map_err(|error| fail(DisplayErrorContext(error).to_string()))
}
