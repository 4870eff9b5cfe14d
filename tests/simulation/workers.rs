//! Runs the product's list of storage workers on a simulated node, with delays so short that everything
//! happens within a run.

use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::sleep;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::replica::Role;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::accesses::digests::Digests;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::backends::missing::MissingBackends;
use vaultaire_data::backends::outages::Outages;
use vaultaire_data::backends::sync::BackendSync;
use vaultaire_data::backends::trials::Trials;
use vaultaire_data::backends::write_to::WriteTo;
use vaultaire_data::data::DataContext;
use vaultaire_data::data::deletion_guard::DeletionGuard;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::packs::compaction::Compactor;
use vaultaire_data::repair::{self, Repairer};
use vaultaire_planning::capacity::ReadHistory;
use vaultaire_planning::promotion::ReadAccounts;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{Answer, Consistency, GroupId, NodeId, Query};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_runtime::config::settings::{GcSettings, RepairSettings, TieringSettings};
use vaultaire_runtime::log_clock::LogClock;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_runtime::workers::{Leads, Workers};
use vaultaire_server::start::workers::storage::{self, StorageParts};
use vaultaire_storage::registry::Registry;

use super::bootstrap::{CLUSTER, COLD, SHARDS, TIERS};
use super::front::Open;
use super::node::RunningNode;

pub const REBUILD_AFTER: Duration = Duration::from_secs(40);
const SCRUB_EVERY: Duration = Duration::from_secs(10);

const ROTATED_AFTER: Duration = Duration::from_secs(2);

/// How often a node updates its list of backends for new objects.
const HEARD_AFTER: Duration = Duration::from_millis(500);

/// Deletions are not limited.
const RATE: u32 = 1_000_000;

/// Late writes to backends (see `world`) arrive before the last sweep.
pub fn settings() -> GcSettings {
    GcSettings {
        upload_grace_ms: 2000,
        drain_ms: super::bootstrap::DRAIN_MS,
        resweep_ms: vec![4000],
        // Any share of a backend's bytes may go, since a run deletes most of what it writes.
        guard_percent: 100,
        deletes_per_second: RATE,
        ..GcSettings::default()
    }
}

/// The state of a process that its workers share with its S3 front end and with the checks.
pub struct NodeWorkers {
    pub proposer: Proposer,
    pub metrics: Arc<Metrics>,
    pub read_accounts: Arc<ReadAccounts>,
    pub absent: Arc<MissingBackends>,
    tasks: Arc<Workers>,
    /// The ranking for watermarks writes real files.
    folder: TempDir,
}

impl NodeWorkers {
    pub fn new(id: NodeId, proposer: Proposer) -> Self {
        let tasks = Arc::<Workers>::default();
        let accounts =
            ReadAccounts::new(proposer.shared_clock(), LogClock::TRUE, Arc::clone(&tasks));
        let folder = TempDir::new().expect("the temporary directory is writable");

        Self {
            proposer,
            metrics: Arc::new(Metrics::register(
                &mut prometheus_client::registry::Registry::default(),
            )),
            read_accounts: Arc::new(accounts),
            absent: Arc::new(MissingBackends::new(folder.path(), id)),
            tasks,
            folder,
        }
    }

    fn backend_sync(&self, context: &DataContext, pool: &Arc<PeerPool>) -> Arc<BackendSync> {
        Arc::new(BackendSync {
            pool: Arc::clone(pool),
            registry: Arc::clone(&context.registry),
            targets: Arc::clone(&context.targets),
            absent: Arc::clone(&self.absent),
            write_to: WriteTo { configured: vec![TIERS[0].to_owned()], own: None },
            trials: Trials::default(),
            outages: Outages::new(REBUILD_AFTER),
        })
    }

    fn read_history(&self, context: &DataContext) -> ReadHistory {
        let objects = InternalBucket {
            proposer: self.proposer.clone(),
            registry: Arc::clone(&context.registry),
            targets: Arc::clone(&context.targets),
            epochs: Arc::clone(&context.epochs),
            keys: Arc::new(KeyRing::new(self.proposer.shared_catalog(), Arc::new(Open))),
        };
        let digests = Digests {
            folder: self.folder.path().to_owned(),
            cipher: Arc::new(SecretCipher::between_sites(&Secret::new("simulated"))),
        };

        ReadHistory { objects, digests, clock: LogClock::TRUE, lock: Arc::default() }
    }
}

/// Runs all workers until this is dropped. Without disk lists, only the shards know the backends.
pub async fn run(
    ready: Arc<RunningNode>,
    id: NodeId,
    registry: Arc<Registry>,
    has_disk_lists: bool,
) {
    let workers = &ready.workers;
    let pool = Arc::new(PeerPool::new(CLUSTER, id, None));
    let context = context(&ready, registry);
    let repair_limit = Arc::new(Throttle::new(RepairSettings::default().bytes_per_second));
    let move_limits =
        MoveLimits { pack_quiet: Duration::ZERO, ..MoveLimits::new(&TieringSettings::default()) };

    let parts = StorageParts {
        data: context.clone(),
        groups: Arc::clone(&ready.groups),
        backends: has_disk_lists.then(|| workers.backend_sync(&context, &pool)),
        pool,
        migrator: None,
        regions: None,
        read_accounts: Arc::clone(&workers.read_accounts),
        repair_limit: Arc::clone(&repair_limit),
        move_limits: Arc::new(move_limits),
        scrub_every: SCRUB_EVERY,
        data_dir: None,
    };
    let _stop = workers.tasks.stop_on_drop();
    storage::spawn_all(
        &workers.tasks,
        parts,
        Repairer::new(repair_limit),
        workers.read_history(&context),
    );

    if has_disk_lists {
        return std::future::pending().await;
    }

    let epochs = async {
        loop {
            sleep(ROTATED_AFTER).await;
            ready.gateway.rotate().await;
        }
    };
    let heard = repeated!(hear(&context, id), HEARD_AFTER);
    let compactions = repeated!(compact(&context), repair::PAUSE);
    tokio::join!(epochs, heard, compactions);
}

fn context(ready: &Arc<RunningNode>, registry: Arc<Registry>) -> DataContext {
    let weak = Arc::downgrade(ready);
    let leads: Leads = Arc::new(move |group| {
        let Some(ready) = weak.upgrade() else { return false };
        let metrics = ready.groups.metrics();
        metrics.iter().any(|metrics| metrics.group == group && metrics.role == Role::Leader)
    });
    let garbage = settings();
    let deletion_guard = Arc::new(DeletionGuard::new(&garbage, SHARDS));
    DataContext {
        proposer: ready.workers.proposer.clone(),
        registry,
        leads,
        garbage,
        deletion_guard,
        targets: Arc::clone(&ready.gateway.targets),
        epochs: Arc::clone(&ready.gateway.epochs),
        metrics: Arc::clone(&ready.workers.metrics),
        notes: None,
    }
}

/// The scan of repair does this too, but rests for most of a run.
async fn compact(context: &DataContext) {
    let (catalog, unlimited) = (context.proposer.catalog(), Throttle::new(RATE.into()));
    for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
        let (rows, mut compactor) = (
            queries::blobs(catalog, Consistency::Stale, shard, None, usize::MAX).await,
            Compactor::default(),
        );
        for page in [rows.unwrap_or_default(), Vec::new()] {
            compactor.visit(context, &unlimited, &page, &Default::default()).await;
        }
    }
}

/// Updates the backends for new objects. As in a real node, the rows may be stale.
async fn hear(context: &DataContext, id: NodeId) {
    let query = Query::ShardBackends { shard: GroupId(1) };
    let answer = context.proposer.catalog().query(query, Consistency::Stale).await;
    let Ok(Answer::ShardBackends(rows)) = answer else { return };
    let candidates = rows.into_iter().map(|(backend, row)| {
        let is_cold = COLD.contains(&backend);
        let node = match is_cold {
            true => NodeId(u64::from(backend.0 - COLD[0].0) + 1),
            false => NodeId(u64::from(backend.0)),
        };
        Candidate {
            backend,
            pool: usize::from(is_cold),
            takes: match row.state {
                BackendState::Active if is_cold => Accepts::Copies,
                BackendState::Active => Accepts::NewObjects,
                BackendState::Draining | BackendState::Lost | BackendState::Removed => {
                    Accepts::Nothing
                }
            },
            home: Some(NodeLocation { node, zone: 0, region: 0 }),
            local: node == id,
            disk: Disk::default(),
        }
    });
    context.targets.replace(candidates.collect());
    context.targets.name_pools(TIERS.map(str::to_owned).to_vec());
}
