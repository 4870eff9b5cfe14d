//! Tracks whether this node can serve requests, and which problems it has. The readiness checks of load balancers,
//! `vaultaire info` and the metrics all read this state.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use bytesize::ByteSize;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use rustix::fs::statvfs;
use tokio::time::timeout;
use vaultaire_cluster::blobs::reserve;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::peer_services::about::SelfDiagnosis;
use vaultaire_cluster::raft::directory::Directory;
use vaultaire_cluster::raft::disk_watchdog::DiskStall;
use vaultaire_cluster::raft::replica::{GroupMetrics, Role};
use vaultaire_cluster::runtime::clock::NodeClock;
use vaultaire_cluster::runtime::clock::difference::Difference;
use vaultaire_data::backends::health as backend_health;
use vaultaire_data::backends::missing::MissingBackends;
use vaultaire_data::backup::keeper::BackupKeeper;
use vaultaire_keys::encryption::health::{Fault, KeyHealth};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{Catalog, Clock, Consistency, NodeId};
use vaultaire_replication::regions::failback::Failback;
use vaultaire_router::health::Readiness;
use vaultaire_router::limits;
use vaultaire_router::source_connections::SourceConnections;
use vaultaire_router::targets::{BackendSelector, Condition};
use vaultaire_runtime::config::certificate::RenewedCertificate;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem, node_subject};
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::registry::Registry;
use vaultaire_storage::space::Space;

use crate::observe::maintenance::MaintenanceCheck;

/// The greatest difference between this node's clock and that of a client that signs requests.
const SIGNED_WITHIN_MS: u64 = limits::CLOCK_SKEW_SECONDS_MAX as u64 * 1000;

/// How often the node makes sure that it reaches the cluster.
pub const CONTACT_PAUSE: Duration = Duration::from_secs(2);

/// A node that finds no leader for this long counts as cut off from the cluster. An election takes less time.
const CONTACT_MAX: Duration = Duration::from_secs(4);

/// The parts of a running node that its readiness depends on.
#[derive(Debug)]
pub struct Watched {
    pub node: NodeId,
    /// A node whose journal waits for its disk answers nothing.
    pub stall: Arc<DiskStall>,
    /// A node whose clock is wrong refuses signed requests.
    pub clock: Arc<NodeClock>,
    pub targets: Arc<BackendSelector>,
    pub registry: Arc<Registry>,
    pub absent: Arc<MissingBackends>,
    pub data_dir: PathBuf,
    /// `None` on a gateway.
    pub journal: Option<PathBuf>,
    pub cipher: Arc<SecretCipher>,
    pub metrics: Arc<Metrics>,
    /// `None` unless an operator has configured certificate files.
    pub certificate: Option<Arc<RenewedCertificate>>,
    pub http_certificate: Option<Arc<RenewedCertificate>>,
}

impl Watched {
    /// The backends that this node has opened itself, without the clouds that fail its probes.
    fn usable_backends(&self) -> Vec<u32> {
        let opened = self.registry.all().into_iter().filter(|one| !one.is_relayed());
        let ids = opened.map(|one| one.id());
        ids.filter(|id| !self.targets.is_silent_cloud(*id)).map(|id| id.0).collect()
    }

    /// Open files stay writable after their directory was deleted or another file system was mounted over it.
    fn missing_data_dir(&self) -> Option<String> {
        let journal = self.journal.as_ref()?;

        matches!(journal.try_exists(), Ok(false)).then(|| {
            format!(
                "{} no longer exists, so this node's metadata would not survive a restart",
                journal.display()
            )
        })
    }

    /// The node reads its key file only when it starts. A missing data directory is a problem of its own.
    fn damaged_secret_file(&self) -> Option<String> {
        (!self.cipher.matches_file() && self.missing_data_dir().is_none()).then(|| {
            format!(
                "{} no longer has the cluster's secret, so this node would not start again",
                self.cipher.path().display()
            )
        })
    }
}

#[cfg(test)]
impl Watched {
    /// The parts of a test node without backends.
    pub fn of_test(clock: Arc<NodeClock>) -> Self {
        use vaultaire_cluster::data_dir::secrets::generate_token;

        let data_dir = std::env::temp_dir();
        Self {
            node: NodeId(1),
            stall: Arc::default(),
            clock,
            targets: Arc::default(),
            registry: Arc::default(),
            absent: Arc::new(MissingBackends::new(&data_dir, NodeId(1))),
            data_dir,
            journal: None,
            cipher: Arc::new(SecretCipher::between_sites(&generate_token())),
            metrics: Arc::default(),
            certificate: None,
            http_certificate: None,
        }
    }
}

/// Whether the node accepts requests and, if not, why.
#[derive(Debug)]
pub struct NodeReadiness {
    pub key_health: Arc<KeyHealth>,
    /// `None` while the node starts.
    serving: RwLock<Option<Result<(), String>>>,
    directory: Arc<Directory>,
    watched: OnceLock<Watched>,
    failback: OnceLock<Arc<Failback>>,
    source_buckets: OnceLock<Arc<SourceConnections>>,
    /// Weak, because the backup keeper holds the reporter that holds this value.
    backups: OnceLock<Weak<BackupKeeper>>,
    maintenance: OnceLock<MaintenanceCheck>,
    is_cut_off: AtomicBool,
    /// The offset of this machine's clock from most voters, if it is large enough to make signed requests fail.
    wrong_clock: RwLock<Option<Difference>>,
}

impl NodeReadiness {
    pub fn new(directory: Arc<Directory>) -> Self {
        let (serving, watched) = (RwLock::default(), OnceLock::new());
        Self {
            key_health: Arc::default(),
            serving,
            directory,
            watched,
            failback: OnceLock::new(),
            source_buckets: OnceLock::new(),
            backups: OnceLock::new(),
            maintenance: OnceLock::new(),
            is_cut_off: AtomicBool::new(false),
            wrong_clock: RwLock::default(),
        }
    }

    pub fn serve(&self) {
        *self.serving.write() = Some(Ok(()));
    }

    /// Makes load balancers choose other nodes.
    pub fn refuse(&self, why: &str) {
        *self.serving.write() = Some(Err(why.to_owned()));
    }

    pub fn watch(&self, watched: Watched) {
        // Each start calls this once.
        let _ = self.watched.set(watched);
    }

    pub fn watch_regions(&self, failback: Arc<Failback>) {
        // Each start calls this once.
        let _ = self.failback.set(failback);
    }

    pub fn watch_sources(&self, source_buckets: Arc<SourceConnections>) {
        // Each start calls this once.
        let _ = self.source_buckets.set(source_buckets);
    }

    pub fn watch_backups(&self, keeper: &Arc<BackupKeeper>) {
        // Each start calls this once.
        let _ = self.backups.set(Arc::downgrade(keeper));
    }

    pub fn watch_voters(&self, check: MaintenanceCheck) {
        // Each start calls this once.
        let _ = self.maintenance.set(check);
    }

    /// Checks whether clients may fail back from other regions.
    pub async fn check_failback(&self) {
        match (self.failback.get(), self.ready()) {
            (Some(failback), Ok(())) => failback.step().await,
            (Some(failback), Err(_)) => failback.leave(),
            (None, _) => {}
        }
    }

    /// Checks that a leader with a quorum is reachable, which every request needs.
    pub async fn keep_contact(&self, catalog: &dyn Catalog) {
        let asked = queries::cluster_status(catalog, Consistency::Linearizable);
        let is_cut_off = !matches!(timeout(CONTACT_MAX, asked).await, Ok(Ok(_)));
        if is_cut_off != self.is_cut_off.swap(is_cut_off, Ordering::Relaxed) {
            match is_cut_off {
                true => tracing::error!("{CUT_OFF}"),
                false => tracing::info!("the cluster is reachable again"),
            }
        }
    }

    /// Checks whether this machine's clock is wrong. The voters' clocks are queried only while this clock is
    /// suspect: it has jumped, or differs from the cluster's time.
    pub async fn check_clock(&self, offset: impl Future<Output = Option<Difference>>) {
        let Some(Watched { clock, .. }) = self.watched.get() else { return };
        let is_refusing = |difference: &Difference| difference.ms() > SIGNED_WITHIN_MS;
        let jump = Difference::between(clock.wall(), clock.own());
        let offset = match clock.own_offset().into_iter().chain([jump]).any(|off| is_refusing(&off))
        {
            true => offset.await,
            false => None,
        };
        *self.wrong_clock.write() = offset.filter(is_refusing);
    }

    /// Whether some backend takes new objects.
    pub fn check_writable(&self) -> Result<(), String> {
        let Some(Watched { targets, registry, .. }) = self.watched.get() else { return Ok(()) };
        match targets.refusal() {
            Some(refusal) => Err(refusal),
            None => targets
                .check_room(registry, CopyPolicy::default())
                .map_err(|short| short.to_string()),
        }
    }

    /// A region without a working disk must leave its clients to the others. Full disks still serve reads.
    fn check_backends(&self) -> Result<(), String> {
        let Some(Watched { targets, registry, .. }) = self.watched.get() else { return Ok(()) };
        if targets.are_all_unreachable(registry) {
            return Err("no backend for new objects works: `vaultaire info` shows why".to_owned());
        }
        Ok(())
    }

    /// When the certificate of the S3 port expires, if an operator named its files.
    pub fn certificate_expires(&self) -> Option<SystemTime> {
        let certificate = self.watched.get()?.certificate.as_ref()?;
        Some(certificate.expires())
    }

    /// The space on the file system of the journal and the metadata.
    pub fn data_space(&self) -> Option<Space> {
        statvfs(&self.watched.get()?.data_dir).map(Space::from).ok()
    }

    /// Whether the cluster's time is held at that of the last change, because this machine's clock is far ahead.
    pub fn holds_time(&self) -> bool {
        self.watched.get().is_some_and(|watched| watched.clock.held().is_some())
    }

    /// The backends that this node has or reaches, by their cluster-wide names.
    pub fn backends(&self) -> Vec<(String, Condition)> {
        let Some(watched) = self.watched.get() else { return Vec::new() };
        let open = watched.registry.all().into_iter();
        let open = open.map(|one| {
            (backend_health::full_name(&*one, watched.node), watched.targets.condition(one.id()))
        });

        let failed = |(name, why)| (name, Condition { problem: Some(why), ..Condition::default() });
        open.chain(watched.absent.all().into_iter().map(failed)).collect()
    }

    /// The problems that this node can see by itself.
    pub fn problems(&self) -> Vec<Problem> {
        let node = self
            .watched
            .get()
            .map_or_else(|| "a starting node".to_owned(), |one| node_subject(one.node));
        let mut problems = Vec::new();
        let mut add = |code, subject: &str, messages: Vec<String>| {
            problems
                .extend(messages.into_iter().map(|message| Problem::new(code, subject, message)));
        };

        match self.ready() {
            Ok(()) => {
                add(Code::WritesRefused, CLUSTER, Vec::from_iter(self.check_writable().err()))
            }
            Err(why) => add(Code::NodeNotReady, &node, vec![why]),
        }
        let Some(watched) = self.watched.get() else { return problems };

        let certificates = watched.certificate.iter().chain(&watched.http_certificate);
        add(
            Code::CertificateExpiring,
            &node,
            certificates.filter_map(|one| one.problem()).collect(),
        );
        add(
            Code::TimeUnconfirmed,
            &node,
            watched.clock.held().iter().map(ToString::to_string).collect(),
        );
        add(Code::DataDirFull, &node, Vec::from_iter(self.full_data_dir()));
        add(Code::DataDirMissing, &node, Vec::from_iter(watched.missing_data_dir()));
        add(Code::SecretFileDamaged, &node, Vec::from_iter(watched.damaged_secret_file()));
        add(Code::KeyUnusable, CLUSTER, self.key_health.messages(Fault::Unusable));
        add(Code::KeyTokenExpiring, CLUSTER, self.key_health.messages(Fault::TokenExpiring));
        add(
            Code::SourceBucketFailed,
            CLUSTER,
            self.source_buckets.get().map(|all| all.problems()).unwrap_or_default(),
        );
        add(
            Code::FailbackBlocked,
            CLUSTER,
            self.failback.get().map(|one| one.problems()).unwrap_or_default(),
        );

        problems.extend(backend_health::of_node(
            watched.node,
            &watched.registry,
            &watched.targets,
            &watched.absent,
        ));
        problems.extend(watched.metrics.problems());
        problems.extend(
            self.backups.get().and_then(Weak::upgrade).iter().flat_map(|one| one.node_problems()),
        );
        problems
    }

    fn full_data_dir(&self) -> Option<String> {
        let space = self.data_space().filter(|space| reserve::is_used_up(*space))?;
        Some(format!(
            "only {} are free for the journal and metadata, and the node stops when the disk \
             is full: free space in the file system of {}",
            ByteSize::b(space.free_bytes),
            self.watched.get()?.data_dir.display()
        ))
    }
}

const CUT_OFF: &str = "this node cannot reach a leader with a quorum, and cannot serve requests: \
    more than half of the voters must be running, and this node must reach their peer ports";

impl Readiness for NodeReadiness {
    fn ready(&self) -> Result<(), String> {
        if let Some(Watched { stall, .. }) = self.watched.get() {
            if stall.is_stalled() {
                return Err("the disk of this node's journal does not respond".to_owned());
            }
            if let Some(difference) = *self.wrong_clock.read() {
                return Err(format!(
                    "this machine's clock is {difference}, so signed requests are refused here: \
                     correct it, and enable NTP"
                ));
            }
        }
        let serving = self.serving.read().clone();
        serving.unwrap_or_else(|| Err(start_progress(&self.directory)))?;
        match self.is_cut_off.load(Ordering::Relaxed) {
            true => Err(CUT_OFF.to_owned()),
            false => Ok(()),
        }
    }

    fn home(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            let Some(failback) = self.failback.get() else { return self.ready() };
            self.ready().and_then(|()| self.check_backends()).inspect_err(|_| failback.leave())?;
            failback.check().await
        })
    }

    fn writable(&self) -> Result<(), String> {
        self.ready()?;

        let groups: Vec<GroupMetrics> =
            self.directory.all().iter().map(|replica| replica.metrics()).collect();
        check_leaders(&groups)?;
        self.check_writable()
    }

    fn may_stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.maintenance.get().ok_or("the node is starting")?.run().await })
    }
}

impl SelfDiagnosis for NodeReadiness {
    fn report(&self) -> wire::DescribeResponse {
        let problems = self.problems();
        let errors = problems
            .iter()
            .filter(|problem| !problem.is_warning() && problem.code != Code::NodeUnreachable);
        let own_backends = self.watched.get().map(Watched::usable_backends).unwrap_or_default();
        let backups = self.backups.get().and_then(Weak::upgrade);

        wire::DescribeResponse {
            problems: errors.map(|problem| problem.message.clone()).collect(),
            health: problems.iter().map(Problem::to_wire).collect(),
            redundancy: self.watched.get().map(|watched| watched.metrics.blob_counts()),
            own_backends,
            backup_schedule: backups.and_then(|backups| backups.schedule()),
            ..wire::DescribeResponse::default()
        }
    }
}

/// Describes the progress of start-up. A node that waits for a leader may be waiting for other nodes.
fn start_progress(directory: &Directory) -> String {
    let groups: Vec<GroupMetrics> =
        directory.all().iter().map(|replica| replica.metrics()).collect();
    check_leaders(&groups).map_or_else(|why| format!("starting: {why}"), |()| "starting".to_owned())
}

pub fn check_leaders(groups: &[GroupMetrics]) -> Result<(), String> {
    for group in groups {
        // A stopped group still reports the leader that it had.
        if group.role == Role::Stopped {
            return Err(format!("group {} has stopped", group.group));
        }
        if group.leader.is_none() {
            return Err(format!(
                "group {} has no leader: more than half of its voters have to run and reach each other",
                group.group
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::GroupId;

    use super::*;

    #[tokio::test]
    async fn a_node_whose_clock_is_wrong_is_not_ready() {
        let clock = NodeClock::system();
        let nodes = [1, 2, 3].map(NodeId);
        clock.set_voters(GroupId(1), nodes.into());
        let ready = NodeReadiness::new(Arc::default());
        ready.watch(Watched::of_test(Arc::clone(&clock)));
        ready.serve();
        const HOUR_MS: u64 = 60 * 60 * 1000;
        // How far the time of the others is ahead, and how far their wall clocks are.
        for (ahead_ms, walls_ms, serves) in
            [(HOUR_MS, HOUR_MS, false), (HOUR_MS, 0, true), (HOUR_MS / 6, HOUR_MS / 6, true)]
        {
            for other in &nodes[1..] {
                clock.record_clock(*other, clock.own().plus_ms(ahead_ms));
            }
            ready.check_clock(async { Some(Difference::Behind { ms: walls_ms }) }).await;
            assert_eq!(ready.ready().is_ok(), serves, "{:?}", ready.ready());
        }
    }

    #[test]
    fn writes_need_every_group_alive_and_led() {
        let group = |role, leader: Option<u64>| GroupMetrics {
            group: GroupId(2),
            role,
            term: 1,
            leader: leader.map(NodeId),
            last_log: 1,
            committed: 1,
            applied: 1,
            snapshot: 0,
            purged: 0,
            commands_total: 0,
            entries_total: 0,
            queued: 0,
        };
        let led = group(Role::Leader, Some(1));
        assert_eq!(check_leaders(&[led.clone(), group(Role::Follower, Some(2))]), Ok(()));
        let problem = |other| check_leaders(&[led.clone(), other]).unwrap_err();
        let leaderless = problem(group(Role::Candidate, None));
        assert!(leaderless.starts_with("group 2 has no leader: more than half"), "{leaderless}");
        assert_eq!(problem(group(Role::Stopped, Some(1))), "group 2 has stopped");
    }
}
