//! A simulated node: the data that outlives its processes, and the current process. A process ends
//! in a single step, whatever it was doing. From then on it is disconnected from the network, its
//! files and rows, and nobody gets its answers. Its tasks may continue for a while without effect.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::catalog::raft::RaftCatalog;
use vaultaire_cluster::exclusion::SUPERSEDED;
use vaultaire_cluster::journal::disk::simulated::{Faults, Image, SimulatedDisk as Files};
use vaultaire_cluster::machine::Machine;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer_services::about::NodeReporter;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::raft::group::{Groups, StartedGroups};
use vaultaire_cluster::raft::snapshot_inbox::SnapshotInbox;
use vaultaire_cluster::raft::startup::{GroupsConfig, Origin};
use vaultaire_cluster::runtime::clock::NodeClock;
use vaultaire_data::recovery::rollback::{self, LogEnds};
use vaultaire_proto::NodeId;
use vaultaire_router::config::Settings;
use vaultaire_router::service::S3Service;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::registry::Registry;

use super::bootstrap::CLUSTER;
use super::dice::Dice;
use super::gateway::Gateway;
use super::machine::{
    End, MonotonicClock, ProcessDisk, SimulatedMachine, WallClock, hanging, latency,
};
use super::request_ids::RepeatableCatalog;
use super::workers::{self, NodeWorkers};
use super::world::World;
use super::{front, rows};

/// Slow enough that a snapshot takes seconds, so that one in a hundred is interrupted.
const SNAPSHOT_BYTES_PER_SECOND: u64 = 2 << 10;

const CHECKED_AGAIN: Duration = Duration::from_secs(1);

/// The persistent data of a node.
#[derive(Clone, Debug, Default)]
pub struct NodeData {
    pub files: Image,
    pub rows: rows::Groups,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessEnd {
    /// The machine keeps running, so everything that was written is there for the next process.
    Kill,
    /// Data that was not synced is lost, kept or torn.
    PowerFailure,
}

pub struct Node {
    pub id: NodeId,
    pub wall: Arc<WallClock>,
    world: Arc<World>,
    dice: Dice,
    files: Files,
    rows: rows::Disk,
    /// Until when the disk hangs, in milliseconds since the start of the simulation.
    hangs: Arc<AtomicU64>,
    /// The generation that the next processes begin as the only member, if any.
    succession: Mutex<Option<u32>>,
    /// Why the process may end by itself although its disk is in order: a part of the reason.
    excuse: Mutex<Option<&'static str>>,
    process: Mutex<Process>,
}

#[derive(Default)]
struct Process {
    /// The number of the current process.
    life: u64,
    /// Whether disk faults were requested, so that the process may end by itself.
    armed: bool,
    /// How the process ends, if a crash was triggered from within its own work.
    crash: Option<ProcessEnd>,
    running: Option<Running>,
}

struct Running {
    over: CancellationToken,
    tasks: Vec<AbortHandle>,
    ready: Option<Arc<RunningNode>>,
}

/// A process whose groups all run.
pub struct RunningNode {
    pub groups: Arc<Groups>,
    pub catalog: Arc<RaftCatalog>,
    pub gateway: Gateway,
    pub s3: S3Service,
    pub workers: NodeWorkers,
    /// Cancelled when the process has ended.
    pub over: CancellationToken,
}

impl Node {
    pub fn new(world: Arc<World>, id: NodeId, has: NodeData) -> Arc<Self> {
        let dice = world.dice.fork(&format!("node {id}"));
        Arc::new(Self {
            id,
            wall: Arc::new(WallClock::new(world.began)),
            files: Files::from_image(dice.draw(), &has.files),
            rows: rows::Disk::new(has.rows, world.witness(id)),
            hangs: Arc::default(),
            succession: Mutex::default(),
            excuse: Mutex::default(),
            dice,
            world,
            process: Mutex::default(),
        })
    }

    /// Puts another machine in the place of this one.
    pub fn replace(&self, has: NodeData) {
        self.end(ProcessEnd::Kill);
        self.files.restart(&has.files);
        self.rows.replace(has.rows);
    }

    pub fn data(&self) -> NodeData {
        NodeData { files: self.files.image(), rows: self.rows.groups() }
    }

    /// The process, if all of its groups run.
    pub fn ready(&self) -> Option<Arc<RunningNode>> {
        self.process.lock().running.as_ref()?.ready.clone()
    }

    pub fn is_running(&self) -> bool {
        self.process.lock().running.is_some()
    }

    pub fn arm(&self, faults: Faults) {
        self.process.lock().armed = true;
        self.files.set_faults(faults);
    }

    /// Ends the faults of the disk. Their effects may still show later.
    pub fn disarm(&self) {
        self.files.set_faults(Faults::default());
    }

    /// Limits the free space of the disk. Returns a function that ends this.
    pub fn fill(self: &Arc<Self>, free_bytes: u64) -> impl FnOnce() + Send + use<> {
        let space_bytes = Some(self.files.used_bytes() + free_bytes);
        let full = Faults { space_bytes, ..Faults::default() };
        self.arm(full);
        let node = Arc::clone(self);
        move || {
            // Another fault or process has started meanwhile, which is left alone.
            if node.files.faults() == full {
                node.disarm();
            }
        }
    }

    /// Lets the next process go on without the other nodes.
    pub fn succeed(&self, generation: u32) {
        *self.succession.lock() = Some(generation);
    }

    /// Lets the process end by itself if its reason contains these words.
    pub fn excuse(&self, words: Option<&'static str>) {
        *self.excuse.lock() = words;
    }

    /// The backends as this node may use them.
    pub fn registry(&self) -> Arc<Registry> {
        if let Some(hardware) = self.world.hardware.get() {
            return hardware.registry(self.id);
        }

        match *self.succession.lock() {
            Some(generation) => self.world.succeed(generation, self.id),
            None => Arc::clone(&self.world.registry),
        }
    }

    pub fn hang(&self, lasts: Duration) {
        let until = self.world.began.elapsed() + lasts;
        self.hangs.store(until.as_millis() as u64, Ordering::SeqCst);
    }

    /// Starts a process, unless one runs.
    pub fn start(self: &Arc<Self>, origin: Origin) {
        let mut process = self.process.lock();
        if process.running.is_some() {
            return;
        }
        process.life += 1;
        let life = process.life;
        self.world.trace.add(format_args!("start {} {life}", self.id));
        let over = CancellationToken::new();
        let started = tokio::spawn(Arc::clone(self).run(life, origin, over.clone()));
        let watched = tokio::spawn(Arc::clone(self).watch(life, over.clone()));
        let tasks = vec![started.abort_handle(), watched.abort_handle()];
        process.running = Some(Running { over, tasks, ready: None });
    }

    async fn run(self: Arc<Self>, life: u64, origin: Origin, over: CancellationToken) {
        let clock =
            NodeClock::new(Arc::clone(&self.wall) as _, Arc::new(MonotonicClock(self.world.began)));
        match self.open(life, origin, &clock, &over).await {
            Ok(StartedGroups { groups, cluster, report }) => {
                let catalog = Arc::new(RaftCatalog::new(cluster, &groups));
                self.world.trace.add(format_args!("ready {} {life}", self.id));
                let registry = self.registry();
                if let Some(why) = self.refusal_of(&registry).await {
                    return self.ends_by_itself(life, &over, &format!("{SUPERSEDED}: {why}"));
                }
                let proposer = Proposer::of_replicas(Arc::clone(&catalog), Arc::clone(&clock) as _);
                self.check_rows(&proposer, &groups, report.log_ends).await;
                let who = (self.id, life);
                let rot = Arc::clone(&self.world.rot);
                let gateway = Gateway::new(who, &catalog, Arc::clone(&clock) as _, registry, rot);
                gateway.epochs.set_own_log(rollback::AppliedEntries::of(&groups));
                let workers = NodeWorkers::new(self.id, proposer);
                let s3 = self.s3_service(&catalog, &workers, &gateway);
                let ready = Arc::new(RunningNode {
                    groups: Arc::new(groups),
                    catalog,
                    gateway,
                    s3,
                    workers,
                    over: over.clone(),
                });
                self.install(life, &ready);
            }
            Err(error) => self.ends_by_itself(life, &over, &error.to_string()),
        }
    }

    fn s3_service(
        &self,
        catalog: &Arc<RaftCatalog>,
        workers: &NodeWorkers,
        gateway: &Gateway,
    ) -> S3Service {
        let request_ids = Arc::clone(&self.world.request_ids);
        let catalog = Arc::new(RepeatableCatalog { catalog: Arc::clone(catalog), request_ids });
        let Gateway { epochs, targets, .. } = gateway;
        let promotions = Some(Arc::clone(&workers.read_accounts) as _);
        let settings = Settings { promotions, ..Settings::new(Arc::clone(targets)) };

        front::service(catalog, workers.proposer.shared_clock(), &self.registry(), epochs, settings)
    }

    /// A node that goes on alone claims its stores when it opens them, and ends if another one was first.
    async fn refusal_of(&self, registry: &Registry) -> Option<StorageError> {
        self.succession.lock().as_ref()?;
        for store in registry.all() {
            if let Err(error @ StorageError::Superseded { .. }) = store.identify().await {
                return Some(error);
            }
        }
        None
    }

    /// Lets deletions wait if the backends know of changes that the log does not have, like every start.
    async fn check_rows(&self, proposer: &Proposer, groups: &Groups, log_ends: LogEnds) {
        let about = NodeReporter {
            directory: Arc::default(),
            data_dir: PathBuf::new(),
            started: std::time::Instant::now(),
            diagnosis: OnceLock::new(),
        };
        let pool = Arc::new(PeerPool::new(CLUSTER, self.id, None));
        let support =
            CommandLevelCheck::new(proposer, &pool, &Arc::new(about), groups.allowed_commands());
        let registry = self.registry();
        let start = rollback::Start { node: self.id, groups, log_ends: &log_ends };
        // A start that fails here is repeated.
        while rollback::check(proposer, &support, &registry, start).await.is_err() {
            sleep(CHECKED_AGAIN).await;
        }
    }

    fn open(
        self: &Arc<Self>,
        life: u64,
        origin: Origin,
        clock: &Arc<NodeClock>,
        over: &CancellationToken,
    ) -> BoxFuture<'static, Result<StartedGroups, vaultaire_cluster::error::Error>> {
        let (node, token) = (Arc::downgrade(self), over.clone());
        let end: End = Arc::new(move |why| {
            if let Some(node) = node.upgrade() {
                node.ends_by_itself(life, &token, why);
            }
        });
        let files = Arc::new(self.files.clone());
        let disk = latency(self.dice.fork("latency"));
        let machine = Arc::new(SimulatedMachine {
            disk: Arc::new(ProcessDisk { disk: files, over: over.clone() }),
            rows: self.rows.open(),
            latency: hanging(disk, self.world.began, Arc::clone(&self.hangs)),
            end,
        });
        let data_dir = PathBuf::from(format!("/node-{}", self.id));
        let landing = SnapshotInbox::clear(&*machine, data_dir.join("snapshots"));
        let directory = Arc::default();
        if let Ok(landing) = landing {
            self.world.network.arrive((self.id, life), Arc::clone(&directory), landing);
        }
        let config = GroupsConfig {
            data_dir,
            node: self.id,
            clock: Arc::clone(clock),
            cluster: CLUSTER,
            origin,
            peers: self.world.network.peers(self.id, life),
            directory,
            machine: machine as Arc<dyn Machine>,
            snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
            succession: *self.succession.lock(),
        };
        Groups::start(config)
    }

    /// Accepts clients and starts the workers, once all groups run.
    fn install(self: &Arc<Self>, life: u64, ready: &Arc<RunningNode>) {
        let mut process = self.process.lock();
        if process.life != life {
            return;
        }
        if let Some(running) = &mut process.running {
            let registry = self.registry();
            let has_disk_lists = self.world.hardware.get().is_some();
            let works =
                tokio::spawn(workers::run(Arc::clone(ready), self.id, registry, has_disk_lists));
            running.tasks.push(works.abort_handle());
            running.ready = Some(Arc::clone(ready));
        }
    }

    /// Handles a process that stops itself after a fatal error. This is called from within the
    /// process, so the cleanup is left to [`Self::watch`].
    fn ends_by_itself(&self, life: u64, over: &CancellationToken, why: &str) {
        if over.is_cancelled() {
            return;
        }
        self.world.trace.add(format_args!("ends {} {life}: {why}", self.id));
        let armed = self.process.try_lock().is_none_or(|process| process.armed);
        let is_excused = self.excuse.lock().is_some_and(|words| why.contains(words));
        if !armed && !is_excused {
            self.world.fail(format!("node {} ended by itself: {why}", self.id));
        }
        self.world.network.leave(self.id, life);
        over.cancel();
    }

    /// Cleans up after a process that ended by itself.
    async fn watch(self: Arc<Self>, life: u64, over: CancellationToken) {
        over.cancelled().await;
        let how = {
            let process = self.process.lock();
            (process.life == life).then(|| process.crash.unwrap_or(ProcessEnd::PowerFailure))
        };
        if let Some(how) = how {
            self.end(how);
        }
    }

    /// Crashes the process in the middle of its own work. The cleanup is left to [`Self::watch`].
    pub fn crash(&self, how: ProcessEnd) {
        let Some(mut process) = self.process.try_lock() else { return };
        let life = process.life;
        if let Some(running) = &process.running {
            running.over.cancel();
            self.world.network.leave(self.id, life);
            self.world.trace.add(format_args!("crash {} {life}", self.id));
            process.crash = Some(how);
        }
    }

    pub fn end(&self, how: ProcessEnd) {
        let (running, life) = {
            let mut process = self.process.lock();
            let Some(running) = process.running.take() else { return };
            // The faults end with the process.
            process.armed = false;
            process.crash = None;
            (running, process.life)
        };
        self.world.trace.add(format_args!("end {} {life} {how:?}", self.id));
        self.world.network.leave(self.id, life);
        running.over.cancel();
        match how {
            ProcessEnd::Kill => {
                self.files.kill();
                self.rows.kill();
            }
            ProcessEnd::PowerFailure => {
                let left = self.files.image_after_power_failure();
                self.files.restart(&left);
                self.rows.lose_power(&self.dice);
            }
        }
        running.tasks.iter().for_each(AbortHandle::abort);
    }

    /// Stops the process cleanly, like an operator does.
    pub async fn stop(&self) {
        if let Some(ready) = self.ready()
            && let Err(error) = ready.groups.shutdown().await
        {
            self.world.fail(format!("node {} does not stop: {error}", self.id));
        }
        self.end(ProcessEnd::Kill);
    }
}

pub type Nodes = BTreeMap<NodeId, Arc<Node>>;
