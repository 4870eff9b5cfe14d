//! The blobs on a lost disk that the metadata does not know. After a restore or a quorum recovery, they
//! may be acknowledged objects. They are copied unchanged, under the same keys, to a backend in use:
//! `catalog reconcile` and `catalog salvage` then examine them like any other blob without a row.

use std::path::PathBuf;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendRow, CopyPolicy};
use vaultaire_proto::{BackendId, BlobKey};
use vaultaire_runtime::admin;
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX, ListedBlob};
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::error::Error as StorageError;

use super::{FRESH, Sender};
use crate::backends::blob_copy::{self, CopyError};
use crate::data::DataContext;
use crate::repair::lost_copies::LostCopies;

const NOT_COPIED: &str = "the metadata does not know it";

/// Whether the metadata may have been reset to an earlier state since the disk was last reconciled.
pub async fn may_exist(context: &DataContext, directory: PathBuf) -> Result<bool, Error> {
    let catalog = context.proposer.catalog();
    if queries::cluster_status(catalog, FRESH).await?.unknown_since.is_some() {
        return Ok(true);
    }

    let found = tokio::task::spawn_blocking(move || identity::found_at(&directory)).await;
    let generation = found.ok().and_then(Result::ok).flatten().map(|found| found.generation());
    Ok(generation != Some(catalog.cluster().generation))
}

/// Sends one answer for each unknown blob.
pub async fn report(
    copies: &LostCopies<'_>,
    backend: BackendId,
    copies_them: bool,
    answers: &Sender,
) -> Result<(), Error> {
    let catalog = copies.context.proposer.catalog();
    let disk = copies.disk.get(backend)?;
    let rows = queries::backends(catalog, FRESH).await?;
    let prefix = format!("w/{}/", catalog.cluster().cluster);
    let mut after = None;

    loop {
        let page = disk.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await?;
        let Some(last) = page.last() else { return Ok(()) };
        after = Some(last.key.clone());

        for listed in page {
            if is_known(copies.context, &listed, &rows).await? {
                continue;
            }

            let problem = if copies_them {
                copy(copies, &*disk, &listed).await.err().map(|error| error.to_string())
            } else {
                Some(NOT_COPIED.to_owned())
            };
            let blob = admin::Loss {
                object_key: listed.key.to_string(),
                size_bytes: listed.size_bytes,
                ..admin::Loss::default()
            };
            let answer = admin::RecoveredBlob {
                blob: Some(blob),
                problem: problem.unwrap_or_default(),
                is_unknown: true,
            };

            // A failed send means that the caller has left.
            if answers.send(Ok(answer)).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// The copies that one upload writes share their key, so a row on any backend identifies the blob.
async fn is_known(
    context: &DataContext,
    listed: &ListedBlob,
    rows: &[BackendRow],
) -> Result<bool, Error> {
    let catalog = context.proposer.catalog();
    let key = BlobKey::from_backend_key(&listed.key, catalog.cluster().cluster);
    let has_shard = |key: &BlobKey| context.proposer.shards().any(|shard| shard == key.shard);
    let Some(key) = key.filter(has_shard) else { return Ok(true) };

    for row in rows {
        if queries::blob_row(catalog, FRESH, Location { backend: row.id, key }).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn copy(
    copies: &LostCopies<'_>,
    disk: &dyn Backend,
    listed: &ListedBlob,
) -> Result<(), Error> {
    let DataContext { registry, targets, .. } = copies.context;
    let one = CopyPolicy { count: 1, ..CopyPolicy::default() };
    let chosen = targets.hot_tier().map(|tier| targets.choose_in_tier(registry, &tier, &[], one));
    let to = chosen.and_then(Result::ok).and_then(|backends| backends.first().copied());
    let to = to.ok_or_else(|| Error::Unmet("no backend accepts new objects".to_owned()))?;

    copies.throttle.take(listed.size_bytes).await;
    let label = disk.describe(&listed.key).await?.attributes;
    let bytes = disk.get(&listed.key, None).await?.stream;

    match blob_copy::store(&*registry.get(to)?, &listed.key, &label, listed.size_bytes, bytes).await
    {
        Ok(()) | Err(CopyError::Other(Error::Storage(StorageError::AlreadyExists { .. }))) => {
            Ok(())
        }
        Err(CopyError::Source(error)) => Err(error.into()),
        Err(CopyError::Other(error)) => Err(error),
    }
}
