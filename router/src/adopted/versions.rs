//! Serves the *originals* of a versioned, migrating bucket: the versions whose data is still in the source bucket.
//! The catalog decides which version a request means, and the source bucket is asked for exactly that one.

use std::sync::Arc;

use http::HeaderMap;
use vaultaire_proto::command::migration::Occasion;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Bucket;

use crate::access::{self, Wanted};
use crate::adopted::originals;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::migration::{self, MigratingBucket};
use crate::operation::S3Operation;
use crate::reply::Reply;
use crate::{headers, object_lock, ops, source_objects};

/// The version that a request names, if it is an original.
pub async fn original(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
) -> Result<Option<Version>, Error> {
    let entry =
        source_objects::selected(ctx, bucket, call.object_key()?, call.query.get("versionId"))
            .await?;
    Ok(entry.and_then(VersionEntry::object).filter(Version::is_original))
}

pub async fn read(
    ctx: &Arc<Context>,
    call: &mut Call,
    bucket: Bucket,
    original: &Version,
) -> Result<Reply, Error> {
    let reads_lock =
        matches!(call.operation, S3Operation::GetObjectRetention | S3Operation::GetObjectLegalHold);
    if reads_lock && bucket.rules.lock.is_some() && !original.has_unread_locks() {
        let bucket = access::bucket(ctx, call).await?;
        access::check(ctx, &bucket, Wanted::of(call).on_version(Some(original))).await?;
        return ops::object_lock::show(call, &original.attributes.guards);
    }

    let outcome = originals::read_original(ctx, call, original).await;
    let is_changed = match &outcome {
        Ok(reply) => migration::etag_in(reply.headers()).is_some_and(|etag| etag != original.etag),
        Err(error) => error.is(Code::NoSuchKey) || error.is(Code::NoSuchVersion),
    };
    if !is_changed {
        return outcome;
    }

    let owned = MigratingBucket::open(ctx, bucket).await?;
    owned.observe(call.object_key()?, Occasion::Doubt).await?;
    let message = "This version was changed directly in the source bucket; an operator can resolve \
        that with `vaultaire adopt resolve`.";
    Err(Error::with(Code::ServiceUnavailable, message))
}

/// Reads the requested version from the source bucket, after a read of the cluster's copy has failed.
pub async fn read_moved(ctx: &Context, call: &mut Call, bucket: &Bucket) -> Option<Reply> {
    let key = call.key.as_ref()?;
    let entry =
        source_objects::selected(ctx, bucket, key, call.query.get("versionId")).await.ok()??;
    let moved = entry.object().filter(|version| version.id.is_imported())?;

    call.row = Some(bucket.clone());
    let reply = originals::read_original(ctx, call, &moved).await.ok()?;
    (migration::etag_in(reply.headers()) == Some(moved.etag)).then_some(reply)
}

/// Replaces the version ID and the lock headers in the source bucket's response with those of the row.
pub fn describe(call: &Call, bucket: &Bucket, original: &Version, response: &mut HeaderMap) {
    headers::describe_id(response, original, bucket.versioning);

    let shows_locks = matches!(call.operation, S3Operation::GetObject | S3Operation::HeadObject);
    if shows_locks && !original.has_unread_locks() {
        for name in [object_lock::MODE, object_lock::UNTIL, object_lock::HOLD] {
            response.remove(name);
        }
        object_lock::describe(response, &original.attributes.guards);
    }
}

/// Makes a restore name its version, because the source bucket may have another current one.
pub fn pin(call: &mut Call, original: &Version) {
    let Some(id) = original.source_id() else { return };
    let others = call.query.iter().filter(|(name, _)| *name != "versionId");
    call.query = others.chain([("versionId", id)]).collect();
}
