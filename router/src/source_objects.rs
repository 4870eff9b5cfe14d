//! Looks up versions and tags in an adopted bucket, whose objects may still be in its source bucket.

use http::{HeaderMap, StatusCode};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::state::pending_write_back;
use vaultaire_proto::{BucketId, Consistency, ObjectKey};
use vaultaire_storage::source_bucket::{self, SourceRequest};

use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::source_connections::SourceConnection;
use crate::{key_readings, query, source_errors};

/// The tags of an object, for a policy with conditions on tags. A missing object has none.
pub async fn tags(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<Vec<(String, String)>, Error> {
    let mut row = None;
    if !bucket.rules.is_forwarded() {
        row = selected(ctx, bucket, key, version).await?.and_then(VersionEntry::object);
        if row.as_ref().is_none_or(pending_write_back::needs_write_back) {
            return Ok(row.map(|row| row.attributes.tags).unwrap_or_default());
        }
    }
    let version = row.as_ref().and_then(Version::source_id).or(version);

    // A key with `..` may resolve to a path outside the bucket, and has not been checked yet.
    key_readings::other_readings(key.as_str())?;
    let source_bucket = ctx.source_connection(bucket).await?;
    Ok(source_tags(&source_bucket, key, version).await?.0)
}

/// The tags at the source bucket, with the headers of its response.
pub(crate) async fn source_tags(
    source_bucket: &SourceConnection,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<(Vec<(String, String)>, HeaderMap), Error> {
    let version = version.map(|id| ("versionId", id));
    let query = [("tagging", "")].into_iter().chain(version).collect();
    let request = SourceRequest { key: key.as_str(), query, ..SourceRequest::default() };
    match source_bucket.send(request).await {
        Ok(answer) => {
            let (head, body) = answer.into_parts();
            let document = source_bucket::whole(body).await.map_err(source_errors::error)?;
            Ok((
                source_bucket::documents::tags(&document).map_err(source_errors::error)?,
                head.headers,
            ))
        }
        Err(error)
            if error.status() == StatusCode::NOT_FOUND || error.is(Code::MethodNotAllowed) =>
        {
            Ok((Vec::new(), HeaderMap::new()))
        }
        Err(error) => Err(error),
    }
}

/// The entry that a request names. An invalid version id names none, and the operation refuses it.
pub async fn selected(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<Option<VersionEntry>, Error> {
    let version = version.filter(|_| bucket.versioning != Versioning::Off);
    let Ok(selector) = query::version(version) else { return Ok(None) };
    entry(ctx, bucket.id, key, selector).await
}

/// The selected entry of a key or its newest one, without the parts of a large object.
pub(crate) async fn entry(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
) -> Result<Option<VersionEntry>, Error> {
    Ok(queries::version_without_parts(
        &*ctx.catalog,
        Consistency::Linearizable,
        bucket,
        key.clone(),
        selector,
    )
    .await?)
}
