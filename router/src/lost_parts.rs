//! Keeps a multipart upload from completing into an unreadable object. Metadata that was restored from a backup can
//! list parts that were aborted or replaced after the backup, and whose bytes are deleted.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Part;

use crate::call::Context;
use crate::error::Error;

const CHECKS_IN_FLIGHT: usize = 32;

/// The numbers of the parts without a stored copy. It asks backends only after a restore or a report of damage.
pub async fn numbers(ctx: &Context, parts: &[&Part]) -> Result<BTreeSet<u16>, Error> {
    let mut lost = BTreeSet::new();
    if !are_in_doubt(ctx, parts).await? {
        return Ok(lost);
    }

    for chunk in parts.chunks(CHECKS_IN_FLIGHT) {
        let checks = Vec::from_iter(chunk.iter().map(|part| is_stored(ctx, part)));
        for (part, is_stored) in chunk.iter().zip(try_join_all(checks).await?) {
            if !is_stored {
                lost.insert(part.number);
            }
        }
    }
    Ok(lost)
}

async fn are_in_doubt(ctx: &Context, parts: &[&Part]) -> Result<bool, Error> {
    let catalog = &*ctx.catalog;
    let copies = Vec::from_iter(parts.iter().flat_map(|part| &part.blob.copies).copied());
    let Some(&first) = copies.iter().min() else { return Ok(false) };

    if copies.iter().any(|copy| copy.key.generation < catalog.cluster().generation)
        || queries::cluster_status(catalog, Consistency::Stale).await?.unreconciled_since.is_some()
    {
        return Ok(true);
    }
    if !catalog.supports(PLACEMENT_LEVEL) {
        return Ok(false);
    }

    // An older data directory keeps its generation. Its reconciliation has reported the missing copies.
    let damaged =
        queries::damaged_copies(catalog, Consistency::Stale, first.key.shard, first, 1).await?;
    Ok(damaged.first().is_some_and(|next| copies.iter().any(|copy| copy >= next)))
}

async fn is_stored(ctx: &Context, part: &Part) -> Result<bool, Error> {
    let mut failure = None;

    for copy in &part.blob.copies {
        let key = copy.key.backend_key(ctx.catalog.cluster().cluster);
        let head = async { ctx.registry.get(copy.backend)?.head(&key).await };
        match head.await {
            Ok(_) => return Ok(true),
            Err(error) if error.is_not_found() => {}
            Err(error) => failure = Some(error),
        }
    }

    failure.map_or(Ok(false), |error| Err(error.into()))
}
