//! Receives the versions that another region replicates: stores their bytes by this cluster's settings, compares them
//! with the checksum that was recorded when the client wrote them, and commits them under their original version IDs.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::{
    BeginReplica, PutReplica, ReplicaBytes, upload_of_replica,
};
use vaultaire_proto::command::{CreateUpload, PutPart};
use vaultaire_proto::level::TOMBSTONES_LEVEL;
use vaultaire_proto::object::lock_history::LockHistory;
use vaultaire_proto::object::{Blob, Body, ChecksumAlgorithm, Part, Version, VersionEntry};
use vaultaire_proto::region::{OFFERED_MAX, RegionAnswer, Replica, Verdict};
use vaultaire_proto::row::link::Taken;
use vaultaire_proto::row::tombstone::Revival;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{Consistency, ObjectKey, Operation, Response, UploadId, VersionId};
use vaultaire_storage::backend::ByteStream;

use super::destination::Destination;
use super::{locks, tiers};
use crate::accesses::{AccessKind, Arrival};
use crate::body::store::{BlobSource, UncommittedBlob};
use crate::checksum::AnnouncedChecksum;
use crate::commit::{self, ObjectCommand};
use crate::encryption::{self, lost_keys};
use crate::error::Error;
use crate::error::code::Code;
use crate::field_hasher::FieldHasher;
use crate::new_version::{NewVersion, Source};
use crate::ops::put_object::finish_write;
use crate::regions::owner_permissions::Write;
use crate::request_id::{self, ScopedRequestId};
use crate::{access, limits, lookup, lost_parts};

pub(super) const OBJECT: &[&str] = &["s3:ReplicateObject"];
pub(super) const MARKER: &[&str] = &["s3:ReplicateDelete"];
const TAGS: &[&str] = &["s3:ReplicateObject", "s3:ReplicateTags"];
/// Versions of one offer that are looked up or committed at a time.
const OFFERED_AT_ONCE: usize = 64;
/// A limit above the number of buckets that one version replicates to.
const ERASED_IN_MAX: usize = 64;

pub async fn offer(to: &Destination<'_>, replicas: Vec<Replica>) -> Result<RegionAnswer, Error> {
    if replicas.len() > OFFERED_MAX {
        return Err(Error::new(Code::MaxMessageLengthExceeded));
    }
    let verdicts = stream::iter(replicas).map(|replica| judge(to, replica));
    Ok(RegionAnswer::Verdicts { verdicts: verdicts.buffered(OFFERED_AT_ONCE).try_collect().await? })
}

async fn judge(to: &Destination<'_>, replica: Replica) -> Result<Verdict, Error> {
    match take_without_bytes(to, &replica).await {
        Ok(is_here) => Ok(Verdict { is_wanted: !is_here, refusal: None }),
        Err(error) if error.is(Code::AccessDenied) || error.is(Code::InvalidArgument) => {
            Ok(Verdict { is_wanted: false, refusal: Some(error.message().to_owned()) })
        }
        Err(error) => Err(error),
    }
}

/// Returns whether the version is here now, or was removed here.
async fn take_without_bytes(to: &Destination<'_>, replica: &Replica) -> Result<bool, Error> {
    to.allow(actions(&replica.entry), &replica.key).await?;
    let entry = to.adopt(replica.entry.clone())?;
    let (catalog, fresh, selector) =
        (&*to.ctx.catalog, Consistency::Linearizable, Some(entry.selector()));
    let found =
        queries::version_without_parts(catalog, fresh, to.bucket.id, replica.key.clone(), selector);
    let found = found.await?;
    if found.is_some() && to.ctx.keys.has_lost_keys().await {
        Box::pin(ensure_decryptable(to, replica)).await?;
    }

    match (found, &entry) {
        (None, VersionEntry::Object(_)) => return is_removed(to, replica, &entry).await,
        (Some(VersionEntry::Object(own)), VersionEntry::Object(sent))
            if own.is_same(sent) && has_nothing_new(to, replica, &own, sent) =>
        {
            return Ok(true);
        }
        (Some(own @ VersionEntry::DeleteMarker(_)), VersionEntry::DeleteMarker(sent))
            if (own.id(), own.modified()) == (sent.id, sent.modified)
                && own.mirror().revivals >= sent.mirror.revivals =>
        {
            return Ok(true);
        }
        (_, VersionEntry::DeleteMarker(_)) => {
            to.check_owner(&replica.key, Write::DeleteMarker, &[]).await?;
        }
        _ => {}
    }
    match commit(to, replica, entry, ReplicaBytes::Absent).await {
        Err(error) if error.is(Code::NoSuchVersion) => Ok(false),
        committed => committed.map(|()| true),
    }
}

/// The sender must not count a version as replicated whose master key is lost here.
async fn ensure_decryptable(to: &Destination<'_>, replica: &Replica) -> Result<(), Error> {
    if lost_keys::is_undecryptable(to.ctx, to.bucket.id, &replica.key, &replica.entry).await? {
        let why = "The destination has lost the master key of this version. Delete the version there, and \
                   replicate the bucket with --existing --restore-removed.";
        return Err(Error::with(Code::InvalidArgument, why));
    }
    Ok(())
}

async fn is_removed(
    to: &Destination<'_>,
    replica: &Replica,
    entry: &VersionEntry,
) -> Result<bool, Error> {
    let catalog = &*to.ctx.catalog;
    if !catalog.supports(TOMBSTONES_LEVEL) {
        return Ok(false);
    }

    let shard = to.ctx.shard(&to.bucket, &replica.key);
    let key = replica.key.clone();
    let id = replica.entry.id();
    let row = queries::tombstone(catalog, Consistency::Linearizable, shard, to.bucket.id, key, id);
    Ok(row.await?.is_some_and(|row| row.blocks(entry, replica.revival)))
}

fn has_nothing_new(to: &Destination<'_>, replica: &Replica, own: &Version, sent: &Version) -> bool {
    own.merged_with(sent, locks::rule(to, replica), to.ctx.clock.now()) == Ok(None)
}

pub async fn put(
    to: &Destination<'_>,
    replica: Replica,
    payload: ByteStream,
) -> Result<RegionAnswer, Error> {
    let (mut version, decided) = new_version(to, &replica).await?;
    let Body::Whole(described) = &version.body else { return Err(malformed()) };
    let decided = decided.created_at(version.modified);
    let class = tiers::first_class(to, &replica.storage_class, described.size_bytes).await?;
    let content = (described, version.etag.md5);
    let written = store(to, decided, String::new(), class, content, payload).await?;
    version.compression_saved_bytes = written.blob.compression_saved_bytes();
    let committed = commit(
        to,
        &replica,
        VersionEntry::Object(version),
        ReplicaBytes::Whole(written.blob.clone()),
    );
    finish_write(to.ctx, committed.await, &written).await?;
    Ok(RegionAnswer::Done)
}

/// Answers `Done` if the version is known.
pub async fn begin(to: &Destination<'_>, replica: Replica) -> Result<RegionAnswer, Error> {
    if take_without_bytes(to, &replica).await? {
        return Ok(RegionAnswer::Done);
    }
    let (Version { id, owner, mut attributes, body, .. }, _) = new_version(to, &replica).await?;
    // The parts go to the tier of the upload's class, so that class must map to a tier.
    to.tier(&replica.storage_class).await?;
    attributes.storage_class.clone_from(&replica.storage_class);
    let command = command(to, &replica.key, OBJECT, request_id::fresh());
    let begun = commit::on_object(to.ctx, command, |target| {
        let upload = CreateUpload {
            target,
            owner,
            attributes: attributes.clone(),
            checksum: None,
            policy_facts: String::new(),
        };
        Operation::BeginReplica(BeginReplica { upload, version: id })
    });
    begun.await?;
    let stored = arrived(to, (&replica.key, id), &body).await?;
    Ok(RegionAnswer::Begun { parts: stored.iter().map(|part| part.number.into()).collect() })
}

pub async fn put_part(
    to: &Destination<'_>,
    (key, version): (&ObjectKey, VersionId),
    part: Part,
    payload: ByteStream,
) -> Result<RegionAnswer, Error> {
    to.allow(OBJECT, key).await?;
    let (ctx, id) = (to.ctx, upload_id(to, key, version));
    let upload = lookup::upload(ctx, &to.bucket, key, id).await?;
    let decided = NewVersion::of_replica_upload(ctx, to.call, (&to.bucket, key), &upload).await?;
    let label = format!("part {} of upload {id}", part.number);
    let written = store(
        to,
        decided,
        label,
        &upload.attributes.storage_class,
        (&part.blob, part.md5),
        payload,
    )
    .await?;
    let command = command(to, key, OBJECT, request_id::fresh()).adding(part.blob.size_bytes);
    let committed = commit::on_object(ctx, command, |target| {
        let Part { number, md5, checksum, .. } = part.clone();
        let blob = written.blob.clone();
        Operation::PutPart(PutPart {
            target,
            upload: id,
            number,
            md5,
            checksum,
            blob,
            digest: md5,
            ignores_quota: to.is_from_site,
        })
    });
    finish_write(ctx, committed.await, &written).await?;
    Ok(RegionAnswer::Done)
}

pub async fn complete(to: &Destination<'_>, mut replica: Replica) -> Result<RegionAnswer, Error> {
    // The rule may have changed since the parts went to their tier, which may be an archive.
    let id = upload_id(to, &replica.key, replica.entry.id());
    let class =
        lookup::upload(to.ctx, &to.bucket, &replica.key, id).await?.attributes.storage_class;
    if !class.is_empty() {
        replica.storage_class = class;
    }
    let (mut version, _) = new_version(to, &replica).await?;
    let Body::Parts(described) = &version.body else { return Err(malformed()) };
    let parts = u16::try_from(described.len()).map_err(|_| malformed())?;
    let stored = arrived(to, (&replica.key, version.id), &version.body).await?;
    if stored.len() != described.len() {
        return Err(Error::new(Code::InvalidPart));
    }
    version.compression_saved_bytes =
        stored.iter().map(|part| part.blob.compression_saved_bytes()).sum();
    commit(to, &replica, VersionEntry::Object(version), ReplicaBytes::Uploaded { parts }).await?;
    Ok(RegionAnswer::Done)
}

fn malformed() -> Error {
    Error::with(Code::InvalidArgument, "The version is not of the kind that this request is for.")
}

fn actions(entry: &VersionEntry) -> &'static [&'static str] {
    match entry {
        VersionEntry::DeleteMarker(_) => MARKER,
        VersionEntry::Object(version) if version.attributes.tags.is_empty() => OBJECT,
        VersionEntry::Object(_) => TAGS,
    }
}

/// The version for a replica that comes with its bytes. Without a retention it gets the bucket's default, as at AWS.
async fn new_version<'a>(
    to: &'a Destination<'_>,
    replica: &'a Replica,
) -> Result<(Version, NewVersion<'a>), Error> {
    to.allow(actions(&replica.entry), &replica.key).await?;
    let mut version = to.adopt(replica.entry.clone())?.object().ok_or_else(malformed)?;
    to.check_owner(&replica.key, Write::Object, &version.attributes.tags).await?;

    let sent_retention = version.attributes.guards.retention;
    let source = Source::Replica {
        key_id: replica.key_id.as_deref(),
        storage_class: &replica.storage_class,
        is_from_site: to.is_from_site,
    };
    let decided =
        NewVersion::decide(to.ctx, (&to.bucket, &replica.key), version.attributes, source).await?;
    version.attributes = decided.attributes().clone();

    if to.shares_retention {
        version.attributes.guards.retention = sent_retention;
    } else if sent_retention.is_none() && to.ctx.catalog.supports(TOMBSTONES_LEVEL) {
        let local_retention = version.attributes.guards.retention;
        version.set_lock_history(LockHistory { local_retention, ..version.lock_history() });
    }

    Ok((version, decided))
}

fn upload_id(to: &Destination<'_>, key: &ObjectKey, version: VersionId) -> UploadId {
    upload_of_replica(to.ctx.shard(&to.bucket, key), to.bucket.id, key, version)
}

/// The parts that are already stored and match their description.
async fn arrived(
    to: &Destination<'_>,
    (key, version): (&ObjectKey, VersionId),
    body: &Body,
) -> Result<Vec<Part>, Error> {
    let Body::Parts(described) = body else { return Err(malformed()) };
    let (id, all) = (upload_id(to, key, version), (0, usize::from(limits::PART_NUMBER_MAX)));
    let (_, stored) = lookup::parts(to.ctx, &to.bucket, key, id, all)
        .await?
        .ok_or_else(|| lookup::no_such_upload(id))?;
    let facts = |part: &Part| (part.md5, part.blob.content_bytes(), part.blob.content_crc64nvme());
    let as_stored = |part: &Part| {
        let place = stored.binary_search_by_key(&part.number, |row| row.part.number).ok()?;
        Some(&stored.get(place)?.part).filter(|own| facts(own) == facts(part)).cloned()
    };
    let mut parts: Vec<Part> = described.iter().filter_map(as_stored).collect();

    let lost = Box::pin(lost_parts::numbers(to.ctx, &Vec::from_iter(&parts))).await?;
    parts.retain(|part| !lost.contains(&part.number));
    Ok(parts)
}

/// Writes bytes straight to the tier of a class, so that the move which `apply` begins has nothing to copy.
async fn store(
    to: &Destination<'_>,
    version: NewVersion<'_>,
    part_label: String,
    class: &str,
    (described, etag): (&Blob, [u8; 16]),
    payload: ByteStream,
) -> Result<UncommittedBlob, Error> {
    let (size_bytes, algorithm) = (described.size_bytes, ChecksumAlgorithm::Crc64Nvme);
    let announced = AnnouncedChecksum::Value(algorithm, described.crc64nvme.to_be_bytes().to_vec());
    let source = BlobSource { announced, ..BlobSource::of_stored(payload, size_bytes, algorithm) };
    let tier = to.tier(class).await?;
    let version = version.in_tier(tier.as_deref());
    if version.has_customer_key() {
        return version.write_encrypted(to.ctx, part_label, source, described).await;
    }

    let mut written = version.write_part(to.ctx, part_label, source).await?;
    encryption::etag::assign(to.ctx, &mut written, etag);
    Ok(written)
}

pub(super) fn command<'a>(
    to: &'a Destination<'_>,
    key: &'a ObjectKey,
    actions: &'static [&'static str],
    request: impl Into<ScopedRequestId>,
) -> ObjectCommand<'a> {
    let wanted = access::Wanted::of(to.call).with(actions, key);
    ObjectCommand { bucket: &to.bucket, key, wanted, request: request.into(), adds_bytes: 0 }
}

async fn commit(
    to: &Destination<'_>,
    replica: &Replica,
    mut entry: VersionEntry,
    bytes: ReplicaBytes,
) -> Result<(), Error> {
    let keeps_locks = Box::pin(locks::must_be_kept(to, replica)).await?;

    // A late duplicate gets the stored response, and does not restore a version that was removed meanwhile.
    let mut fields = FieldHasher::default();
    fields.number(to.bucket.id.0);
    fields.number(u64::from(bytes == ReplicaBytes::Absent));
    fields.bytes(&replica.encode());
    if keeps_locks {
        // The refusal must not be remembered beyond a change of the policy.
        fields.number(1);
    }
    let digest = fields.digest();
    let access = match &mut entry {
        VersionEntry::DeleteMarker(_) => AccessKind::Delete,
        VersionEntry::Object(version) => {
            // The log need not have the list of parts.
            version.body = Body::Whole(Blob::default());
            AccessKind::Put { size_bytes: version.billed_bytes() }
        }
    };
    let tier = to.tier(&replica.storage_class).await?;
    let is_upgraded = to.ctx.catalog.supports(TOMBSTONES_LEVEL);
    let known = if is_upgraded { replica.erased_in.as_slice() } else { &[] };
    let erased_in: Vec<u64> = known.iter().copied().take(ERASED_IN_MAX).collect();
    let taken = Taken { source: replica.source, number: replica.number, version: entry.id() };
    let command = command(to, &replica.key, actions(&entry), ScopedRequestId::of_key(digest))
        .adding(entry.size_bytes());
    let committed = commit::on_object(to.ctx, command, |target| {
        let (entry, bytes, tier) = (entry.clone(), bytes.clone(), tier.clone());
        // The policy may have changed while the data was arriving.
        let is_outdated =
            bytes != ReplicaBytes::Absent && target.bucket_generation != to.bucket.generation;
        Operation::PutReplica(PutReplica {
            target,
            entry,
            bytes,
            tier,
            is_new: replica.is_new,
            digest,
            taken: Some(taken),
            revival: if is_upgraded { replica.revival } else { Revival::Never },
            has_lock_history: is_upgraded && replica.has_lock_history,
            erased_in: erased_in.clone(),
            keeps_locks: is_upgraded && (keeps_locks || is_outdated),
            ignores_quota: to.is_from_site,
        })
    });
    let committed = committed.await?;
    let tier = tier.filter(|tier| !tiers::is_staged(to, &bytes, tier));
    if matches!(committed, Response::Replicated { is_newest: true, .. }) {
        log_arrival(to, replica, access, tier.as_deref());
    }
    if let Some(tier) = tier.filter(|_| bytes != ReplicaBytes::Absent)
        && let Err(error) = tiers::note_archive(to, (&replica.key, entry.selector()), &tier).await
    {
        tracing::debug!(%error, "a replica could not be marked as archived; the tier mover will mark it");
    }
    Ok(())
}

/// The first copy of an old object is no sign that anybody uses it.
fn log_arrival(to: &Destination<'_>, replica: &Replica, access: AccessKind, tier: Option<&str>) {
    let (ctx, bucket, key) = (to.ctx, &to.bucket.name, &replica.key);
    if replica.is_new {
        ctx.log_access(bucket, key, access);
    }
    if let Some(log) = ctx.settings.accesses.as_ref().filter(|_| access != AccessKind::Delete) {
        let (at, is_first_copy) = (ctx.clock.now(), !replica.is_new);
        log.note_arrival(Arrival { at, bucket, key, is_first_copy, tier });
    }
}
