//! Multipart uploads. Each part is a blob of its own. Completing an upload copies no bytes; if it
//! fails, the upload stays open.

use md5::{Digest, Md5};

use crate::command::{CompleteUpload, CreateUpload, ListedPart, PutPart, Target};
use crate::etag::ETag;
use crate::id::UploadId;
use crate::object::replication::ReplicationState;
use crate::object::{Body, Part, Version};
use crate::rejection::Rejection;
use crate::response::{CompletedUpload, Response};
use crate::row::{BlobOwner, ShardBucket, Upload, UploadPart, Versioning};
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::{
    blob, garbage, install, key, order, quota, retention, rows, upload_parts, version,
};
use crate::tables::Reader;

/// Every part but the last has at least this size
/// (docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html).
pub const PART_BYTES_MIN: u64 = 5 * 1024 * 1024;
/// The largest object.
pub const OBJECT_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024 * 1024;
/// The largest part number.
pub const PART_NUMBER_MAX: u16 = 10_000;

/// Begins an upload. Its id contains the shard that owns it.
pub(crate) fn create(context: &mut Context<'_>, create: &CreateUpload) -> ApplyResult {
    guard::bucket(context, &create.target, Intent::Add)?;
    let upload = UploadId { shard: context.group, created: context.version_id() };
    open(context, create, upload);
    Ok(Response::UploadCreated { upload })
}

pub(crate) fn open(context: &mut Context<'_>, create: &CreateUpload, upload: UploadId) {
    let row = Upload {
        owner: create.owner,
        created: context.now,
        attributes: create.attributes.clone(),
        checksum: create.checksum,
        policy_facts: create.policy_facts.clone(),
    };
    rows::put(context.tables, key::upload(create.target.bucket, &create.target.key, upload), &row);
}

/// Records a part, in place of an earlier one with the same number.
pub(crate) fn put_part(context: &mut Context<'_>, put: &PutPart) -> ApplyResult {
    let bucket = guard::bucket(context, &put.target, Intent::Add)?;
    guard::new_bytes(context, &put.blob)?;
    if put.number == 0 || put.number > PART_NUMBER_MAX {
        return Err(Rejection::Malformed);
    }
    find(context.tables, &put.target, put.upload)
        .inspect_err(|_| garbage::discard_new(context, &put.blob))?;
    // Parts count towards the quota only once their upload is complete. A part that alone exceeds the quota is
    // rejected now, so that the client does not send the rest in vain.
    let head = version::head(context.tables, put.target.bucket, &put.target.key);
    if !put.ignores_quota {
        quota::check(context, &put.target, &bucket, head.as_ref(), put.blob.content_bytes())?;
    }
    let row_key = key::part(put.upload, put.number);
    if let Some(former) = rows::get::<UploadPart>(context.tables, &row_key) {
        retention::release_part(context, &former.part.blob);
    }
    let owner = BlobOwner::Part {
        bucket: put.target.bucket,
        key: put.target.key.clone(),
        upload: put.upload,
        number: put.number,
    };
    blob::make_live(context, &put.blob, &owner);
    let row = UploadPart {
        part: Part {
            number: put.number,
            md5: put.md5,
            checksum: put.checksum.clone(),
            blob: put.blob.clone(),
        },
        modified: context.now,
    };
    rows::put(context.tables, row_key, &row);
    Ok(Response::PartPut { modified: context.now })
}

/// The open upload, if it is of this bucket and key.
pub(crate) fn find(
    reader: &dyn Reader,
    target: &Target,
    upload: UploadId,
) -> Result<Upload, Rejection> {
    let row_key = key::upload(target.bucket, &target.key, upload);
    rows::get(reader, &row_key).ok_or(Rejection::NoSuchUpload)
}

/// Turns the listed parts into the current version. A repeat gets the same answer.
pub(crate) fn complete(context: &mut Context<'_>, complete: &CompleteUpload) -> ApplyResult {
    let digest = digest_of(complete);
    let row_key = key::completed(complete.upload);
    if let Some(done) = rows::get::<CompletedUpload>(context.tables, &row_key) {
        return if done.digest == digest {
            Ok(done.response)
        } else {
            Err(Rejection::NoSuchUpload)
        };
    }
    let bucket = guard::bucket(context, &complete.target, Intent::Add)?;
    let (upload, listed) = prepare(context, complete, &bucket)?;
    let response = finish(context, complete, bucket, upload, listed);
    let expires_at = context.now.plus_ms(context.settings.dedupe_ms);
    context.tables.put(key::expiry(expires_at, &row_key), Vec::new());
    let row = CompletedUpload { digest, response: response.clone(), expires_at };
    rows::put(context.tables, row_key, &row);
    Ok(response)
}

/// Checks a completion, and changes nothing.
fn prepare(
    context: &Context<'_>,
    complete: &CompleteUpload,
    row: &ShardBucket,
) -> Result<(Upload, Vec<Part>), Rejection> {
    let Target { bucket, key, .. } = &complete.target;
    let upload = find(context.tables, &complete.target, complete.upload)?;
    let listed = listed_parts(context.tables, complete.upload, &complete.parts)?;
    let size_bytes = size_of(&listed);
    if size_bytes > OBJECT_BYTES_MAX {
        return Err(Rejection::EntityTooLarge);
    }
    if complete.size_bytes.is_some_and(|announced| announced != size_bytes) {
        return Err(Rejection::BadDigest);
    }
    let head = version::head(context.tables, *bucket, key);
    guard::condition(&complete.condition, head.as_ref())?;
    guard::check_overwrite(context, &complete.target, row.versioning, head.as_ref())?;
    quota::check(context, &complete.target, row, head.as_ref(), size_bytes)?;
    Ok((upload, listed))
}

/// The stored parts that a completion lists, if they match the list, are in order and large enough.
fn listed_parts(
    reader: &dyn Reader,
    upload: UploadId,
    listed: &[ListedPart],
) -> Result<Vec<Part>, Rejection> {
    if listed.is_empty() {
        return Err(Rejection::InvalidPart);
    }
    if !listed.is_sorted_by(|one, next| one.number < next.number) {
        return Err(Rejection::InvalidPartOrder);
    }
    let mut found = Vec::with_capacity(listed.len());
    for wanted in listed {
        let row: UploadPart =
            rows::get(reader, &key::part(upload, wanted.number)).ok_or(Rejection::InvalidPart)?;
        let other_checksum = wanted.checksum.is_some() && wanted.checksum != row.part.checksum;
        if row.part.md5 != wanted.md5 || other_checksum {
            return Err(Rejection::InvalidPart);
        }
        found.push(row.part);
    }
    let all_but_last = found.split_last().map_or(&[][..], |(_, rest)| rest);
    if all_but_last.iter().any(|part| part.blob.content_bytes() < PART_BYTES_MIN) {
        return Err(Rejection::EntityTooSmall);
    }
    Ok(found)
}

fn finish(
    context: &mut Context<'_>,
    complete: &CompleteUpload,
    bucket: ShardBucket,
    upload: Upload,
    listed: Vec<Part>,
) -> Response {
    let etag = etag_of(&listed);
    let kept: Vec<u16> = listed.iter().map(|part| part.number).collect();
    upload_parts::remove_upload(context, &complete.target, complete.upload, &kept);
    let size_bytes = size_of(&listed);
    let (target, id) = (&complete.target, order::next_id(context, &bucket, &complete.target));
    let owner = BlobOwner::Version { bucket: target.bucket, key: target.key.clone(), version: id };
    for part in &listed {
        blob::set_owner(context, &part.blob, &owner);
    }
    let compression_saved_bytes = spared_by(&listed);
    let body = version::body_of_parts(context, listed);
    let manifest = version::manifest_name(context, id, &body);
    let new = Version {
        id,
        null: bucket.versioning != Versioning::Enabled,
        owner: upload.owner,
        size_bytes,
        etag,
        checksum: complete.checksum.clone(),
        modified: context.now,
        compression_saved_bytes,
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        tiered: None,
        archived: None,
        attributes: upload.attributes,
        body,
        replication: ReplicationState { manifest, ..ReplicationState::default() },
    };
    install::newest(context, target, &bucket, new)
}

pub(crate) fn spared_by(parts: &[Part]) -> u64 {
    parts.iter().fold(0, |sum, part| sum.saturating_add(part.blob.compression_saved_bytes()))
}

pub(crate) fn size_of(parts: &[Part]) -> u64 {
    parts.iter().fold(0, |sum, part| sum.saturating_add(part.blob.content_bytes()))
}

/// The MD5 of the parts' MD5s, as S3 computes it.
pub fn etag_of(parts: &[Part]) -> ETag {
    let mut hasher = Md5::new();
    for part in parts {
        hasher.update(part.md5);
    }
    ETag { md5: hasher.finalize().into(), parts: u16::try_from(parts.len()).unwrap_or(u16::MAX) }
}

/// The ETag that a store without SSE-KMS gives the same data in the same parts. The version must have
/// been read with its parts.
pub fn unencrypted_etag(version: &Version) -> ETag {
    match &version.body {
        Body::Whole(blob) => blob.content_md5().map_or(version.etag, ETag::whole),
        Body::Parts(parts) if parts.iter().any(|part| part.blob.content_md5().is_some()) => {
            let plain = |part: &Part| Part { md5: part.content_md5(), ..part.clone() };
            etag_of(&parts.iter().map(plain).collect::<Vec<_>>())
        }
        Body::Parts(_) | Body::Manifest { .. } | Body::Original { .. } => version.etag,
    }
}

/// Ends the upload of a version that comes from elsewhere, if it has all parts.
pub(crate) fn take_parts(
    context: &mut Context<'_>,
    target: &Target,
    id: UploadId,
    count: u16,
    size_bytes: u64,
) -> Result<(Upload, Vec<Part>), Rejection> {
    let upload = find(context.tables, target, id).map_err(|_| Rejection::Superseded)?;
    let parts: Vec<Part> =
        upload_parts::list(context.tables, id).into_iter().map(|row| row.part).collect();
    if parts.len() != usize::from(count) || size_of(&parts) != size_bytes {
        return Err(Rejection::Superseded);
    }
    let kept: Vec<u16> = parts.iter().map(|part| part.number).collect();
    upload_parts::remove_upload(context, target, id, &kept);
    Ok((upload, parts))
}

/// Aborts an upload: all its parts become garbage.
pub(crate) fn abort(context: &mut Context<'_>, target: &Target, upload: UploadId) -> ApplyResult {
    guard::bucket(context, target, Intent::Remove)?;
    find(context.tables, target, upload)?;
    upload_parts::remove_upload(context, target, upload, &[]);
    Ok(Response::Done)
}

/// Identifies a completion, so that its repeats are recognised. The key comes last, since its
/// length is not fixed.
fn digest_of(complete: &CompleteUpload) -> [u8; 16] {
    let mut hasher = Md5::new();
    hasher.update(complete.target.bucket.0.to_be_bytes());
    for part in &complete.parts {
        hasher.update(part.number.to_be_bytes());
        hasher.update(part.md5);
    }
    hasher.update(complete.target.key.as_str());
    hasher.finalize().into()
}
