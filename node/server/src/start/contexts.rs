//! Assembles the admin API. Each module declares a context with the parts of the node that it needs;
//! this file builds those contexts and binds the handlers to them. No other module sees all parts.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use vaultaire_analytics::inventory::context::{AnalyticsContext, SavingsLedger};
use vaultaire_analytics::{costs, inventory, postgres};
use vaultaire_cluster::data_dir::discovery::Announcement;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::accesses::history::AccessHistory;
use vaultaire_data::backends::{self, BackendsContext};
use vaultaire_data::backup::create::BackupSource;
use vaultaire_data::backup::keeper::BackupKeeper;
use vaultaire_data::backup::{self, BackupContext};
use vaultaire_data::buckets::{self, BucketsContext};
use vaultaire_data::data::DataContext;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::decommission::lost_disk::LostDiskContext;
use vaultaire_data::decommission::{self, DecommissionContext};
use vaultaire_data::functions::{self, FunctionsContext};
use vaultaire_data::garbage::{self, GarbageContext};
use vaultaire_data::lifecycle::{self, LifecycleContext};
use vaultaire_data::members::{self, MembersContext};
use vaultaire_data::packs::{self, PacksContext};
use vaultaire_data::recovery::{self, RecoveryContext};
use vaultaire_data::region_clients::RegionClients;
use vaultaire_data::tiers::{self, TiersContext};
use vaultaire_data::verify::compare::Comparer;
use vaultaire_data::verify::running::RunningChecks;
use vaultaire_data::verify::{self, VerifyContext};
use vaultaire_data::{archives, evacuation, operations};
use vaultaire_identity::admin_token::AdminToken;
use vaultaire_identity::users::{self, IdentityContext};
use vaultaire_identity::{audit, quotas, roles, shares, sign_in};
use vaultaire_keys::encryption::health::KeyHealth;
use vaultaire_keys::encryption::{self, EncryptionContext};
use vaultaire_learner::live::savings::Savings;
use vaultaire_notifications::webhooks::{self, WebhooksContext};
use vaultaire_planning::learning::planner::Planner;
use vaultaire_planning::learning::{self, PlanningContext};
use vaultaire_planning::metering;
use vaultaire_replication::regions::failback::Failback;
use vaultaire_replication::regions::{self, ReplicationContext};
use vaultaire_replication::{sites, switchover};
use vaultaire_router::local::LocalClient;
use vaultaire_router::migration::Migrator;
use vaultaire_router::service::S3Service;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::AdminApi;
use vaultaire_runtime::grpc::recent_requests::RecentRequests;
use vaultaire_runtime::time::{self, TimeContext};
use vaultaire_runtime::workers::Workers;
use vaultaire_storage::config::location::StoreLocation;

use crate::adoption::{self, AdoptionContext};
use crate::observe::monitor::HealthMonitor;
use crate::observe::status::StatusContext;
use crate::start::console::ConsoleContext;
use crate::start::engine::Engine;
use crate::start::listen;
use crate::{imports, observe};

/// The parts of a node from which the contexts are built.
pub(super) struct NodeParts<'node> {
    pub engine: &'node Engine,
    pub settings: &'node Settings,
    pub announcement: &'node Announcement,
    pub data_dir: &'node Path,
    pub token: &'node AdminToken,
    pub control: ControlPlane,
    pub service: &'node S3Service,
    pub s3: &'node LocalClient,
    pub migrator: &'node Migrator,
    pub planner: &'node Arc<Planner>,
    pub regions: &'node Arc<RegionClients>,
    pub failback: &'node Arc<Failback>,
    pub comparer: &'node Arc<Comparer>,
    pub key_health: &'node Arc<KeyHealth>,
    pub monitor: &'node Arc<HealthMonitor>,
    pub data: &'node DataContext,
    pub repair_limit: &'node Arc<Throttle>,
    pub move_limits: &'node Arc<MoveLimits>,
    pub workers: &'node Arc<Workers>,
    pub backups: &'node Arc<BackupKeeper>,
    pub stop: &'node CancellationToken,
}

/// The admin API, and the contexts that the console, health checks and workers share with it.
pub(super) struct Contexts {
    pub api: Arc<AdminApi>,
    pub console: ConsoleContext,
    pub status: Arc<StatusContext>,
    pub members: Arc<MembersContext>,
    pub recovery: Arc<RecoveryContext>,
    pub analytics: Arc<AnalyticsContext>,
    pub replication: Arc<ReplicationContext>,
    pub tiers: Arc<TiersContext>,
}

impl NodeParts<'_> {
    pub fn assemble(&self) -> Contexts {
        let control = Arc::new(self.control.clone());
        let backends = self.backends();
        let buckets = self.buckets();
        let garbage = self.garbage(&backends);
        let packs = self.packs();
        let tiers = self.tiers();
        let lifecycle = self.lifecycle();
        let decommission = self.decommission();
        let verify = self.verify(&backends);
        let backup = self.backup();
        let recovery = self.recovery(&verify);
        let members = self.members(&decommission);
        let time = self.time();
        let functions = self.functions();
        let identity = self.identity();
        let encryption = self.encryption();
        let webhooks = self.webhooks();
        let replication = self.replication();
        let planning = self.planning();
        let analytics = self.analytics();
        let adoption = self.adoption(&planning);
        let status = self.status(&backends, &members, &identity);

        let routes = [
            quotas::routes(&control),
            backends::routes(&backends),
            buckets::routes(&buckets),
            buckets::export::routes(&buckets),
            garbage::routes(&garbage),
            packs::routes(&packs),
            archives::routes(&tiers),
            evacuation::routes(&tiers),
            tiers::routes(&tiers),
            tiers::transfer::routes(&tiers),
            lifecycle::routes(&lifecycle),
            decommission::losses::routes(&decommission),
            decommission::lost_disk::routes(&self.lost_disk()),
            decommission::routes(&decommission),
            verify::calls::routes(&verify),
            backup::routes(&backup),
            recovery::routes(&recovery),
            recovery::salvage::routes(&recovery),
            members::routes(&members),
            operations::routes(&members),
            time::routes(&time),
            functions::routes(&functions),
            audit::routes(&identity),
            roles::routes(&identity),
            shares::routes(&identity),
            shares::settings::routes(&identity),
            sign_in::routes(&identity),
            users::routes(&identity),
            users::export::routes(&identity),
            users::import::routes(&identity),
            users::keys::routes(&identity),
            users::lifecycle::routes(&identity),
            users::migration::routes(&identity),
            users::rules::routes(&identity),
            encryption::routes(&encryption),
            encryption::named::routes(&encryption),
            webhooks::routes(&webhooks),
            regions::compare::routes(&replication),
            regions::gaps::routes(&replication),
            regions::moving::routes(&replication),
            regions::failed::routes(&replication),
            regions::remotes::routes(&replication),
            regions::rejoin::routes(&replication),
            regions::rules::routes(&replication),
            regions::status::routes(&replication),
            sites::join::routes(&replication),
            sites::manage::routes(&replication),
            sites::mirroring::routes(&replication),
            sites::recovery::routes(&replication),
            sites::status::routes(&replication),
            sites::token::routes(&replication),
            switchover::routes(&replication),
            learning::routes(&planning),
            learning::log_files::routes(&planning),
            learning::adopted::routes(&planning),
            metering::routes(&planning.planner.meter),
            costs::routes(&analytics),
            inventory::routes(&analytics),
            postgres::routes(&analytics),
            adoption::routes(&adoption),
            imports::routes(&adoption),
            observe::info::routes(&status),
            observe::status::routes(&status),
        ];
        let routes = routes.into_iter().flatten().collect();
        let cipher = Arc::clone(&self.engine.cipher);
        let api = Arc::new(AdminApi::new(routes, admin::PATHS, self.control.clone(), cipher));

        let console = ConsoleContext {
            api: Arc::clone(&api),
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            planner: Arc::clone(self.planner),
            targets: Arc::clone(&self.engine.watch.targets),
            cipher: Arc::clone(&self.engine.cipher),
            workers: Arc::clone(self.workers),
            node_name: self.settings.node_name.clone(),
            data_dir: self.data_dir.to_owned(),
            s3_url: self.s3_url(),
            console_url: self.console_url(),
            stop: self.stop.clone(),
            identity,
            analytics: Arc::clone(&analytics),
            decommission,
        };
        Contexts { api, status, console, members, recovery, analytics, replication, tiers }
    }

    fn backends(&self) -> Arc<BackendsContext> {
        Arc::new(BackendsContext {
            proposer: self.control.proposer.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            targets: Arc::clone(&self.engine.watch.targets),
            absent: Arc::clone(&self.engine.backends.absent),
            deletion_guard: Arc::clone(&self.engine.deletion_guard),
            groups: Arc::clone(&self.engine.groups),
        })
    }

    fn buckets(&self) -> Arc<BucketsContext> {
        Arc::new(BucketsContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            targets: Arc::clone(&self.engine.watch.targets),
            reader: self.service.reader(),
            stop: self.stop.clone(),
        })
    }

    fn garbage(&self, backends: &Arc<BackendsContext>) -> Arc<GarbageContext> {
        Arc::new(GarbageContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            deletion_guard: Arc::clone(&self.engine.deletion_guard),
            releases: RecentRequests::default(),
            backends: Arc::clone(backends),
        })
    }

    fn packs(&self) -> Arc<PacksContext> {
        Arc::new(PacksContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            targets: Arc::clone(&self.engine.watch.targets),
            backend_sync: Arc::clone(&self.engine.watch),
        })
    }

    fn tiers(&self) -> Arc<TiersContext> {
        Arc::new(TiersContext {
            node: self.engine.pool.node(),
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            targets: Arc::clone(&self.engine.watch.targets),
            backend_sync: Arc::clone(&self.engine.watch),
            objects: self.planner.objects.clone(),
            move_limits: Arc::clone(self.move_limits),
            stop: self.stop.clone(),
        })
    }

    fn lifecycle(&self) -> Arc<LifecycleContext> {
        Arc::new(LifecycleContext {
            proposer: self.control.proposer.clone(),
            targets: Arc::clone(&self.engine.watch.targets),
            objects: self.planner.objects.clone(),
        })
    }

    fn decommission(&self) -> Arc<DecommissionContext> {
        Arc::new(DecommissionContext {
            control: self.control.clone(),
            proposer: self.control.proposer.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            targets: Arc::clone(&self.engine.watch.targets),
            absent: Arc::clone(&self.engine.backends.absent),
            regions: Arc::clone(self.regions),
            node: self.engine.node,
            stop: self.stop.clone(),
        })
    }

    fn lost_disk(&self) -> Arc<LostDiskContext> {
        Arc::new(LostDiskContext {
            data: self.data.clone(),
            throttle: Arc::clone(self.repair_limit),
            stop: self.stop.clone(),
        })
    }

    fn verify(&self, backends: &Arc<BackendsContext>) -> Arc<VerifyContext> {
        Arc::new(VerifyContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            targets: Arc::clone(&self.engine.watch.targets),
            backend_sync: Arc::clone(&self.engine.watch),
            objects: self.planner.objects.clone(),
            comparer: Arc::clone(self.comparer),
            node: self.engine.node,
            stop: self.stop.clone(),
            backends: Arc::clone(backends),
            running: RunningChecks::default(),
        })
    }

    fn backup(&self) -> Arc<BackupContext> {
        Arc::new(BackupContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            source: BackupSource::new(
                &self.control.proposer,
                &self.engine.groups,
                &self.engine.cipher,
                self.engine.authority.as_ref(),
            ),
            keeper: Arc::clone(self.backups),
            has_backup_retention: self
                .settings
                .backup
                .as_ref()
                .is_some_and(|backup| backup.kept_ms > 0),
            stop: self.stop.clone(),
        })
    }

    fn recovery(&self, verify: &Arc<VerifyContext>) -> Arc<RecoveryContext> {
        Arc::new(RecoveryContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            registry: Arc::clone(&self.engine.backends.registry),
            backend_sync: Arc::clone(&self.engine.watch),
            keys: Arc::clone(&self.planner.objects.keys),
            salvager: self.service.salvager(),
            stop: self.stop.clone(),
            verify: Arc::clone(verify),
        })
    }

    fn members(&self, decommission: &Arc<DecommissionContext>) -> Arc<MembersContext> {
        Arc::new(MembersContext {
            backups: Arc::clone(self.backups),
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            groups: Arc::clone(&self.engine.groups),
            authority: self.engine.authority.clone(),
            node: self.engine.node,
            pool: Arc::clone(&self.engine.pool),
            about: Arc::clone(&self.engine.about),
            stop: self.stop.clone(),
            decommission: Arc::clone(decommission),
        })
    }

    fn time(&self) -> Arc<TimeContext> {
        Arc::new(TimeContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            clock: Arc::clone(&self.engine.clock),
        })
    }

    fn functions(&self) -> Arc<FunctionsContext> {
        Arc::new(FunctionsContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            objects: self.planner.objects.clone(),
            caller: Arc::clone(&self.planner.functions),
        })
    }

    fn identity(&self) -> Arc<IdentityContext> {
        Arc::new(IdentityContext {
            node: self.engine.node,
            token: self.token.clone(),
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            clock: Arc::clone(&self.engine.clock),
            cipher: Arc::clone(&self.engine.cipher),
            s3: self.s3.clone(),
            s3_url: self.s3_url(),
            console_url: self.console_url(),
        })
    }

    fn encryption(&self) -> Arc<EncryptionContext> {
        Arc::new(EncryptionContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            cipher: Arc::clone(&self.engine.cipher),
            key_health: Arc::clone(self.key_health),
        })
    }

    fn webhooks(&self) -> Arc<WebhooksContext> {
        Arc::new(WebhooksContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            cipher: Arc::clone(&self.engine.cipher),
        })
    }

    fn replication(&self) -> Arc<ReplicationContext> {
        Arc::new(ReplicationContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            cipher: Arc::clone(&self.engine.cipher),
            regions: Arc::clone(self.regions),
            reader: self.service.reader(),
            objects: self.planner.objects.clone(),
            health: Arc::clone(self.monitor) as _,
            failback: Arc::clone(self.failback),
            ca_file: self.announcement.ca_file.clone(),
            requires_remote: self.settings.replication_requires_remote,
            guard_percent: self.settings.garbage.guard_percent,
            stop: self.stop.clone(),
        })
    }

    fn planning(&self) -> Arc<PlanningContext> {
        Arc::new(PlanningContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            planner: Arc::clone(self.planner),
            registry: Arc::clone(&self.engine.backends.registry),
            targets: Arc::clone(&self.engine.watch.targets),
            backend_sync: Arc::clone(&self.engine.watch),
            stop: self.stop.clone(),
        })
    }

    fn analytics(&self) -> Arc<AnalyticsContext> {
        Arc::new(AnalyticsContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            cipher: Arc::clone(&self.engine.cipher),
            s3: self.s3.clone(),
            groups: Arc::clone(&self.engine.groups),
            targets: Arc::clone(&self.engine.watch.targets),
            history: AccessHistory {
                objects: self.planner.objects.clone(),
                clock: self.planner.notes.clock,
                digests: self.planner.digests.clone(),
                lock: Arc::clone(&self.planner.lock),
            },
            has_access_log: self.settings.access_log.is_some(),
            ledger: Arc::new(PlannerLedger(Arc::clone(self.planner))),
            nightly_work: Mutex::default(),
            node: self.engine.node,
            stop: self.stop.clone(),
        })
    }

    fn adoption(&self, planning: &Arc<PlanningContext>) -> Arc<AdoptionContext> {
        Arc::new(AdoptionContext {
            proposer: self.control.proposer.clone(),
            control: self.control.clone(),
            cipher: Arc::clone(&self.engine.cipher),
            migrator: self.migrator.clone(),
            stores: self.stores(),
            planning: Arc::clone(planning),
        })
    }

    fn status(
        &self,
        backends: &Arc<BackendsContext>,
        members: &Arc<MembersContext>,
        identity: &Arc<IdentityContext>,
    ) -> Arc<StatusContext> {
        Arc::new(StatusContext {
            proposer: self.control.proposer.clone(),
            groups: Arc::clone(&self.engine.groups),
            monitor: Arc::clone(self.monitor),
            workers: Arc::clone(self.workers),
            node: self.engine.node,
            node_name: self.settings.node_name.clone(),
            data_dir: self.data_dir.to_owned(),
            cut: self.engine.cut,
            started: Instant::now(),
            backends: Arc::clone(backends),
            members: Arc::clone(members),
            identity: Arc::clone(identity),
        })
    }

    fn s3_url(&self) -> String {
        let own = || listen::advertised_url(&self.announcement.s3_url, self.settings.peer.as_ref());
        self.settings.console.s3_public_url.clone().unwrap_or_else(own)
    }

    fn console_url(&self) -> String {
        let own =
            || listen::advertised_url(&self.announcement.http_url, self.settings.peer.as_ref());
        self.settings.console.public_url.clone().unwrap_or_else(own)
    }

    fn stores(&self) -> Vec<StoreLocation> {
        let stores = self.settings.backends.iter().filter_map(|backend| backend.config.store());
        stores.map(|store| store.location).collect()
    }
}

/// Connects analytics to the planner, since features do not import each other.
#[derive(Debug)]
struct PlannerLedger(Arc<Planner>);

impl SavingsLedger for PlannerLedger {
    fn own_savings(&self) -> BoxFuture<'_, Result<Option<Savings>, Error>> {
        Box::pin(self.0.own_savings())
    }

    fn savings(&self) -> BoxFuture<'_, Result<Option<Savings>, Error>> {
        Box::pin(self.0.savings())
    }
}
