//! The workers of a node: membership, leadership, epochs, garbage, sweeps, repair and moves. Their
//! intervals are so short that everything happens within a run.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::replica::Role;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::data::DataContext;
use vaultaire_data::data::brake::Brake;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::garbage::collector::{self, Collector};
use vaultaire_data::garbage::sweep::{self, Sweeper};
use vaultaire_data::lifecycle::worker::{self, LifecycleWorker};
use vaultaire_data::members::leaders::{self, LeaderBalancer};
use vaultaire_data::members::{fences, membership};
use vaultaire_data::packs::compaction::Compactor;
use vaultaire_data::recovery::marks::{self, MarkFolder, Marker};
use vaultaire_data::repair::{self, Repairer};
use vaultaire_data::tiers::mover::{self, Mover};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{Answer, Consistency, GroupId, NodeId, Query};
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_runtime::config::settings::{GcSettings, RepairSettings, TieringSettings};
use vaultaire_runtime::metrics::Metrics;
use vaultaire_runtime::workers::Leads;
use vaultaire_storage::registry::Registry;

use super::bootstrap::{CLUSTER, COLD, SHARDS, TIERS};
use super::node::RunningNode;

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
        brake_percent: 100,
        ..GcSettings::default()
    }
}

/// Takes a step again and again, with a pause after each.
macro_rules! repeated {
    ($step:expr, $pause:expr) => {
        async {
            loop {
                $step.await;
                sleep($pause).await;
            }
        }
    };
}

/// Runs all workers until this is dropped.
pub async fn run(ready: Arc<RunningNode>, id: NodeId, proposer: Proposer, registry: Arc<Registry>) {
    let pool = PeerPool::new(CLUSTER, id, None);
    let context = context(&ready, proposer.clone(), registry);
    let heard = repeated!(hear(&context, id), HEARD_AFTER);
    let mut repairer =
        Repairer::new(Arc::new(Throttle::new(RepairSettings::default().bytes_per_second)));
    let repairs = repeated!(repairer.step(&context), repair::PAUSE);
    let limits =
        MoveLimits { pack_quiet: Duration::ZERO, ..MoveLimits::new(&TieringSettings::default()) };
    let mut mover = Mover::new(Arc::new(limits));
    let moves = repeated!(mover.step(&context), mover::PAUSE);
    let members = repeated!(membership::step(&ready.groups, &proposer, &pool), membership::PAUSE);
    let mut leaders = LeaderBalancer::default();
    let leads = repeated!(leaders.step(&ready.groups, &proposer), leaders::PAUSE);
    let epochs = async {
        loop {
            sleep(ROTATED_AFTER).await;
            ready.gateway.rotate().await;
        }
    };
    let mut rules = LifecycleWorker::new(RATE);
    let expiries = repeated!(rules.step(&context), worker::PAUSE);
    let mut collector = Collector::new(RATE);
    let garbage = repeated!(collector.step(&context), collector::PAUSE);
    let mut sweeper = Sweeper::new(RATE);
    let sweeps = repeated!(sweeper.step(&context), sweep::pause(&context.garbage));
    let metadata = context.worker();
    let removed = repeated!(fences::step(&metadata), fences::PAUSE);
    let mut marker = Marker::new(MarkFolder::new(context.proposer.catalog().cluster(), id));
    let marks = repeated!(marker.step(&ready.groups, &context), marks::PAUSE);
    let compactions = repeated!(compact(&context), repair::PAUSE);
    let rest = async { tokio::join!(expiries, marks, compactions) };
    tokio::join!(members, leads, epochs, garbage, sweeps, heard, repairs, moves, removed, rest);
}

fn context(ready: &Arc<RunningNode>, proposer: Proposer, registry: Arc<Registry>) -> DataContext {
    let weak = Arc::downgrade(ready);
    let leads: Leads = Arc::new(move |group| {
        let Some(ready) = weak.upgrade() else { return false };
        let metrics = ready.groups.metrics();
        metrics.iter().any(|metrics| metrics.group == group && metrics.role == Role::Leader)
    });
    let metrics = Metrics::register(&mut prometheus_client::registry::Registry::default());
    let garbage = settings();
    let brake = Arc::new(Brake::new(&garbage, SHARDS));
    DataContext {
        proposer,
        registry,
        leads,
        garbage,
        brake,
        targets: Arc::clone(&ready.gateway.targets),
        epochs: Arc::clone(&ready.gateway.epochs),
        metrics: Arc::new(metrics),
        notes: None,
    }
}

/// The census of repair does this too, but rests for most of a run.
async fn compact(context: &DataContext) {
    let (catalog, unlimited) = (context.proposer.catalog(), Throttle::new(RATE.into()));
    for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
        let (rows, mut compactor) = (
            queries::blobs(catalog, Consistency::Stale, shard, None, usize::MAX).await,
            Compactor::default(),
        );
        for page in [rows.unwrap_or_default(), Vec::new()] {
            compactor.visit(context, &unlimited, &page).await;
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
