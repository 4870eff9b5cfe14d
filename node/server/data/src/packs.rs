//! Admin calls for packs. A pack stores many small objects (its members) in one blob, so that they share a tier's
//! request fees and minimum object size. `gathering` batches the objects that move to a tier, and `compaction` rewrites
//! packs whose members were partly deleted. Both use the `writer`.

pub mod writer;
pub mod gathering;
pub mod compaction;
mod damaged;
mod spill;
pub mod member;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::pack::{ERASE_WITHIN_MS, Packing};
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_router::pack_tiers::PackTiers;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::backends::sync::BackendSync;
use crate::buckets;

/// The context of the admin calls for packs.
#[derive(Debug)]
pub struct PacksContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub targets: Arc<BackendSelector>,
    pub backend_sync: Arc<BackendSync>,
}

handlers! {
    context: PacksContext;
    GetPackingRequest => get, reads;
    SetPackingRequest => set, |request| Effect::on(&request.bucket);
}

async fn get(
    ctx: &PacksContext,
    request: admin::GetPackingRequest,
) -> Result<admin::GetPackingResponse, Error> {
    let packing = names::find_bucket(&ctx.proposer, &request.bucket).await?.rules.packing;
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let tiers = PackTiers::read(ctx.proposer.catalog(), &ctx.targets).await?;
    Ok(admin::GetPackingResponse {
        packs: packing.since.is_some(),
        erase_within_ms: packing.erase_within_ms.unwrap_or(ERASE_WITHIN_MS),
        tiers: tiers.of(packing).map(|tier| format!("{}{}", names::TIERS, tier.name)).collect(),
    })
}

async fn set(
    ctx: &PacksContext,
    request: admin::SetPackingRequest,
) -> Result<admin::SetPackingResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let former = bucket.rules.packing;
    let erase_within_ms = request.erase_within_ms.or(former.erase_within_ms).filter(|ms| *ms > 0);
    // Cost accounting assumes that all moves after `since` were packed, but moves to archives were not until now.
    let opens_archives = former.erase_within_ms.is_some() && erase_within_ms.is_none();
    let since = former.since.filter(|_| !opens_archives).unwrap_or(ctx.proposer.clock().now());
    let since = request.packs.unwrap_or(former.since.is_some()).then_some(since);
    buckets::change(
        &ctx.control,
        &bucket,
        BucketChange::Packing(Packing { since, erase_within_ms }),
    )
    .await?;
    Ok(admin::SetPackingResponse {})
}

/// Describes a pack. `None`: the object is in no pack, or the pack has become garbage meanwhile.
pub async fn describe(
    catalog: &dyn Catalog,
    pack: Option<Location>,
) -> Result<Option<admin::Pack>, Error> {
    let Some(pack) = pack else { return Ok(None) };
    let row = queries::blob_row(catalog, Consistency::Stale, pack).await?;
    let Some(BlobRow { size_bytes, state: BlobState::Pack(usage), .. }) = row else {
        return Ok(None);
    };
    let key = pack.key.backend_key(catalog.cluster().cluster).to_string();
    Ok(Some(admin::Pack {
        key,
        size_bytes,
        live_members: usage.live_members,
        live_bytes: usage.live_bytes,
    }))
}

/// Adjusts a bucket's price book to whether an object is actually in a pack, since it may have moved under earlier
/// settings.
pub fn book_as_stored(book: &Book, tier: Option<usize>, pack: Option<Location>) -> Cow<'_, Book> {
    let mut book = Cow::Borrowed(book);
    if let Some(tier) = tier.filter(|tier| book.tiers[*tier].takes_packs != pack.is_some()) {
        book.to_mut().tiers[tier].takes_packs = pack.is_some();
    }
    book
}
