//! Determines whether the loss of some backends would also destroy deleted data that is retained for backups.

use std::collections::BTreeSet;

use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Garbage;
use vaultaire_proto::{BackendId, Consistency, TimeMs};

use crate::data::retention::Retention;
use crate::decommission::DecommissionContext;
use crate::repair::retained::blobs::RetainedReader;

const WARNING: &str =
    "deleted objects that backups retain may have no other copy, and could no longer be restored";

/// The warning for an operator, if a retained blob has no undamaged copy on another backend that answers.
pub async fn warning(
    ctx: &DecommissionContext,
    going: &[BackendId],
    answering: &BTreeSet<BackendId>,
) -> Result<Option<&'static str>, Error> {
    let Some(retention) = Retention::current(&ctx.proposer, 0).await? else { return Ok(None) };
    let others = Vec::from_iter(answering.iter().copied().filter(|id| !going.contains(id)));

    for shard in ctx.proposer.shards() {
        let reader = RetainedReader::open(&ctx.proposer, shard, retention).await?;
        for &backend in going {
            if has_last_copy(&reader, backend, &others).await? {
                return Ok(Some(WARNING));
            }
        }
    }
    Ok(None)
}

async fn has_last_copy(
    reader: &RetainedReader<'_>,
    backend: BackendId,
    others: &[BackendId],
) -> Result<bool, Error> {
    let retention = reader.retention;
    let mut after = Garbage {
        ready_at: retention.expired,
        location: first_location(backend),
        size_bytes: 0,
        moved: false,
    };

    loop {
        let page = queries::garbage_after(
            reader.rows.proposer.catalog(),
            Consistency::Stale,
            reader.rows.shard,
            after,
            TimeMs(u64::MAX - 1),
            queries::PAGE,
        )
        .await?;
        let Some(&last) = page.last() else { return Ok(false) };
        after = last;

        let rows = reader.rows.blob_rows(page.iter().map(|one| one.location).collect()).await?;
        for (Garbage { location, moved, .. }, row) in page.into_iter().zip(rows) {
            let Some(row) = row.filter(|row| retention.covers(location, row)) else { continue };
            let blob = reader.blob_of(location, &row).await?;

            let is_needed =
                (!moved || blob.has_known_copies()) && !retention.is_internal(blob.bucket);
            let survives = blob
                .copies
                .iter()
                .any(|copy| !copy.is_damaged && others.contains(&copy.location.backend));
            if is_needed && !survives {
                return Ok(true);
            }
        }
    }
}
