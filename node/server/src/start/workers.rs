//! Lists and spawns the background workers of a node. Those that handle blobs are in `storage`. The console starts its
//! own, and the writer of the access log is started elsewhere, because shutdown needs it too.
//!
//! The names of workers are released. `custody` runs migrations, `homecoming` checks for failback, `generations` detects
//! a recovery of the cluster without this node, and `settle` completes changes that have not reached every shard.

/// Spawns a worker for each line: its name, its pause, what it keeps between steps, and its step.
macro_rules! spawn {
    ($workers:ident, $parts:ident: $($name:literal, $pause:expr, $state:expr => |$own:pat_param, $shared:pat_param| $step:expr;)*) => { $(
        $workers.spawn(Worker {
            name: $name,
            pause: $pause,
            state: ($state, Arc::clone(&$parts)),
            step: |(own, parts)| {
                let ($own, $shared) = (own, &**parts);
                Box::pin($step)
            },
        });
    )* };
}

pub mod storage;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use vaultaire_analytics::export_schedule::{self, ExportScheduler};
use vaultaire_analytics::inventory::context::AnalyticsContext;
use vaultaire_analytics::postgres::changes::{self, ChangeSenders};
use vaultaire_cluster::gateway::{nearest, roster};
use vaultaire_cluster::peer_services::command_level::{self, CommandLevelCheck};
use vaultaire_cluster::peer_services::wall_clocks;
use vaultaire_data::backup::create::BackupSource;
use vaultaire_data::backup::keeper::{self, BackupKeeper, KeeperContext};
use vaultaire_data::data::DataContext;
use vaultaire_data::evacuation;
use vaultaire_data::evacuation::worker::EvacuationWorker;
use vaultaire_data::recovery::lost_changes::{self, LostChanges};
use vaultaire_data::recovery::relink::{self, Relinker};
use vaultaire_data::recovery::{RecoveryContext, generations};
use vaultaire_data::region_clients::RegionClients;
use vaultaire_data::repair::Repairer;
use vaultaire_data::tiers::TiersContext;
use vaultaire_data::verify;
use vaultaire_data::verify::compare::{self, Comparer};
use vaultaire_identity::quotas::warnings::{self, QuotaWatch};
use vaultaire_identity::sign_in::token_sessions::{self, TokenWatch};
use vaultaire_identity::users::last_use;
use vaultaire_keys::encryption;
use vaultaire_migration::MigrationControllers;
use vaultaire_notifications::webhooks::sender::{self, EventSender};
use vaultaire_planning::capacity::ReadHistory;
use vaultaire_planning::learning::planner::Planner;
use vaultaire_planning::learning::schedule::{self, DailyPlanner};
use vaultaire_planning::metering;
use vaultaire_planning::metering::scan::Scanner;
use vaultaire_planning::promotion::ReadAccounts;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PACKS_LEVEL;
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_replication::regions::sender::ReplicaSender;
use vaultaire_replication::regions::{self, ReplicationContext, failback};
use vaultaire_replication::sites::worker::SiteWorker;
use vaultaire_replication::switchover::worker::SwitchoverWorker;
use vaultaire_replication::{sites, switchover};
use vaultaire_router::local::LocalClient;
use vaultaire_router::migration::Migrator;
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::access_buffer::AccessLogBuffer;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::grpc::handler::AdminApi;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_runtime::workers::{Worker, WorkerContext, Workers};
use vaultaire_runtime::{settle, time};
use vaultaire_storage::cache::ReadCache;

use self::storage::StorageParts;
use crate::minio_admin::copies::{self, CopyUpdater};
use crate::observe::readiness::{self, NodeReadiness};
use crate::observe::status::StatusContext;
use crate::observe::{info, monitor};
use crate::start::engine::Engine;
use crate::start::live_settings::LiveSettings;
use crate::start::secret_file;

/// The parts of a node that its workers share.
pub struct WorkerParts {
    pub engine: Engine,
    pub api: Arc<AdminApi>,
    pub context: WorkerContext,
    pub data: DataContext,
    pub status: Arc<StatusContext>,
    pub recovery: Arc<RecoveryContext>,
    pub tiers: Arc<TiersContext>,
    pub analytics: Arc<AnalyticsContext>,
    pub backups: Arc<BackupKeeper>,
    pub s3: LocalClient,
    pub support: CommandLevelCheck,
    pub ready: Arc<NodeReadiness>,
    pub comparer: Arc<Comparer>,
    pub regions: Arc<RegionClients>,
    pub replication: Arc<ReplicationContext>,
    pub reader: ObjectReader,
    pub cache: Option<Arc<ReadCache>>,
    pub migrator: Migrator,
    pub read_accounts: Arc<ReadAccounts>,
    pub data_dir: PathBuf,
}

pub fn spawn_all(
    workers: &Workers,
    parts: WorkerParts,
    planner: Arc<Planner>,
    settings: &Settings,
    live: &LiveSettings,
) {
    let parts = Arc::new(parts);
    let WorkerParts { engine, context, .. } = &*parts;
    engine
        .backends
        .registry
        .all()
        .iter()
        .for_each(|one| context.metrics.backend_opened(one.name()));
    engine.backends.absent.names().iter().for_each(|name| context.metrics.backend_absent(name));

    let repairer =
        Repairer::new(Arc::clone(&live.repair)).with_data_dir(&settings.data_dir).with_sources(
            parts.reader.clone(),
            Arc::clone(&parts.regions),
            Arc::clone(&planner.objects.keys),
            parts.migrator.clone(),
        );
    let history = ReadHistory {
        objects: planner.objects.clone(),
        digests: planner.digests.clone(),
        clock: planner.notes.clock,
        lock: Arc::clone(&planner.lock),
    };
    storage::spawn_all(workers, parts.storage(settings, live), repairer, history);

    spawn! { workers, parts:
        "contact", readiness::CONTACT_PAUSE, ()
            => |(), node| node.ready.keep_contact(node.engine.proposer.catalog());
        "clocks", readiness::CONTACT_PAUSE, () => |(), node| {
            node.ready.check_clock(wall_clocks::offset(&node.engine.pool, &node.engine.about))
        };
        "time", time::PAUSE, ()
            => |(), node| time::step(&node.engine.clock, &node.engine.proposer, &node.support);
        "generations", generations::PAUSE, ()
            => |(), node| generations::step(&node.data.registry, &node.engine.pool);
        "command-level", command_level::PAUSE, () => |(), node| node.agree_on_level();
        "health", monitor::PAUSE, ()
            => |(), node| info::step(&node.status, &node.context.metrics.health);
        "compare", compare::PAUSE, () => |(), node| node.comparer.step();

        "settle", settle::PAUSE, () => |(), node| settle::step(&node.engine.proposer);
        "encryption", encryption::PAUSE, () => |(), node| node.make_first_key();
        "key-managers", encryption::health::PAUSE, () => |(), WorkerParts { engine, ready, context, .. }| {
            ready.key_health.step(engine.proposer.catalog(), &engine.cipher, &context.metrics)
        };
        "secret-file", secret_file::PAUSE, ()
            => |(), node| async move { secret_file::step(&node.engine.cipher, &node.data_dir) };
        "admin-token", token_sessions::PAUSE, TokenWatch::default()
            => |watch, node| watch.step(&node.status.identity);
        "key-usage", last_use::PAUSE, () => |(), node| node.store_key_usage();
        "quotas", warnings::PAUSE, QuotaWatch::default() => |watch, node| watch.step(&node.context);

        "relink", relink::PAUSE, Relinker::default()
            => |relinker, node| relinker.step(&node.recovery, &node.context);
        "lost-changes", lost_changes::PAUSE, LostChanges::default()
            => |worker, WorkerParts { engine, context, data_dir, .. }| {
                worker.step(context, &engine.backends.registry, &engine.cipher, data_dir)
            };

        "verifications", verify::stored::PAUSE, () => |(), node| verify::stored::step(&node.recovery.verify);
        "evacuations", evacuation::worker::PAUSE, EvacuationWorker::new(Arc::clone(&parts.tiers))
            => |worker, node| worker.step(&node.context);

        "metering", metering::PAUSE, Arc::clone(&planner.meter) => |meter, _| meter.step();
        "stored-bytes", metering::PAUSE, Scanner::new(Arc::clone(&planner.meter))
            => |scanner, node| scanner.step(&node.engine.groups);

        "planner", schedule::PAUSE, parts.daily_planner(planner) => |planner, _| planner.step();
        "custody", vaultaire_migration::PAUSE, MigrationControllers::new(parts.migrator.clone(), Arc::clone(&live.moves))
            => |controllers, node| controllers.step(&node.context);
        "replication", regions::sender::PAUSE, ReplicaSender::new(Arc::clone(&parts.regions), parts.reader.clone()).limited(Arc::clone(&live.replication))
            => |sender, node| sender.step(&node.context);
        "sites", sites::worker::PAUSE, SiteWorker::new(Arc::clone(&parts.replication))
            => |worker, node| worker.step(&node.context);
        "policy-copies", copies::PAUSE, CopyUpdater::new(Arc::clone(&parts.api))
            => |updater, node| updater.step(&node.context);
        "switchovers", switchover::worker::PAUSE, SwitchoverWorker::new(Arc::clone(&parts.replication))
            => |worker, node| worker.step(&node.context);
        "homecoming", failback::PAUSE, () => |(), node| node.ready.check_failback();

        "inventories", export_schedule::PAUSE, ExportScheduler { ctx: Arc::clone(&parts.analytics), tidied_day: 0 }
            => |scheduler, node| scheduler.step(&node.context);
        "postgres", changes::PAUSE, ChangeSenders::default()
            => |senders, node| senders.step(&node.analytics, &node.context);
    }
    if engine.gateway.is_none() {
        spawn! { workers, parts:
            "backups", keeper::PAUSE, () => |(), node| node.backups.step();
            "roster", roster::PAUSE, ()
                => |(), node| roster::record(node.engine.proposer.catalog(), &node.data_dir);
        }
    }
    spawn! { workers, parts:
        "webhooks", sender::PAUSE, EventSender::new(Arc::clone(&engine.cipher))
            => |sender, node| sender.step(&node.context);
    }
    if let Some(cache) = &parts.cache {
        spawn! { workers, parts:
            "cache", cache.expiry_pause(), Arc::clone(cache) => |cache, _| cache.expire();
        }
    }
    if let Some(client) = &engine.gateway {
        spawn! { workers, parts:
            "roster", roster::PAUSE, () => |(), WorkerParts { engine, data_dir, .. }| {
                roster::step(&engine.pool, engine.proposer.catalog(), data_dir)
            };
            "nearest", nearest::PAUSE, Arc::clone(client) => |client, node| {
                client.return_to_nearest(node.engine.proposer.catalog().cluster().shards)
            };
        }
    }
}

pub fn backup_keeper(engine: &Engine, settings: &Settings, metrics: &Arc<Metrics>) -> BackupKeeper {
    let Engine { proposer, groups, cipher, authority, .. } = engine;
    BackupKeeper::new(KeeperContext {
        is_enabled: engine.gateway.is_none() && !settings.is_restoring,
        settings: settings.backup.clone(),
        node: engine.node,
        data_dir: settings.data_dir.clone(),
        disks: engine.backends.disks.clone(),
        source: BackupSource::new(proposer, groups, cipher, authority.as_ref()),
        registry: Arc::clone(&engine.backends.registry),
        targets: Arc::clone(&engine.watch.targets),
        proposer: proposer.clone(),
        support: engine.support(),
        metrics: Arc::clone(metrics),
    })
}

pub fn data_context(
    engine: &Engine,
    settings: &Settings,
    metrics: Arc<Metrics>,
    notes: Option<Arc<AccessLogBuffer>>,
) -> DataContext {
    let groups = Arc::clone(&engine.groups);
    DataContext {
        proposer: engine.proposer.clone(),
        registry: Arc::clone(&engine.backends.registry),
        leads: Arc::new(move |group| {
            groups.replicas().iter().any(|replica| replica.id == group && replica.leads())
        }),
        garbage: settings.garbage.clone(),
        deletion_guard: Arc::clone(&engine.deletion_guard),
        targets: Arc::clone(&engine.watch.targets),
        epochs: Arc::clone(&engine.epochs),
        metrics,
        notes,
    }
}

impl WorkerParts {
    fn storage(&self, settings: &Settings, live: &LiveSettings) -> StorageParts {
        StorageParts {
            data: self.data.clone(),
            groups: Arc::clone(&self.engine.groups),
            pool: Arc::clone(&self.engine.pool),
            backends: Some(Arc::clone(&self.engine.watch)),
            migrator: Some(self.migrator.clone()),
            regions: Some(Arc::clone(&self.regions)),
            read_accounts: Arc::clone(&self.read_accounts),
            repair_limit: Arc::clone(&live.repair),
            move_limits: Arc::clone(&live.moves),
            scrub_every: settings.repair.scrub_every,
            data_dir: Some(self.data_dir.clone()),
        }
    }

    /// The leader of the control group raises the command level. A gateway has to query it.
    async fn agree_on_level(&self) {
        if self.engine.gateway.is_some() {
            self.support.follow().await;
        } else if (self.context.leads)(GroupId::CONTROL) {
            self.support.step().await;
        }
        // Once the local catalog has this command level, no release without support for packs can start on this node.
        let status =
            queries::cluster_status(self.engine.proposer.catalog(), Consistency::Stale).await;
        if status.is_ok_and(|status| status.command_level >= PACKS_LEVEL) {
            self.data.registry.allow_packs();
        }
    }

    async fn make_first_key(&self) {
        if (self.context.leads)(GroupId::CONTROL) {
            encryption::step(&self.engine.proposer, &self.support, &self.engine.cipher).await;
        }
    }

    async fn store_key_usage(&self) {
        if let Err(error) = last_use::flush(&self.engine.proposer, &self.s3).await {
            tracing::debug!(%error, "the last use of access keys was not stored");
        }
    }

    fn daily_planner(&self, planner: Arc<Planner>) -> DailyPlanner {
        DailyPlanner {
            planner,
            clock: self.engine.proposer.shared_clock(),
            node: self.engine.node,
            leads: Arc::clone(&self.context.leads),
            rests_until_s: AtomicU64::new(0),
            kept_until_s: AtomicU64::new(0),
        }
    }
}
