//! The parts of a node that the calls of operators work with, and what many of these calls do.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::Sealer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::TornTail;
use vaultaire_cluster::peer::about::NodeReporter;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::peer::command_level::CommandLevelCheck;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::runtime::clock::NodeClock;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{BucketId, Consistency, GroupId, NodeId, Operation, Response, TimeMs};
use vaultaire_router::custody::Custodian;
use vaultaire_router::local::LocalClient;
use vaultaire_router::reader::ObjectReader;
use vaultaire_router::salvage::Salvager;
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::config::location::StoreLocation;
use vaultaire_storage::registry::Registry;

use crate::backends::missing::MissingBackends;
use crate::backends::sync::BackendSync;
use crate::backup::create::BackupSource;
use crate::encryption::health::KeyHealth;
use crate::garbage::brake::Brake;
use crate::grpc::recent_requests::RecentRequests;
use crate::learning::planner::Planner;
use crate::regions::RegionClients;
use crate::tiers::mover::MoveLimits;
use crate::verify::compare::Comparer;
use crate::workers::Workers;

/// What the calls of operators need.
#[derive(Debug)]
pub struct AdminContext {
    pub proposer: Proposer,
    pub clock: Arc<NodeClock>,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    /// Keeps `targets` up to date.
    pub backend_sync: Arc<BackendSync>,
    pub planner: Arc<Planner>,
    pub has_access_log: bool,
    /// Whether this node's configuration retains deleted data for backups.
    pub has_backup_retention: bool,
    /// Held while an inventory is written or a database is loaded.
    pub nightly_work: Mutex<()>,
    /// As nobody so far.
    pub s3: LocalClient,
    pub reader: ObjectReader,
    pub salvager: Salvager,
    pub custodian: Custodian,
    pub regions: Arc<RegionClients>,
    /// The authority of the S3 port, if this node has made its own.
    pub ca_file: Option<PathBuf>,
    /// What links to the S3 port and to the console begin with.
    pub s3_url: String,
    pub console_url: String,
    /// Where this node's backends at stores have their blobs.
    pub stores: Vec<StoreLocation>,
    pub absent: Arc<MissingBackends>,
    pub sealer: Arc<Sealer>,
    pub key_health: Arc<KeyHealth>,
    pub groups: Arc<Groups>,
    /// `None` without a `[peer]` section.
    pub authority: Option<Authority>,
    pub node: NodeId,
    /// Whether this node is a gateway, which has no groups.
    pub gateway: bool,
    pub node_name: String,
    pub data_dir: PathBuf,
    pub pool: Arc<PeerPool>,
    pub about: Arc<NodeReporter>,
    pub comparer: Arc<Comparer>,
    /// The torn tail that the start cut from the journal.
    pub cut: Option<TornTail>,
    pub started: Instant,
    /// The bucket that each of the latest requests deleted. Without this, a repeated request would
    /// fail since the bucket is gone, or delete another bucket that has its name by now.
    pub deletions: RecentRequests<BucketId>,
    pub brake: Arc<Brake>,
    pub move_limits: Arc<MoveLimits>,
    /// Until when each of the latest requests released deletions, so that a repeated one does not
    /// extend that.
    pub releases: RecentRequests<TimeMs>,
    pub workers: Arc<Workers>,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

impl AdminContext {
    /// Fails on a gateway, for calls that need the groups of this node.
    pub fn ensure_groups(&self) -> Result<(), Error> {
        match self.gateway {
            false => Ok(()),
            true => Err(Error::Unmet(
                "this node is a gateway, which has no Raft groups: select another node with --admin or --data-dir"
                    .to_owned(),
            )),
        }
    }

    /// Learns how the backends are at this moment, before a request depends on them.
    pub async fn refresh_targets(&self) -> Result<(), Error> {
        let catalog = self.proposer.catalog();
        // From then on this node's rows are as new as the request.
        queries::cluster_status(catalog, Consistency::Linearizable).await?;
        self.backend_sync.refresh(catalog).await
    }

    /// What a backup of this node's rows is made from.
    pub fn backup_source(&self) -> BackupSource {
        let Self { proposer, groups, sealer, authority, .. } = self;
        BackupSource::new(proposer, groups, sealer, authority.as_ref())
    }

    /// Finds out which commands all nodes know.
    pub fn support(&self) -> CommandLevelCheck {
        let Self { proposer, pool, about, groups, .. } = self;
        CommandLevelCheck::new(proposer, pool, about, groups.kinds())
    }

    /// Fails if some node may be unable to apply the command.
    pub async fn ensure_supported(&self, operation: &Operation) -> Result<(), Error> {
        self.support().ensure(operation).await
    }

    /// Commits a command once every node can apply it.
    pub async fn propose(&self, subject: &str, operation: Operation) -> Result<(), Error> {
        self.ensure_groups()?;
        self.propose_anywhere(subject, operation).await.map(drop)
    }

    /// The same on a gateway too.
    pub async fn propose_anywhere(
        &self,
        subject: &str,
        operation: Operation,
    ) -> Result<Response, Error> {
        // During an upgrade, a change goes without its audit record.
        self.ensure_supported(&operation.clone().without_attribution()).await?;
        self.proposer.commit_accepted(subject, GroupId::CONTROL, operation).await
    }
}
