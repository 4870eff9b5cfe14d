//! Spawns the workers that place, verify and delete blobs, and those that manage cluster membership. The simulation
//! tests run the same list.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::archives::restorer::{self, Restorer};
use vaultaire_data::backends::missing;
use vaultaire_data::backends::provider_rules::{self, ProviderRules};
use vaultaire_data::backends::refused_reads::{self, RefusedReads};
use vaultaire_data::backends::sync::{self, BackendSync};
use vaultaire_data::data::DataContext;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::garbage::collector::{self, Collector};
use vaultaire_data::garbage::epochs;
use vaultaire_data::garbage::sweep::{self, Sweeper};
use vaultaire_data::lifecycle::worker::{self, LifecycleWorker};
use vaultaire_data::members::leaders::{self, LeaderBalancer};
use vaultaire_data::members::{fences, membership};
use vaultaire_data::recovery::marks::{self, MarkFolder, Marker};
use vaultaire_data::region_clients::RegionClients;
use vaultaire_data::repair::scrub::{self, Scrubber};
use vaultaire_data::repair::{self, Repairer, rebalance, suspects};
use vaultaire_data::tiers::mover::lane::Lane;
use vaultaire_data::tiers::mover::{self, Mover};
use vaultaire_planning::capacity::{self, ReadHistory, WatermarkKeeper};
use vaultaire_planning::promotion::ReadAccounts;
use vaultaire_planning::promotion::promoter::{self, Promoter};
use vaultaire_router::migration::Migrator;
use vaultaire_runtime::workers::{Worker, Workers};

pub struct StorageParts {
    pub data: DataContext,
    pub groups: Arc<Groups>,
    pub pool: Arc<PeerPool>,
    /// `None`: the caller keeps the list of backends up to date.
    pub backends: Option<Arc<BackendSync>>,
    /// `None`: the objects of adopted buckets are not moved.
    pub migrator: Option<Migrator>,
    /// `None`: the cluster has no other sites.
    pub regions: Option<Arc<RegionClients>>,
    pub read_accounts: Arc<ReadAccounts>,
    pub repair_limit: Arc<Throttle>,
    pub move_limits: Arc<MoveLimits>,
    pub scrub_every: Duration,
    /// `None`: no worker saves its progress.
    pub data_dir: Option<PathBuf>,
}

pub fn spawn_all(workers: &Workers, parts: StorageParts, repairer: Repairer, history: ReadHistory) {
    let parts = Arc::new(parts);
    let rate = parts.data.garbage.deletes_per_second;
    let promoter =
        Promoter { accounts: Arc::clone(&parts.read_accounts), objects: history.objects.clone() };

    if let Some(backends) = &parts.backends {
        spawn! { workers, parts:
            "backends", sync::PAUSE, Arc::clone(backends) => |backends, node| backends.step(&node.data.proposer);
            "missing-backends", missing::PAUSE, Arc::clone(&backends.absent)
                => |absent, node| absent.step(&node.data.registry, &node.data.metrics);
        }
    }
    spawn! { workers, parts:
        "membership", membership::PAUSE, ()
            => |(), node| membership::step(&node.groups, &node.data.proposer, &node.pool);
        "leaders", leaders::PAUSE, LeaderBalancer::default()
            => |balancer, node| balancer.step(&node.groups, &node.data.proposer);
        "fences", fences::PAUSE, parts.data.worker() => |context, _| fences::step(context);
        "marks", marks::PAUSE, parts.marker() => |marker, node| marker.step(&node.groups, &node.data);

        "lifecycle", worker::PAUSE, LifecycleWorker::new(rate).with_regions(parts.regions.clone())
            => |worker, node| worker.step(&node.data);
        "epochs", epochs::PAUSE, ()
            => |(), node| epochs::step(Arc::clone(&node.data.epochs), node.data.proposer.shared_clock());
        "garbage", collector::PAUSE, Collector::new(rate).with_read_limit(Arc::clone(&parts.repair_limit))
            => |collector, node| collector.step(&node.data);
        "sweep", sweep::pause(&parts.data.garbage), Sweeper::of_starting_node(rate)
            => |sweeper, node| sweeper.step(&node.data);

        "repair", repair::PAUSE, repairer => |repairer, node| repairer.step(&node.data);
        "rebalance", rebalance::PAUSE, () => |(), node| rebalance::step(&node.data);
        "corrupt-copies", suspects::PAUSE, () => |(), node| suspects::step(&node.data);
        "scrub", scrub::PAUSE, Scrubber::new(parts.scrub_every, parts.data_dir.as_deref())
            => |scrubber, node| scrubber.step(&node.data);
        "refused-reads", refused_reads::PAUSE, RefusedReads::new(&parts.data, parts.data_dir.as_deref()) => |worker, node| worker.step(&node.data);
        "provider-rules", provider_rules::PAUSE, ProviderRules::default() => |worker, node| worker.step(&node.data);

        "watermarks", capacity::PAUSE, WatermarkKeeper::new(history, Arc::clone(&parts.move_limits))
            => |keeper, node| keeper.step(&node.data);
        "promotions", promoter::PAUSE, promoter => |promoter, node| promoter.step(&node.data);
        "transitions", mover::PAUSE, parts.mover(Lane::Others) => |mover, node| mover.step(&node.data);
        "hot-transitions", mover::PAUSE, parts.mover(Lane::Returns) => |mover, node| mover.step(&node.data);
        "large-hot-transitions", mover::PAUSE, parts.mover(Lane::LargeReturns)
            => |mover, node| mover.step(&node.data);
        "restores", restorer::PAUSE, Restorer::default() => |restorer, node| restorer.step(&node.data);
    }
}

impl StorageParts {
    fn marker(&self) -> Marker {
        let marker =
            Marker::new(MarkFolder::new(self.data.proposer.catalog().cluster(), self.pool.node()));
        match &self.data_dir {
            Some(data_dir) => marker.remembering_in(data_dir),
            None => marker,
        }
    }

    fn mover(&self, lane: Lane) -> Mover {
        let mover = Mover::new(Arc::clone(&self.move_limits)).in_lane(lane);
        match &self.migrator {
            Some(migrator) => mover.with_origins(migrator.clone()),
            None => mover,
        }
    }
}
