//! Validates version IDs that are not in this cluster's format. A migrated version keeps its ID from the source bucket
//! as an *alias*. Any other ID in a foreign format gets `InvalidArgument`.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{Consistency, ObjectKey, VersionId};

use crate::call::Context;
use crate::error::Error;
use crate::lookup::{self, Manifest};
use crate::query;

/// Refuses an id of another store's form, unless a version of the key can have had it as its alias.
pub async fn check(
    ctx: &Context,
    bucket: &Bucket,
    key: &str,
    text: Option<&str>,
) -> Result<(), Error> {
    let Some(text) = text.filter(|text| is_foreign(bucket, text)) else { return Ok(()) };
    let key = ObjectKey::parse(key).map_err(|_| query::invalid_version(text))?;

    let may_be_alias = Box::pin(has_aliases(ctx, bucket, &key)).await?;
    may_be_alias.then_some(()).ok_or_else(|| query::invalid_version(text))
}

/// The same for a `version-id-marker`. Where versions have aliases, it also refuses 32 digits that are neither
/// a position nor an alias. The shard would take them for a deleted alias, and list the key again.
pub async fn check_marker(
    ctx: &Context,
    bucket: &Bucket,
    key: &str,
    text: Option<&str>,
) -> Result<(), Error> {
    let Some(text) = text else { return Ok(()) };
    let Ok(id) = VersionId::parse(text) else { return check(ctx, bucket, key, Some(text)).await };
    let Ok(key) = ObjectKey::parse(key) else { return Ok(()) };
    if id.is_of_version() || !has_aliases(ctx, bucket, &key).await? {
        return Ok(());
    }

    let selector = query::version(Some(text))?;
    let found = Box::pin(lookup::entry(ctx, bucket.id, &key, selector, Manifest::LeaveOut)).await?;
    found.map(drop).ok_or_else(|| query::invalid_version(text))
}

/// Whether an id has another store's form, and the bucket's rules do not show that it comes from such a store.
fn is_foreign(bucket: &Bucket, text: &str) -> bool {
    let is_migrated = bucket.versioning != Versioning::Off && !bucket.rules.is_ordinary();
    let is_own_form = text == "null" || VersionId::parse(text).is_ok();
    !is_own_form && !is_migrated && !bucket.rules.is_forwarded()
}

async fn has_aliases(ctx: &Context, bucket: &Bucket, key: &ObjectKey) -> Result<bool, Error> {
    let shard = ctx.shard(bucket, key);
    let row =
        queries::shard_bucket(&*ctx.catalog, Consistency::Linearizable, shard, bucket.id).await?;
    Ok(row.is_some_and(|row| row.has_aliases))
}
