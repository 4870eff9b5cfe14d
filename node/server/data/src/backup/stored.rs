//! Writes, lists and moves the metadata backups on the cluster's own backends. Their keys are outside the prefixes that
//! garbage collection lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::tier_prices::TierPrices;
use vaultaire_proto::{BackendKey, ClusterId, Consistency, TimeMs};
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names;
use vaultaire_storage::backend::{Backend, BlobAttributes, collect};
use vaultaire_storage::error::{Class, Error as StorageError};
use vaultaire_storage::registry::Registry;

use crate::backup::BackupContext;
use crate::backup::changes::{self, StoredObject};
use crate::backup::create::{BackupOptions, BackupSource};
use crate::backup::file::{HEADER_BYTES_MAX, Header};

/// How many chunks of a backup are buffered for a slow backend.
const PIECES_MAX: usize = 8;

fn prefix(cluster: ClusterId) -> String {
    format!("b/{cluster}/")
}

/// The backups on one backend, the oldest first.
pub async fn stored(
    backend: &Arc<dyn Backend>,
    cluster: ClusterId,
) -> Result<Vec<StoredObject>, Error> {
    changes::list(backend, &prefix(cluster)).await
}

/// The first line of a stored backup. `None`: it is corrupt or gone.
pub async fn header(
    backend: &Arc<dyn Backend>,
    backup: &StoredObject,
) -> Result<Option<Header>, Error> {
    let range = 0..HEADER_BYTES_MAX.min(backup.size_bytes);
    if range.is_empty() {
        return Ok(None);
    }

    let read = async { collect(backend.get(&backup.key, Some(range)).await?.stream).await };
    match read.await {
        Ok(bytes) => Ok(Header::parse(&bytes)),
        Err(error) if matches!(error.class(), Class::Corrupt | Class::Missing) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Stores a new backup on one backend.
pub async fn store(
    source: &BackupSource,
    backend: &Arc<dyn Backend>,
    options: BackupOptions,
    taken_at: TimeMs,
) -> Result<StoredObject, Error> {
    let key = BackendKey::parse(&format!("{}{}", prefix(source.cluster.cluster), taken_at.0))
        .map_err(|invalid| Error::engine("a backup", invalid))?;
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    let body = ReceiverStream::new(received).map(|piece: Result<_, Error>| {
        piece.map_err(|error| StorageError::Body { source: error.into() })
    });
    let written = async {
        let written = source.write(options, &pieces).await;
        if let Err(error) = written {
            // Ending the stream with an error makes the backend discard the partial backup.
            let _ = pieces.send(Err(error)).await;
        }
        drop(pieces);
    };
    let attributes = BlobAttributes::default();
    let stored = backend.put(&key, &attributes, None, Box::pin(body));
    let (stored, ()) = tokio::join!(stored, written);
    Ok(StoredObject { size_bytes: stored?.size_bytes, key, taken_at })
}

/// Moves the full and incremental backups from one tier to another, and returns the number of full backups. Each is
/// deleted from its source once its copy is complete.
pub async fn move_all(
    proposer: &Proposer,
    registry: &Registry,
    from: &str,
    to: &str,
) -> Result<u64, Error> {
    let cluster = proposer.catalog().cluster().cluster;
    let rows = queries::backends(proposer.catalog(), Consistency::Linearizable).await?;
    let of_tier = |tier: &str| {
        let own = rows.iter().filter(|row| row.tier() == tier && !row.state.is_gone());
        own.filter_map(|row| registry.get(row.id).ok()).collect::<Vec<_>>()
    };
    let mut target = None;
    for backend in of_tier(to) {
        if target.is_none() && stored(&backend, cluster).await.is_ok() {
            target = Some(backend);
        }
    }

    let mut moved = 0;
    for source in of_tier(from) {
        let (backups, changes) = match movable(&source, cluster).await {
            Ok(found) => found,
            // A node that is down must not hold up the others.
            Err(error) => {
                tracing::warn!(backend = source.name(), %error, "it is not known whether the backend holds backups, so none were moved");
                continue;
            }
        };

        for object in backups.iter().chain(&changes) {
            let unreachable = || Error::Unmet(format!("no backend of {to} answers this node"));
            move_object(&source, target.as_ref().ok_or_else(unreachable)?, object).await?;
        }
        moved += backups.len() as u64;
    }
    Ok(moved)
}

/// The full and the incremental backups to move. A disk keeps its default backups: its node repairs itself
/// from them, and they may be unencrypted.
async fn movable(
    source: &Arc<dyn Backend>,
    cluster: ClusterId,
) -> Result<(Vec<StoredObject>, Vec<StoredObject>), Error> {
    let mut backups = stored(source, cluster).await?;
    let mut changes = changes::list(source, &changes::prefix(cluster)).await?;
    if !source.kind().is_of_node() {
        return Ok((backups, changes));
    }

    let mut is_scheduled = BTreeMap::new();
    for backup in &backups {
        let header = header(source, backup).await?;
        is_scheduled.insert(backup.taken_at, header.is_some_and(|header| !header.chain.is_default));
    }

    let is_of_scheduled_chain = |object: &StoredObject| {
        is_scheduled
            .range(..=object.taken_at)
            .next_back()
            .is_some_and(|(_, is_scheduled)| *is_scheduled)
    };
    backups.retain(is_of_scheduled_chain);
    changes.retain(is_of_scheduled_chain);
    Ok((backups, changes))
}

async fn move_object(
    source: &Arc<dyn Backend>,
    target: &Arc<dyn Backend>,
    object: &StoredObject,
) -> Result<(), Error> {
    match target.head(&object.key).await {
        Ok(found) if found.size_bytes == object.size_bytes => {}
        // Another disk has stored its backup in the same millisecond.
        Ok(_) => return Ok(()),
        Err(error) if error.is_not_found() => {
            let body = source.get(&object.key, None).await?.stream;
            target
                .put(&object.key, &BlobAttributes::default(), Some(object.size_bytes), body)
                .await?;
        }
        Err(error) => return Err(error.into()),
    }

    source.identify().await?;
    source.delete(&object.key).await?;
    Ok(())
}

pub async fn list(
    ctx: &BackupContext,
    _: admin::ListBackupsRequest,
) -> Result<admin::ListBackupsResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let cluster = catalog.cluster().cluster;
    let mut backups = Vec::new();
    let mut destinations = ctx.keeper.destinations();
    let mut failures = BTreeMap::new();
    for backend in ctx.registry.all() {
        // An unresponsive backend must not hide the backups on the others.
        let listed = readable(&backend, cluster).await.unwrap_or_else(|error| {
            failures.insert(format!("{}{}", names::BACKENDS, backend.name()), error.to_string());
            Vec::new()
        });
        for found in listed {
            backups.push(admin::Backup {
                backend: format!("{}{}", names::BACKENDS, backend.name()),
                key: found.key.to_string(),
                taken_at_ms: found.taken_at.0,
                size_bytes: found.size_bytes,
            });
        }
    }

    // The backup worker knows which backups it wrote, but not whether they still exist.
    for destination in destinations.iter_mut().filter(|one| one.restorable_until_ms > 0) {
        if backups.iter().all(|backup| backup.backend != destination.backend) {
            let failure = failures.remove(&destination.backend);
            mark_unrestorable(destination, failure);
        }
    }

    backups.sort_unstable_by_key(|backup| std::cmp::Reverse(backup.taken_at_ms));
    let status = queries::cluster_status(catalog, Consistency::Stale).await?;
    let retained = retained_data(&ctx.proposer).await?;
    Ok(admin::ListBackupsResponse {
        backups,
        kept_ms: status.kept_for_backups_ms,
        kept_blobs: retained.blobs,
        kept_bytes: retained.size_bytes,
        kept_nano_usd: retained.month_nano_usd,
        released_until_ms: status.released_until.map(|until| until.0),
        destinations,
    })
}

/// A failed disk can still list small blobs from memory, so it must prove its identity first.
async fn readable(
    backend: &Arc<dyn Backend>,
    cluster: ClusterId,
) -> Result<Vec<StoredObject>, Error> {
    if backend.kind().is_of_node() {
        backend.identify().await?;
    }
    stored(backend, cluster).await
}

fn mark_unrestorable(destination: &mut admin::BackupDestination, failure: Option<String>) {
    destination.restorable_until_ms = 0;
    destination.has_log_mirror = false;

    if destination.problem.is_empty() {
        destination.problem = failure.unwrap_or_else(|| {
            "its backups are missing; check `vaultaire backend list`".to_owned()
        });
    }
}

/// The deleted data that is retained only for backups, with all its copies.
#[derive(Clone, Copy, Debug)]
pub struct RetainedData {
    pub blobs: u64,
    pub size_bytes: u64,
    /// `None`: some of it is in a tier without a price.
    pub month_nano_usd: Option<u64>,
}

pub async fn retained_data(proposer: &Proposer) -> Result<RetainedData, Error> {
    let (catalog, stale) = (proposer.catalog(), Consistency::Stale);
    let mut retained = RetainedData { blobs: 0, size_bytes: 0, month_nano_usd: Some(0) };
    if queries::cluster_status(catalog, stale).await?.kept_for_backups_ms == 0 {
        return Ok(retained);
    }

    let prices = TierPrices::read(catalog, stale).await?;
    let price = |row: &BackendRow| {
        let class = prices.of(row.tier())?;
        Some((u128::try_from(class.tier().storage.0).ok()?, class.book.gigabyte.bytes()))
    };
    let now = proposer.clock().now();
    for row in queries::backends(catalog, stale).await? {
        let mut size_bytes = 0_u64;
        for shard in proposer.shards().filter(|_| !row.state.is_gone()) {
            let reader = BulkReader { proposer, shard, consistency: stale };
            let totals = reader.retained_totals(row.id, now).await?;
            retained.blobs += totals.blobs;
            size_bytes += totals.size_bytes;
        }
        retained.size_bytes += size_bytes;

        let cost = price(&row)
            .map(|(storage, gigabyte)| u128::from(size_bytes) * storage / u128::from(gigabyte));
        // Without the price of one backend, the sum would be too small.
        let cost = if size_bytes == 0 { Some(0) } else { cost };
        retained.month_nano_usd = retained
            .month_nano_usd
            .zip(cost)
            .map(|(sum, cost)| sum.saturating_add(u64::try_from(cost).unwrap_or(u64::MAX)));
    }
    Ok(retained)
}
