//! The table of a node's background work. Only the writer of the access log is elsewhere: a stop
//! needs it too.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use vaultaire_analytics::export_schedule;
use vaultaire_analytics::export_schedule::NightShift;
use vaultaire_analytics::inventory::context::AnalyticsContext;
use vaultaire_analytics::postgres::changes::{self, ChangeSenders};
use vaultaire_cluster::gateway::{nearest, roster};
use vaultaire_cluster::peer::command_level::{self, CommandLevelCheck};
use vaultaire_cluster::peer::wall_clocks;
use vaultaire_data::archives::restorer::{self, Restorer};
use vaultaire_data::backends::{missing, sync};
use vaultaire_data::backup::create::BackupSource;
use vaultaire_data::backup::keeper::{self, BackupKeeper, KeeperContext};
use vaultaire_data::data::DataContext;
use vaultaire_data::garbage::collector::{self, Collector};
use vaultaire_data::garbage::epochs;
use vaultaire_data::garbage::sweep::{self, Sweeper};
use vaultaire_data::lifecycle::worker::{self, LifecycleWorker};
use vaultaire_data::members::leaders::{self, LeaderBalancer};
use vaultaire_data::members::{fences, membership};
use vaultaire_data::recovery::marks::{self, MarkFolder, Marker};
use vaultaire_data::recovery::relink::{self, Relinker};
use vaultaire_data::recovery::{RecoveryContext, generations};
use vaultaire_data::region_clients::RegionClients;
use vaultaire_data::repair::rebalance::{self, Rebalancer};
use vaultaire_data::repair::scrub::{self, Scrubber};
use vaultaire_data::repair::{self, Repairer, suspects};
use vaultaire_data::tiers::mover::lane::Lane;
use vaultaire_data::tiers::mover::{self, Mover};
use vaultaire_data::verify::compare::{self, Comparer};
use vaultaire_identity::quotas::warnings::{self, QuotaWatch};
use vaultaire_identity::users::last_use;
use vaultaire_keys::encryption;
use vaultaire_migration::custody::{self, Stewards};
use vaultaire_notifications::webhooks::sender::{self, EventSender};
use vaultaire_planning::capacity::{self, WatermarkKeeper};
use vaultaire_planning::learning::planner::Planner;
use vaultaire_planning::learning::schedule::{self, DailyPlanner};
use vaultaire_planning::metering;
use vaultaire_planning::metering::scan::Scanner;
use vaultaire_planning::promotion::ReadAccounts;
use vaultaire_planning::promotion::promoter::{self, Promoter};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::PACKS_LEVEL;
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_replication::regions::sender::ReplicaSender;
use vaultaire_replication::regions::{self, ReplicationContext, homecoming};
use vaultaire_replication::sites::{self, worker::SiteWorker};
use vaultaire_router::custody::Custodian;
use vaultaire_router::local::LocalClient;
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::access_buffer::AccessLogBuffer;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_runtime::workers::{Worker, WorkerContext, Workers};
use vaultaire_runtime::{settle, time};
use vaultaire_storage::cache::ReadCache;

use crate::observe::readiness::{self, NodeReadiness};
use crate::start::engine::Engine;
use crate::start::live_settings::LiveSettings;

/// The parts of a node that its workers share.
pub struct WorkerParts {
    pub engine: Engine,
    pub context: WorkerContext,
    pub data: DataContext,
    pub recovery: Arc<RecoveryContext>,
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
    pub custodian: Custodian,
    pub read_accounts: Arc<ReadAccounts>,
    pub data_dir: PathBuf,
}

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

pub fn spawn_all(
    workers: &Workers,
    parts: WorkerParts,
    planner: Arc<Planner>,
    settings: &Settings,
    live: &LiveSettings,
) {
    let parts = Arc::new(parts);
    let WorkerParts { engine, context, data_dir, .. } = &*parts;
    engine
        .backends
        .registry
        .all()
        .iter()
        .for_each(|one| context.metrics.backend_opened(one.name()));
    engine.backends.absent.names().iter().for_each(|name| context.metrics.backend_absent(name));
    let rate = settings.garbage.deletes_per_second;
    let marks = MarkFolder::new(engine.proposer.catalog().cluster(), engine.node);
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
        "membership", membership::PAUSE, () => |(), WorkerParts { engine, .. }| {
            membership::step(&engine.groups, &engine.proposer, &engine.pool)
        };
        "leaders", leaders::PAUSE, LeaderBalancer::default()
            => |balancer, node| balancer.step(&node.engine.groups, &node.engine.proposer);
        "fences", fences::PAUSE, () => |(), node| fences::step(&node.context);
        "compare", compare::PAUSE, () => |(), node| node.comparer.step();
        "marks", marks::PAUSE, Marker::new(marks).remembering_in(data_dir)
            => |marker, node| marker.step(&node.engine.groups, &node.data);

        "backends", sync::PAUSE, ()
            => |(), node| node.engine.watch.step(&node.engine.proposer);
        "missing-backends", missing::PAUSE, () => |(), node| {
            node.engine.backends.absent.step(&node.data.registry, &node.context.metrics)
        };
        "settle", settle::PAUSE, () => |(), node| settle::step(&node.engine.proposer);
        "encryption", encryption::PAUSE, () => |(), node| node.make_first_key();
        "key-managers", encryption::health::PAUSE, () => |(), WorkerParts { engine, ready, context, .. }| {
            ready.key_health.step(engine.proposer.catalog(), &engine.sealer, &context.metrics)
        };
        "key-usage", last_use::PAUSE, () => |(), node| node.store_key_usage();
        "quotas", warnings::PAUSE, QuotaWatch::default() => |watch, node| watch.step(&node.context);
        "lifecycle", worker::PAUSE, LifecycleWorker::new(rate)
            => |worker, node| worker.step(&node.data);

        "epochs", epochs::PAUSE, () => |(), WorkerParts { engine, .. }| {
            epochs::step(Arc::clone(&engine.epochs), engine.proposer.shared_clock())
        };
        "garbage", collector::PAUSE, Collector::new(rate).with_read_limit(Arc::clone(&live.repair))
            => |collector, node| collector.step(&node.data);
        "sweep", sweep::pause(&settings.garbage), Sweeper::of_starting_node(rate)
            => |sweeper, node| sweeper.step(&node.data);
        "repair", repair::PAUSE, Repairer::new(Arc::clone(&live.repair)).with_regions(Arc::clone(&parts.regions), Arc::clone(&planner.objects.keys)).with_origins(parts.custodian.clone())
            => |repairer, node| repairer.step(&node.data);
        "rebalance", rebalance::PAUSE, Rebalancer::new(Arc::clone(&live.repair))
            => |rebalancer, node| rebalancer.step(&node.data);
        "corrupt-copies", suspects::PAUSE, () => |(), node| suspects::step(&node.data);
        "relink", relink::PAUSE, Relinker::default()
            => |relinker, node| relinker.step(&node.recovery, &node.context);
        "scrub", scrub::PAUSE, Scrubber::new(settings.repair.scrub_every, data_dir)
            => |scrubber, node| scrubber.step(&node.data);

        "metering", metering::PAUSE, Arc::clone(&planner.meter) => |meter, _| meter.step();
        "stored-bytes", metering::PAUSE, Scanner::new(Arc::clone(&planner.meter))
            => |scanner, node| scanner.step(&node.engine.groups);

        "watermarks", capacity::PAUSE, WatermarkKeeper::new(Arc::clone(&planner), Arc::clone(&live.moves))
            => |keeper, node| keeper.step(&node.data);
        "promotions", promoter::PAUSE, Promoter { accounts: Arc::clone(&parts.read_accounts), objects: planner.objects.clone() }
            => |promoter, node| promoter.step(&node.data);
        "planner", schedule::PAUSE, parts.daily_planner(planner) => |planner, _| planner.step();
        "transitions", mover::PAUSE, Mover::new(Arc::clone(&live.moves)).with_origins(parts.custodian.clone()).in_lane(Lane::Others)
            => |mover, node| mover.step(&node.data);
        "hot-transitions", mover::PAUSE, Mover::new(Arc::clone(&live.moves)).with_origins(parts.custodian.clone()).in_lane(Lane::Returns)
            => |mover, node| mover.step(&node.data);
        "large-hot-transitions", mover::PAUSE, Mover::new(Arc::clone(&live.moves)).with_origins(parts.custodian.clone()).in_lane(Lane::LargeReturns)
            => |mover, node| mover.step(&node.data);
        "custody", custody::PAUSE, Stewards::new(parts.custodian.clone(), Arc::clone(&live.moves))
            => |stewards, node| stewards.step(&node.context);
        "restores", restorer::PAUSE, Restorer::default()
            => |restorer, node| restorer.step(&node.data);
        "replication", regions::sender::PAUSE, ReplicaSender::new(Arc::clone(&parts.regions), parts.reader.clone()).limited(Arc::clone(&live.replication))
            => |sender, node| sender.step(&node.context);
        "sites", sites::worker::PAUSE, SiteWorker::new(Arc::clone(&parts.replication))
            => |worker, node| worker.step(&node.context);
        "homecoming", homecoming::PAUSE, () => |(), node| node.ready.come_home();

        "inventories", export_schedule::PAUSE, NightShift { ctx: Arc::clone(&parts.analytics), leads: Arc::clone(&context.leads), tidied_day: 0 }
            => |shift, _| shift.step();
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
        "webhooks", sender::PAUSE, EventSender::new(Arc::clone(&engine.sealer))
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
    let Engine { proposer, groups, sealer, authority, .. } = engine;
    BackupKeeper::new(KeeperContext {
        is_enabled: engine.gateway.is_none() && !settings.is_restoring,
        settings: settings.backup.clone(),
        node: engine.node,
        data_dir: settings.data_dir.clone(),
        disks: engine.backends.disks.clone(),
        source: BackupSource::new(proposer, groups, sealer, authority.as_ref()),
        registry: Arc::clone(&engine.backends.registry),
        targets: Arc::clone(&engine.watch.targets),
        proposer: proposer.clone(),
        support: engine.support(),
        metrics: Arc::clone(metrics),
        reporter: Arc::clone(&engine.about),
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
        brake: Arc::clone(&engine.brake),
        targets: Arc::clone(&engine.watch.targets),
        epochs: Arc::clone(&engine.epochs),
        metrics,
        notes,
    }
}

impl WorkerParts {
    /// The leader of the control group raises the level of commands. A gateway has to ask for it.
    async fn agree_on_level(&self) {
        if self.engine.gateway.is_some() {
            self.support.follow().await;
        } else if (self.context.leads)(GroupId::CONTROL) {
            self.support.step().await;
        }
        // Once its own rows have this level, no release that knows no packs starts on this node.
        let status =
            queries::cluster_status(self.engine.proposer.catalog(), Consistency::Stale).await;
        if status.is_ok_and(|status| status.kinds >= PACKS_LEVEL) {
            self.data.registry.allow_packs();
        }
    }

    async fn make_first_key(&self) {
        if (self.context.leads)(GroupId::CONTROL) {
            encryption::step(&self.engine.proposer, &self.support, &self.engine.sealer).await;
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
