//! The last resort of a repair: a migrated object without an intact copy is pointed back at the source bucket of its
//! migration, if that bucket still has the object.

use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_router::migration::Migrator;
use vaultaire_router::migration::evidence::CopyCheck;

use crate::data::DataContext;
use crate::data::source_buckets::failed;

pub async fn revert(
    context: &DataContext,
    migrator: &Migrator,
    copy: Location,
) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let row = queries::blob_row(catalog, Consistency::Stale, copy).await?;
    let Some(BlobState::Live(BlobOwner::Version { bucket, key, .. })) = row.map(|row| row.state)
    else {
        return Ok(());
    };

    let bucket = queries::bucket_by_id(catalog, Consistency::Stale, bucket).await?;
    let Some(bucket) = bucket.filter(|row| row.rules.adoption == Some(AdoptionMode::Owned)) else {
        return Ok(());
    };

    let bucket = migrator.open(bucket).await.map_err(failed)?;
    match bucket.check_copy(&key).await.map_err(failed)? {
        CopyCheck::Damaged(damaged) => bucket.revert(damaged).await.map_err(failed),
        CopyCheck::Passed(_) | CopyCheck::Archived | CopyCheck::Changed => Ok(()),
    }
}
