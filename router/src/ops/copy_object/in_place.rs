//! A copy of an object onto itself. If only its metadata changes and no second version results, the new
//! version takes over the stored data, with its ETag, checksum and tier.

use vaultaire_proto::command::{ETagCondition, ReplaceMetadata};
use vaultaire_proto::level::REPLACE_METADATA_LEVEL;
use vaultaire_proto::object::access::source_digest;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Body, ChecksumScope, Version};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::state::guard;
use vaultaire_proto::{Operation, Preconditions, Rejection, Response, UserId};
use vaultaire_storage::pipeline::compress::CONTENT_BYTES_MIN;

use super::replaces;
use crate::access::rules;
use crate::call::{Call, Context};
use crate::checksum;
use crate::commit::{self, ObjectCommand};
use crate::copy::CopySource;
use crate::copy_source::SourceName;
use crate::encryption::{self, customer};
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::new_version::NewVersion;
use crate::ops::put_object::StoredObject;

const STORAGE_CLASS: &str = "x-amz-storage-class";

/// As at AWS, a default encryption of the bucket and a restored source count as changes.
pub fn refuse_no_change(
    call: &Call,
    source: &CopySource,
    new: &NewVersion<'_>,
) -> Result<(), Error> {
    if !is_same_object(source, new) || source.named.version.is_some() {
        return Ok(());
    }

    let of_data = ["x-amz-checksum-algorithm", encryption::ALGORITHM, customer::OF_OBJECT.key];
    let becomes_encrypted =
        source.version.attributes.guards.encryption.is_none() && new.key_number().is_some();
    let changes_data = of_data.iter().any(|name| call.headers.contains_key(*name))
        || becomes_encrypted
        || !keeps_key(source, new)
        || new.bucket().rules.encrypts
        || new.bucket().rules.encrypts_for_sites
        || source.version.archived.is_some();
    if changes_data || changes_metadata(call)? {
        return Ok(());
    }

    Err(Error::with(
        Code::InvalidRequest,
        "This copy request is illegal because it is trying to copy an object to itself without changing the \
         object's metadata, storage class, website redirect location or encryption attributes.",
    ))
}

/// The condition under which a copy may replace its own source. Without one, the copy would undo a write
/// that was acknowledged after the source was read. `None`: the copy does not replace its source.
pub async fn source_condition(
    ctx: &Context,
    source: &CopySource,
    new: &NewVersion<'_>,
    requested: &Preconditions,
) -> Result<Option<Preconditions>, Error> {
    if !is_same_object(source, new) || restores_version(ctx, &source.bucket, &source.named).await? {
        return Ok(None);
    }

    let version = &source.version;
    guard::holds(requested, Some(version))?;

    // During an upgrade, the ETag and the date are all that every node can compare.
    let has_digest = ctx.catalog.supports(REPLACE_METADATA_LEVEL);
    Ok(Some(Preconditions {
        if_match: Some(ETagCondition::ETag(version.etag)),
        if_modified_at: Some(version.modified),
        if_source: has_digest.then(|| source_digest(version)),
        ..Preconditions::default()
    }))
}

/// Whether the request names a version that is to become current, whichever is current now.
pub async fn restores_version(
    ctx: &Context,
    bucket: &Bucket,
    named: &SourceName,
) -> Result<bool, Error> {
    match (named.version.as_deref(), bucket.versioning) {
        (None, _) | (Some(_), Versioning::Off) => return Ok(false),
        (Some("null"), Versioning::Suspended) => {}
        (Some(_), Versioning::Enabled | Versioning::Suspended) => return Ok(true),
    }

    // While versioning is suspended, every write replaces the null version.
    let read = |selector| rules::existing(ctx, bucket.id, &named.key, selector);
    let is_noncurrent = read(None).await?.is_none_or(|current| !current.null);
    Ok(is_noncurrent && read(Some(VersionSelector::Null)).await?.is_some())
}

/// Returns `None` if the data has to be copied.
pub async fn replace_metadata(
    ctx: &Context,
    call: &Call,
    source: &CopySource,
    (new, owner): (&NewVersion<'_>, UserId),
    condition: &Preconditions,
) -> Result<Option<StoredObject>, Error> {
    if !ctx.catalog.supports(REPLACE_METADATA_LEVEL) || !can_keep_data(call, source, new)? {
        return Ok(None);
    }

    // Data that is encrypted stays so, even if the request does not ask for it.
    let mut attributes = new.attributes().clone();
    let stored_encryption = source.version.attributes.guards.encryption.clone();
    attributes.guards.encryption = attributes.guards.encryption.or(stored_encryption);

    let command = ObjectCommand::of(call, new.bucket(), new.key());
    let committed = commit::on_object(ctx, command, |target| {
        Operation::ReplaceMetadata(ReplaceMetadata {
            target,
            source: source.version.id,
            owner,
            attributes: attributes.clone(),
            condition: condition.clone(),
        })
    });

    match committed.await {
        Ok(Response::Put(put)) => {
            Ok(Some(StoredObject { put, encryption: attributes.guards.encryption }))
        }
        Ok(_) => Err(unexpected("replace metadata")),
        // The source is noncurrent, or is moving to another tier.
        Err(error) if error.is_rejection(Rejection::Superseded) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_same_object(source: &CopySource, new: &NewVersion<'_>) -> bool {
    source.bucket.id == new.bucket().id && source.named.key == *new.key()
}

fn changes_metadata(call: &Call) -> Result<bool, Error> {
    Ok(replaces(call, "x-amz-metadata-directive")?
        || replaces(call, "x-amz-tagging-directive")?
        || call.headers.contains_key(STORAGE_CLASS)
        || call.headers.contains_key("x-amz-website-redirect-location"))
}

/// A copy that changes no metadata is meant to write the data again, as for a new ETag or key.
fn can_keep_data(call: &Call, source: &CopySource, new: &NewVersion<'_>) -> Result<bool, Error> {
    let stored = &source.version;
    let is_replaced = is_same_object(source, new)
        && stored.null
        && new.bucket().versioning != Versioning::Enabled;
    let leaves_tier = stored.archived.is_some()
        || stored.tiered.is_some() && call.headers.contains_key(STORAGE_CLASS);

    Ok(is_replaced
        && !leaves_tier
        && changes_metadata(call)?
        && keeps_checksum(call, stored)?
        && keeps_key(source, new)
        && keeps_compression(stored, new.bucket()))
}

fn keeps_checksum(call: &Call, stored: &Version) -> Result<bool, Error> {
    let Some(wanted) = checksum::wanted(&call.headers)? else { return Ok(true) };
    let stored = stored.checksum.as_ref();
    Ok(stored.is_some_and(|sum| sum.algorithm == wanted && sum.scope == ChecksumScope::FullObject))
}

fn keeps_key(source: &CopySource, new: &NewVersion<'_>) -> bool {
    let stored = &source.version.attributes.guards.encryption;
    match (stored, &new.attributes().guards.encryption) {
        (None, None) | (Some(Encryption::Cluster), None | Some(Encryption::Cluster)) => true,
        (
            Some(Encryption::Named { number, .. }),
            Some(Encryption::Named { number: wanted, .. }),
        ) => number == wanted,
        (Some(Encryption::Customer(_)), Some(Encryption::Customer(proof))) => {
            source.key.as_ref().is_some_and(|key| customer::is_proven(proof, key))
        }
        (None | Some(_), _) => false,
    }
}

/// A copy onto itself applies the bucket's current setting to an object.
fn keeps_compression(stored: &Version, bucket: &Bucket) -> bool {
    let is_compressed = match &stored.body {
        Body::Whole(blob) => blob.compression.is_some(),
        Body::Parts(_) | Body::Manifest { .. } | Body::Original { .. } => {
            stored.compression_saved_bytes > 0
        }
    };
    let is_eligible = stored.size_bytes >= CONTENT_BYTES_MIN
        && !matches!(stored.attributes.guards.encryption, Some(Encryption::Customer(_)));

    is_compressed == (bucket.rules.compresses && is_eligible)
}
