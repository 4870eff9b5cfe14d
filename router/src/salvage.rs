//! *Salvage* re-creates objects that were acknowledged after the moment to which the metadata was restored. It uses
//! blobs that the catalog has no row for. The objects' headers, user metadata, tags and ACLs are lost.

pub mod examination;
mod multipart;

use std::fmt::Display;
use std::sync::Arc;

use examination::Examination;
use futures::{StreamExt, TryStreamExt};
use tokio::time::Instant;
use vaultaire_proto::command::{ETagCondition, Preconditions, PutVersion, Target};
use vaultaire_proto::etag::ETag;
use vaultaire_proto::object::{ChecksumAlgorithm, Location};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BackendKey, ObjectKey, Operation, Rejection, Response};
use vaultaire_storage::backend::{Backend, ByteStream};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pack::index::PackIndex;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::pipeline::encrypt;
use vaultaire_storage::pipeline::expand::expanded;
use vaultaire_storage::pipeline::verify::{ExpectedBlob, verified};

use crate::body::store::{BlobSource, UncommittedBlob};
use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::new_version::{NewVersion, Source};
use crate::ops::put_object::finish_write;
use crate::{commit, migration, quota, request_id};

/// One copy of a blob that the catalog has no row for.
#[derive(Clone, Copy, Debug)]
pub struct FoundBlob {
    pub location: Location,
    pub stored_bytes: u64,
}

/// The object to create. The key must have no current version, or one with the ETag `replaced`.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    pub bucket: &'a Bucket,
    pub key: &'a ObjectKey,
    pub replaced: Option<ETag>,
}

impl Destination<'_> {
    fn target(&self) -> Target {
        let Self { bucket, key, .. } = *self;
        Target { bucket: bucket.id, bucket_generation: bucket.generation, key: key.clone() }
    }

    fn condition(&self) -> Preconditions {
        Preconditions {
            if_match: self.replaced.map(ETagCondition::ETag),
            if_none_match: self.replaced.is_none().then_some(ETagCondition::Any),
            ..Preconditions::default()
        }
    }

    async fn commit(
        &self,
        ctx: &Context,
        operation: Operation,
        adds_bytes: u64,
    ) -> Result<Response, Error> {
        let shard = ctx.shard(self.bucket, self.key);
        let deadline = commit::deadline();

        while Instant::now() < deadline {
            match commit::commit(ctx, shard, request_id::fresh(), operation.clone()).await? {
                Response::Rejected(Rejection::QuotaExceeded) => {
                    quota::make_room(ctx, deadline, self.bucket, self.key, adds_bytes).await?;
                }
                Response::Rejected(rejection) => return Err(rejection.into()),
                accepted => return Ok(accepted),
            }
        }
        Err(Rejection::QuotaExceeded.into())
    }
}

#[derive(Clone, Debug)]
pub struct Salvager(Arc<Context>);

impl Salvager {
    pub fn new(ctx: Arc<Context>) -> Self {
        Self(ctx)
    }

    /// Reads a blob, and returns the CRC-64/NVME of its stored bytes.
    pub async fn checksum(&self, found: Location) -> Result<Option<u64>, StorageError> {
        let key = found.key.backend_key(self.0.catalog.cluster().cluster);
        let mut bytes = self.0.registry.get(found.backend)?.get(&key, None).await?.stream;

        let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
        while let Some(chunk) = bytes.try_next().await? {
            digests.update(&chunk);
        }
        Ok(digests.finish().crc64nvme)
    }

    /// Indexes a key that a migration's source bucket has but does not list.
    pub async fn discover(&self, bucket: &Bucket, key: &ObjectKey) -> Result<(), Error> {
        migration::discover(&self.0, bucket, key, None).await
    }

    /// Fails as creating the object would because of its bucket, key or lock. Reads no content.
    pub async fn check(&self, to: Destination<'_>, copies: &[FoundBlob]) -> Result<(), Error> {
        decide(&self.0, to, copies).await.map(drop)
    }

    /// Stores the bytes of the first intact copy once more, as the current version.
    pub async fn make_object(
        &self,
        to: Destination<'_>,
        copies: &[FoundBlob],
    ) -> Result<(), Error> {
        let ctx = &*self.0;
        let version = decide(ctx, to, copies).await?;
        let written = rewrite(ctx, &version, "", copies).await?;

        let put = PutVersion {
            target: to.target(),
            owner: to.bucket.owner,
            etag: ETag::whole(written.md5),
            checksum: Some(written.checksum.clone()),
            attributes: version.into_attributes(),
            blob: written.blob.clone(),
            condition: to.condition(),
            digest: written.md5,
        };
        let committed =
            to.commit(ctx, Operation::PutVersion(put), written.blob.content_bytes()).await;
        match finish_write(ctx, committed, &written).await? {
            Response::Put(_) => Ok(()),
            _ => Err(unexpected("put version")),
        }
    }
}

/// Takes the encryption key, the storage class and the lock from the first copy that can be examined.
async fn decide<'a>(
    ctx: &Context,
    to: Destination<'a>,
    copies: &[FoundBlob],
) -> Result<NewVersion<'a>, Error> {
    commit::check_writable(to.bucket)?;
    let (_, examined) = first_usable(copies, |copy| examine(ctx, copy)).await?;

    let settings = examined.attributes.envelope.map(|envelope| envelope.settings);
    let mut attributes = settings.unwrap_or_default().to_attributes();
    if to.bucket.rules.lock.is_none() {
        let retention = attributes.guards.retention.take();
        let is_retained = retention.is_some_and(|retention| retention.until > ctx.clock.now());
        if is_retained || attributes.guards.legal_hold {
            return Err(unusable("the object was locked; enable Object Lock on the bucket first"));
        }
    }

    let source = Source::Salvage { key_number: examined.key.map(|key| key.number) };
    NewVersion::decide(ctx, (to.bucket, to.key), attributes, source).await
}

/// Writes the content of the first intact copy as a new blob. `label` is empty for a whole object.
async fn rewrite(
    ctx: &Context,
    version: &NewVersion<'_>,
    label: &str,
    copies: &[FoundBlob],
) -> Result<UncommittedBlob, Error> {
    first_usable(copies, |copy| async move {
        let (backend, examined) = examine(ctx, copy).await?;
        let stream = open(ctx, &*backend, copy, &examined).await?;
        let source = BlobSource {
            size_bytes: examined.attributes.size_bytes,
            ..BlobSource::of_stored(stream, 0, ChecksumAlgorithm::Crc64Nvme)
        };

        match version.write_part(ctx, label.to_owned(), source).await {
            Err(error) if error.is(Code::IncompleteBody) => {
                Err(unusable("its blob does not have the size of the object"))
            }
            written => written,
        }
    })
    .await
}

/// Tries the next copy after a failure that concerns only one blob.
async fn first_usable<T, Attempt: Future<Output = Result<T, Error>>>(
    copies: &[FoundBlob],
    attempt: impl Fn(FoundBlob) -> Attempt,
) -> Result<T, Error> {
    let mut failure = unusable("it has no usable copy");

    for copy in copies {
        match attempt(*copy).await {
            Err(error) if error.status().is_client_error() => failure = error,
            outcome => return outcome,
        }
    }
    Err(failure)
}

async fn examine(ctx: &Context, copy: FoundBlob) -> Result<(Arc<dyn Backend>, Examination), Error> {
    let backend = ctx.registry.get(copy.location.backend)?;
    let key = copy.location.key.backend_key(ctx.catalog.cluster().cluster);
    let examined = Examination::of(&*backend, &key, copy.stored_bytes, Some(&ctx.keys)).await;

    match &examined.obstacle {
        Some(obstacle) => Err(unusable(obstacle)),
        None => Ok((backend, examined)),
    }
}

/// The object's content. The stream ends in an error if it is corrupt.
async fn open(
    ctx: &Context,
    backend: &dyn Backend,
    FoundBlob { location: found, stored_bytes }: FoundBlob,
    examined: &Examination,
) -> Result<ByteStream, Error> {
    let key = found.key.backend_key(ctx.catalog.cluster().cluster);
    let checksum = match examined.crc64nvme() {
        None => checksum_in_pack(ctx, backend, found).await?,
        known => known,
    };
    decode(backend, &key, stored_bytes, checksum, examined).await
}

/// The MD5 of the content of a blob that has no row. Reads the whole blob.
pub async fn content_md5(
    backend: &dyn Backend,
    key: &BackendKey,
    stored_bytes: u64,
    examined: &Examination,
) -> Result<Option<[u8; 16]>, Error> {
    let mut bytes = decode(backend, key, stored_bytes, examined.crc64nvme(), examined).await?;

    let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
    while let Some(chunk) = bytes.try_next().await.map_err(unusable)? {
        digests.update(&chunk);
    }
    Ok(digests.finish().md5)
}

async fn decode(
    backend: &dyn Backend,
    key: &BackendKey,
    stored_bytes: u64,
    checksum: Option<u64>,
    examined: &Examination,
) -> Result<ByteStream, Error> {
    let mut bytes = backend.get(key, None).await.map_err(unusable)?.stream;
    let mut size_bytes = stored_bytes;
    if let Some(crc64nvme) = checksum {
        bytes = verified(bytes, ExpectedBlob { crc64nvme, size_bytes, subject: key.to_string() });
    }

    if let Some((master, header)) = examined.key.as_ref().zip(examined.header.as_ref()) {
        size_bytes =
            encrypt::plain_size(stored_bytes).ok_or_else(|| unusable("its blob is cut"))?;
        bytes = encrypt::opened(bytes, master, header, size_bytes, key.to_string());
    }

    // A client may store the compressed blob of another cluster, which then has the labelled size.
    let has_shrunk = examined.attributes.size_bytes != Some(size_bytes);
    if examined.attributes.envelope.map_or(has_shrunk, |envelope| envelope.is_compressed) {
        bytes = expanded(bytes, key.to_string()).await.map_err(unusable)?;
    }

    Ok(bytes.map_err(|error| StorageError::Body { source: Box::new(unusable(error)) }).boxed())
}

async fn checksum_in_pack(
    ctx: &Context,
    backend: &dyn Backend,
    member: Location,
) -> Result<Option<u64>, Error> {
    let Some((pack, extent)) = member.in_pack() else { return Ok(None) };
    let key = pack.key.backend_key(ctx.catalog.cluster().cluster);

    let index = PackIndex::read(backend, &key).await.map_err(unusable)?;
    let entry = index.entries.iter().find(|entry| entry.extent == extent);
    Ok(Some(entry.ok_or_else(|| unusable("its pack does not list it"))?.crc64nvme))
}

/// A failure of this blob alone, after which the caller continues with others.
fn unusable(reason: impl Display) -> Error {
    Error::with(Code::InvalidRequest, reason.to_string())
}
