//! Asynchronous replication of buckets to other regions, which are separate clusters, and to other S3 services.
//!
//! Operators configure `remotes` and `rules`. `apply` then queues a row for each version to replicate. The `sender` on
//! each shard's leader runs a `shipment` (a sending task) for each remote. Its `board` schedules the rows, and a
//! `transfer` sends one. `failback` decides when clients may return to a region after an outage. The clients for
//! remotes are in `region_clients`.

pub mod remotes;
pub mod rejoin;
pub mod rules;
pub(crate) mod listing;
pub(crate) mod mixing;
pub mod cost;
pub mod foreign;

pub mod sender;
pub mod shipment;
mod destination;
mod restores;
mod lineage;
mod forwarding;
pub mod board;
pub mod transfer;
pub mod newest;

pub mod status;
pub mod gaps;
pub(crate) mod filling;
pub(crate) mod site_health;
mod directions;
pub mod failed;
pub mod compare;
pub mod moving;
pub(crate) mod stored_switchovers;
pub mod failback;

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::region_clients::RegionClients;
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::health::ClusterHealth;

/// The context of the admin calls for remotes and replication rules.
#[derive(Debug)]
pub struct ReplicationContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub cipher: Arc<SecretCipher>,
    pub regions: Arc<RegionClients>,
    pub reader: ObjectReader,
    pub objects: InternalBucket,
    pub health: Arc<dyn ClusterHealth>,
    pub failback: Arc<failback::Failback>,
    /// The certificate authority of the S3 port, if this node has made its own.
    pub ca_file: Option<PathBuf>,
    /// `replication.require_remote`.
    pub requires_remote: bool,
    /// `gc.brake_percent`.
    pub guard_percent: u32,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}
