//! Clients for other regions. Replication sends through them, and repair fetches lost blobs through
//! them: `holders` finds the regions that have a blob, and `pace` limits the rate of a transfer.

pub mod holders;
pub mod pace;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteBucket, ShardReceipt};
use vaultaire_proto::row::replication::{RecoveryPointNote, Remote};
use vaultaire_proto::{BucketId, BucketName, Catalog, CatalogError, Consistency, Rejection};
use vaultaire_storage::region::client::RegionClient;
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::{Region, RegionError};

/// The timeout for a small request to a remote.
const ANSWER_MAX: Duration = Duration::from_secs(6);

/// Makes the client for a remote.
pub type Connect = Box<dyn Fn(&Remote) -> Result<Arc<dyn Region>, Error> + Send + Sync>;

/// A cache of the clients for remotes, so that their connections are reused.
pub struct RegionClients {
    catalog: Arc<dyn Catalog>,
    connect: Connect,
    known: Mutex<BTreeMap<String, KnownRemote>>,
}

impl Debug for RegionClients {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.known.lock().keys()).finish()
    }
}

impl RegionClients {
    pub fn new(catalog: Arc<dyn Catalog>, connect: Connect) -> Self {
        Self { catalog, connect, known: Mutex::default() }
    }

    /// Clients that reach the S3 ports of remotes.
    pub fn over_s3(catalog: Arc<dyn Catalog>, cipher: Arc<SecretCipher>) -> Self {
        let cluster = catalog.cluster().cluster;
        let connect = move |remote: &Remote| {
            let secret = cipher.decrypt_remote_secret(&remote.name, &remote.encrypted_secret)?;
            let unfit =
                |error| Error::Usage(format!("remote {} cannot be used: {error}", remote.name));
            let region: Arc<dyn Region> = match &remote.foreign_region {
                Some(region) => {
                    Arc::new(ForeignStore::new(remote, region, secret.expose()).map_err(unfit)?)
                }
                None => {
                    Arc::new(RegionClient::new(cluster, remote, secret.expose()).map_err(unfit)?)
                }
            };
            Ok(region)
        };
        Self::new(catalog, Box::new(connect))
    }

    /// An uncached client, for a remote that may not be in the catalog yet.
    pub fn connect(&self, remote: &Remote) -> Result<Arc<dyn Region>, Error> {
        (self.connect)(remote)
    }

    pub fn of(&self, remote: &Remote) -> Result<Arc<dyn Region>, Error> {
        let mut known = self.known.lock();
        if let Some((_, region)) = known.get(&remote.name).filter(|(row, _)| row == remote) {
            return Ok(Arc::clone(region));
        }
        let region = self.connect(remote)?;
        known.insert(remote.name.clone(), (remote.clone(), Arc::clone(&region)));
        Ok(region)
    }

    pub async fn named(&self, name: &str) -> Result<Arc<dyn Region>, Error> {
        self.of(&find(&*self.catalog, name).await?)
    }
}

/// A client, with the row that it was made from.
type KnownRemote = (Remote, Arc<dyn Region>);

/// All remotes. The list is empty until every node supports cross-region replication.
pub async fn all(
    catalog: &dyn Catalog,
    consistency: Consistency,
) -> Result<Vec<Remote>, CatalogError> {
    match queries::knows_regions(catalog, consistency).await? {
        true => queries::remotes(catalog, Consistency::Stale).await,
        false => Ok(Vec::new()),
    }
}

/// Whether this cluster sends to another region, or has received from one.
pub async fn takes_part(catalog: &dyn Catalog) -> Result<bool, CatalogError> {
    let stale = Consistency::Stale;
    Ok(queries::knows_regions(catalog, stale).await?
        && !(queries::remotes(catalog, stale).await?.is_empty()
            && queries::recovery_point_notes(catalog, stale).await?.is_empty()))
}

/// Finds a remote by name. The error for an unknown name lists the existing ones.
pub async fn find(catalog: &dyn Catalog, name: &str) -> Result<Remote, Error> {
    let all = all(catalog, Consistency::Linearizable).await?;
    all.iter().find(|remote| remote.name == name).cloned().ok_or_else(|| {
        let names: Vec<&str> = all.iter().map(|remote| remote.name.as_str()).collect();
        Error::Usage(match names.is_empty() {
            true => format!(
                "no remote is named `{name}`; an operator adds one with `vaultaire replication remote set`"
            ),
            false => format!("no remote is named `{name}`; there are: {}", names.join(", ")),
        })
    })
}

/// The destination of a bucket, which must have an owner of the same name.
pub async fn remote_bucket(
    catalog: &dyn Catalog,
    bucket: BucketId,
    name: BucketName,
) -> Result<RemoteBucket, Error> {
    let missing = |rejection| rejected(&format!("bucket {bucket}"), rejection);
    let row = queries::bucket_by_id(catalog, Consistency::Stale, bucket).await?;
    let owner = row.ok_or_else(|| missing(Rejection::NoSuchBucket))?.owner;
    let user = queries::user(catalog, Consistency::Stale, owner).await?;
    let owner = user.ok_or_else(|| missing(Rejection::NoSuchUser))?.name;
    Ok(RemoteBucket { name, owner, site_epoch: 0, acts_as_owner: false })
}

/// Finds the stored progress report that a sender's receipt acknowledges. It is matched by the receipt's history ID and
/// not by cluster, because a rebuilt sender continues the report of its predecessor.
pub fn note_of<'a>(
    notes: &'a [RecoveryPointNote],
    shown: &ShardReceipt,
) -> Option<&'a RecoveryPointNote> {
    notes.iter().find(|note| {
        note.shard == shown.shard
            && note.receipt.history == shown.receipt.history
            && note.receipt.round >= shown.receipt.round
    })
}

/// Sends a small request, with a short timeout.
pub async fn ask(region: &dyn Region, request: RegionRequest) -> Result<RegionAnswer, RegionError> {
    let late = format!("it has not answered within {} s", ANSWER_MAX.as_secs());
    timeout(ANSWER_MAX, region.ask(request, None))
        .await
        .unwrap_or(Err(RegionError::Unreachable(late)))
}
