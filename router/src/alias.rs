//! Keeps `InvalidArgument` for a version id that only looks like the alias of a migrated version.

use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{ObjectKey, VersionId};

use crate::call::Context;
use crate::error::Error;
use crate::lookup::{self, Manifest};
use crate::query;

/// Whether an id is invalid in this bucket unless a version has it as its alias. Only a bucket that is known to
/// come from another store can once have had an id of that store's form.
pub fn must_exist(bucket: &Bucket, text: &str) -> bool {
    let is_migrated = bucket.versioning != Versioning::Off && !bucket.rules.is_ordinary();
    let is_own_form = text == "null" || VersionId::parse(text).is_ok();
    !is_own_form && !is_migrated && !bucket.rules.is_forwarded()
}

/// For requests that succeed if the version is absent.
pub async fn check(
    ctx: &Context,
    bucket: &Bucket,
    key: &str,
    text: Option<&str>,
) -> Result<(), Error> {
    let Some(text) = text.filter(|text| must_exist(bucket, text)) else { return Ok(()) };
    let key = ObjectKey::parse(key).map_err(|_| query::invalid_version(text))?;
    let selector = query::version(Some(text))?;

    let found = Box::pin(lookup::entry(ctx, bucket.id, &key, selector, Manifest::LeaveOut)).await?;
    found.map(drop).ok_or_else(|| query::invalid_version(text))
}
