//! Records in the access log that a drain or a repair has taken an object to another tier. Cost accounting would
//! otherwise keep pricing the object in a tier that no longer holds it.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Location, VersionEntry};
use vaultaire_proto::row::{BackendRow, BlobOwner};
use vaultaire_proto::{BackendId, Consistency};

use crate::data::DataContext;
use crate::data::versions::blobs_of;

/// Call this after `new` has replaced a copy on the backend `former`.
pub async fn note_replacement(
    context: &DataContext,
    owner: &BlobOwner,
    former: BackendId,
    new: Location,
) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let Some(notes) = context.notes.as_ref().filter(|_| former != new.backend) else {
        return Ok(());
    };
    let BlobOwner::Version { bucket, key, .. } = owner else { return Ok(()) };

    let backends = queries::backends(catalog, Consistency::Stale).await?;
    let tier_of = |id| backends.iter().find(|row| row.id == id).map(BackendRow::tier);
    let Some(tier) = tier_of(new.backend).filter(|tier| tier_of(former) != Some(*tier)) else {
        return Ok(());
    };

    // The access log covers only current versions, and one record stands for all parts.
    let current =
        queries::version(catalog, Consistency::Linearizable, *bucket, key.clone(), None).await?;
    let Some(version) = current.and_then(VersionEntry::object) else { return Ok(()) };
    let blobs = blobs_of(&version);
    let Some(first) = blobs.first().filter(|blob| blob.copies.contains(&new)) else {
        return Ok(());
    };

    // An object with copies in several tiers must not be priced in the cheaper one.
    let mut copies = first.copies.iter();
    let has_arrived = copies.all(|copy| tier_of(copy.backend) == Some(tier));
    if !has_arrived && context.targets.hot_tier().as_deref() != Some(tier) {
        return Ok(());
    }

    if let Some(row) = queries::bucket_by_id(catalog, Consistency::Stale, *bucket).await? {
        notes.moved(context.proposer.clock().now(), row.name.as_str(), key.as_str(), tier);
    }
    Ok(())
}
