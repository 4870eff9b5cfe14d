//! Repairs a blob that has no intact copy from its move source, which is the old copy that a move has released. Garbage
//! collection keeps that source until the blob has an intact copy again (`garbage/successors.rs`).
//!
//! Garbage never becomes live again: the bytes are copied under a new key, as in every repair.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::{BackendId, Catalog, Consistency};
use vaultaire_storage::error::Error as StorageError;

use crate::backends::blob_copy::CopyError;
use crate::backends::blob_label;
use crate::backends::condition::is_in_cloud;
use crate::region_clients::holders::RetryDelays;
use crate::repair::blob_repair::{BlobRepair, RepairOutcome};
use crate::repair::retries::PAID_RETRY_AFTER_MAX;

/// The move sources of the blob that has this live copy.
pub async fn sources_of(catalog: &dyn Catalog, copy: Location) -> Result<Vec<MoveSource>, Error> {
    // A gateway may ask a node of an earlier release, which does not know the query.
    if queries::cluster_status(catalog, Consistency::Stale).await?.command_level
        < MOVE_SOURCES_LEVEL
    {
        return Ok(Vec::new());
    }
    Ok(queries::sources_of(catalog, Consistency::Stale, copy.key.shard, copy).await?)
}

#[derive(Debug)]
pub struct MoveSources {
    /// The backoffs of corrupt sources, because each attempt may pay for reading one whole.
    corrupt: RetryDelays<Location>,
}

impl Default for MoveSources {
    fn default() -> Self {
        Self { corrupt: RetryDelays::new(PAID_RETRY_AFTER_MAX) }
    }
}

impl MoveSources {
    /// Replaces a copy that is corrupt, missing or on a lost backend, if a source of it is intact.
    /// `None`: there is no such source.
    pub async fn repair(&self, repair: &BlobRepair<'_>) -> Option<RepairOutcome> {
        self.try_sources(repair).await.unwrap_or_else(|error| {
            tracing::warn!(copy = ?repair.copy, %error, "repair from the source of a move failed; will retry");
            Some(RepairOutcome::Failed)
        })
    }

    async fn try_sources(&self, repair: &BlobRepair<'_>) -> Result<Option<RepairOutcome>, Error> {
        let BlobRepair { context, shard, copy, .. } = *repair;
        let catalog = context.proposer.catalog();

        let sources = sources_of(catalog, copy).await?.into_iter().map(|source| source.location);
        let mut sources: Vec<_> = sources.filter(|one| self.corrupt.why(one).is_none()).collect();
        if sources.is_empty() {
            return Ok(None);
        }
        sources.sort_by_key(|source| is_in_cloud(&context.registry, *source));

        let Some(blob) = queries::blob_of(catalog, Consistency::Stale, shard, copy).await? else {
            return Ok(Some(RepairOutcome::Superseded));
        };
        let preferred = destination(repair, &blob).await?;

        let mut failure = None;
        for source in sources {
            // If the blob's tier takes no copy, the backend of the source gets one.
            let fallback = Some(source.backend).filter(|backend| Some(*backend) != preferred);

            for to in preferred.into_iter().chain(fallback) {
                match repair.copy_from(&context.registry, &blob, source, to).await {
                    Ok(lease) => {
                        tracing::warn!(?copy, ?source, %to, "a corrupt or missing copy is replaced from the source of its move");
                        match repair.commit_copy(&blob, to, lease, &[copy]).await {
                            Ok(outcome) => return Ok(Some(outcome)),
                            Err(error) => failure = Some(error),
                        }
                    }
                    Err(CopyError::Source(error)) if error.is_not_found() => break,
                    Err(CopyError::Source(error @ StorageError::Corrupt { .. })) => {
                        tracing::warn!(?source, %error, "the source of a move is corrupt");
                        self.corrupt.failed(source, "the source is corrupt");
                        break;
                    }
                    // The source may be intact, so the repair must be tried again.
                    Err(CopyError::Source(error)) => {
                        failure = Some(error.into());
                        break;
                    }
                    Err(CopyError::Other(error)) => failure = Some(error),
                }
            }
        }
        failure.map_or(Ok(None), Err)
    }
}

async fn destination(repair: &BlobRepair<'_>, blob: &Blob) -> Result<Option<BackendId>, Error> {
    if !repair.states.leaving.contains(&repair.copy.backend) {
        return Ok(Some(repair.copy.backend));
    }

    let catalog = repair.context.proposer.catalog();
    match blob_label::version_of(catalog, Consistency::Stale, &repair.owner).await? {
        Some(version) => repair.place_for(blob, &version).await,
        None => Ok(None),
    }
}
