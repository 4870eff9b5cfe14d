//! The parts of a node that inventories, PostgreSQL loads and cost reports depend on.

use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_data::accesses::history::AccessHistory;
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::NodeId;
use vaultaire_router::local::LocalClient;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::control::ControlPlane;

/// The savings that tiering plans have recorded. Analytics reports them without depending on the
/// planner. `None` means that nothing was planned yet.
pub trait SavingsLedger: Debug + Send + Sync {
    /// The savings of the cluster's own buckets.
    fn own_savings(&self) -> BoxFuture<'_, Result<Option<Savings>, Error>>;

    /// The savings of all buckets, adopted ones included.
    fn savings(&self) -> BoxFuture<'_, Result<Option<Savings>, Error>>;
}

/// What inventories, database loads and cost reports need.
#[derive(Debug)]
pub struct AnalyticsContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub cipher: Arc<SecretCipher>,
    /// Calls the S3 service within the process, on behalf of the cluster.
    pub s3: LocalClient,
    pub groups: Arc<Groups>,
    pub targets: Arc<BackendSelector>,
    pub history: AccessHistory,
    pub has_access_log: bool,
    pub ledger: Arc<dyn SavingsLedger>,
    /// Held while an inventory is written or a database is loaded.
    pub nightly_work: Mutex<()>,
    pub node: NodeId,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}
