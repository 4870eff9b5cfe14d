//! Stores the body of a request, or bytes that are stored already, under a fresh key. The write
//! succeeds only if every announced checksum matches. The caller commits the result.

use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vaultaire_proto::level::ENVELOPE_LEVEL;
use vaultaire_proto::object::{
    Blob, BlobEncryption, Checksum, ChecksumAlgorithm, ChecksumScope, Compression, Location,
};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BackendId, ObjectKey};
use vaultaire_storage::backend::{Backend, BlobAttributes, ByteStream};
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::label;
use vaultaire_storage::pipeline::blocks::{BLOCK_BYTES_MIN, BlockHasher};
use vaultaire_storage::pipeline::checksum::Sums;
use vaultaire_storage::pipeline::compress::{self, CompressedSlot};
use vaultaire_storage::pipeline::encrypt::{self, MasterKey};
use vaultaire_storage::pipeline::hash::{SumsSlot, hashed};

use crate::body::{replicate, verify};
use crate::call::{Call, Context};
use crate::checksum::{self, AnnouncedChecksum};
use crate::epochs::KeyLease;
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::limits;
use crate::trailers::Trailers;

/// A blob that is stored but not yet in the catalog.
#[derive(Debug)]
pub struct UncommittedBlob {
    /// Keeps the write epoch open until the commit has an outcome.
    pub lease: KeyLease,
    pub blob: Blob,
    /// The ETag. It is the MD5 of the content, unless `encryption::etag` has replaced it.
    pub md5: [u8; 16],
    /// Under the algorithm that the client chose, or CRC-64/NVME.
    pub checksum: Checksum,
}

/// How much of a body is buffered for a retry until it is stored. If a disk stops taking writes after more was
/// read, the client has to repeat the request.
const REMEMBERED_BYTES_MAX: u64 = 1024 * 1024;

/// Disks fill at the same pace, so the next attempt can meet another full one.
const ATTEMPTS_MAX: usize = 4;

/// A body that can be stored once more, as long as it is small or little of it was read.
struct RememberedBody {
    /// The body's description, without its stream.
    source: BlobSource,
    read: Arc<Mutex<ReadBody>>,
}

/// The bytes that were read of a body, and the unread rest.
struct ReadBody {
    chunks: Vec<Bytes>,
    size_bytes: u64,
    rest: ByteStream,
}

impl ReadBody {
    fn poll_next(&mut self, cx: &mut TaskContext<'_>) -> Poll<Option<Result<Bytes, StorageError>>> {
        let next = ready!(self.rest.poll_next_unpin(cx));
        if let Some(Ok(chunk)) = &next {
            self.size_bytes = self.size_bytes.saturating_add(chunk.len() as u64);
            match self.size_bytes <= REMEMBERED_BYTES_MAX {
                true => self.chunks.push(chunk.clone()),
                false => self.chunks.clear(),
            }
        }
        Poll::Ready(next)
    }
}

impl RememberedBody {
    /// `None`: too much of it was read.
    fn source(self) -> Option<BlobSource> {
        let chunks = {
            let mut read = self.read.lock();
            let is_kept = read.size_bytes <= REMEMBERED_BYTES_MAX;
            is_kept.then(|| std::mem::take(&mut read.chunks))?
        };
        let rest = stream::poll_fn(move |cx| self.read.lock().poll_next(cx));
        let stream = stream::iter(chunks.into_iter().map(Ok)).chain(rest).boxed();
        Some(BlobSource { stream, ..self.source })
    }
}

/// A stream of bytes to store, with what was announced about it.
pub struct BlobSource {
    pub stream: ByteStream,
    /// The announced length. Without one, the body is read to its end.
    pub size_bytes: Option<u64>,
    pub content_md5: Option<[u8; 16]>,
    pub announced: AnnouncedChecksum,
    pub trailers: Option<Trailers>,
    /// The checksum algorithm if the request names none.
    pub default_algorithm: ChecksumAlgorithm,
    /// The key to encrypt the bytes with. None: they are stored as they come.
    pub key: Option<MasterKey>,
}

impl BlobSource {
    /// The body of a PUT or of a part.
    pub fn of_call(call: &mut Call, default_algorithm: ChecksumAlgorithm) -> Result<Self, Error> {
        let size_bytes = size(call)?;
        let content_md5 = verify::content_md5(call)?;
        let announced = checksum::announced(&call.headers)?;
        let body = call.take_body().map_err(|source| StorageError::Body { source });
        Ok(Self {
            stream: Box::pin(body.try_filter(|chunk| std::future::ready(!chunk.is_empty()))),
            size_bytes,
            content_md5,
            announced,
            trailers: call.trailers.take(),
            default_algorithm,
            key: None,
        })
    }

    /// Bytes that are read from a backend.
    pub fn of_stored(stream: ByteStream, size_bytes: u64, algorithm: ChecksumAlgorithm) -> Self {
        Self {
            stream,
            size_bytes: Some(size_bytes),
            content_md5: None,
            announced: AnnouncedChecksum::Nothing,
            trailers: None,
            default_algorithm: algorithm,
            key: None,
        }
    }

    /// Keeps what is read of the body from now on, so that it can be stored again.
    fn remember(&mut self) -> RememberedBody {
        let rest = std::mem::replace(&mut self.stream, stream::empty().boxed());
        let read = Arc::new(Mutex::new(ReadBody { chunks: Vec::new(), size_bytes: 0, rest }));
        let reader = Arc::clone(&read);
        self.stream = stream::poll_fn(move |cx| reader.lock().poll_next(cx)).boxed();
        let source = Self {
            stream: stream::empty().boxed(),
            size_bytes: self.size_bytes,
            content_md5: self.content_md5,
            announced: self.announced.clone(),
            trailers: self.trailers.clone(),
            default_algorithm: self.default_algorithm,
            key: self.key.clone(),
        };
        RememberedBody { source, read }
    }

    /// The same bytes, stored encrypted if there is a key.
    pub fn encrypted_with(self, key: Option<MasterKey>) -> Self {
        Self { key, ..self }
    }
}

/// The announced length, if S3 allows it.
pub fn size(call: &Call) -> Result<Option<u64>, Error> {
    match verify::announced_length(call)? {
        Some(size) if size > limits::PUT_BYTES_MAX => Err(Error::new(Code::EntityTooLarge)
            .detail("ProposedSize", size.to_string())
            .detail("MaxSizeAllowed", limits::PUT_BYTES_MAX.to_string())),
        size => Ok(size),
    }
}

/// The backends that get the copies of a new blob of this size, which is zero if it is not known yet.
pub async fn backends(
    ctx: &Context,
    bucket: &Bucket,
    size_bytes: u64,
) -> Result<Vec<Arc<dyn Backend>>, Error> {
    backends_in(ctx, (bucket, None), size_bytes).await
}

/// A bucket, and a tier if the blob is not to go to the tier of new objects.
type Place<'a> = (&'a Bucket, Option<&'a str>);

/// If too few backends are available, a node that counts as unreachable may be back already.
async fn backends_in(
    ctx: &Context,
    place: Place<'_>,
    size_bytes: u64,
) -> Result<Vec<Arc<dyn Backend>>, Error> {
    let mut chosen = choose_backends(ctx, place, size_bytes);
    if chosen.is_err() && ctx.settings.targets.welcome_back(&ctx.registry).await {
        chosen = choose_backends(ctx, place, size_bytes);
    }
    let open = chosen?.into_iter().map(|id| ctx.registry.get(id));
    Ok(open.collect::<Result<_, StorageError>>()?)
}

fn choose_backends(
    ctx: &Context,
    (bucket, tier): Place<'_>,
    size_bytes: u64,
) -> Result<Vec<BackendId>, Error> {
    let copies = bucket.copies.unwrap_or_default();
    if let Some(tier) = tier {
        let chosen =
            ctx.settings.targets.choose_new_in_tier(&ctx.registry, tier, copies, size_bytes);
        return chosen.map_err(|unfit| Error::slow_down(unfit.to_string()));
    }
    match ctx.settings.targets.choose(&ctx.registry, copies, size_bytes) {
        Ok(chosen) => Ok(chosen),
        Err(short) => {
            tracing::error!(%short, "no place for new objects");
            Err(Error::slow_down(match ctx.settings.targets.refusal() {
                None if short.full > 0 => {
                    "The storage is full; reads and deletions still work. An operator must free space or add disks."
                }
                None => "No storage backend accepts new objects at the moment; try again later.",
                Some(_) => {
                    "No storage backend accepts new objects through this node; its `/readyz/write` shows the remedy."
                }
            }))
        }
    }
}

/// Stores a blob. If an error leaves data at the key, it is deleted after the key's write epoch has closed.
/// Without a `tier`, the blob goes to the tier of new objects.
pub async fn write_in(
    ctx: &Context,
    object: (&Bucket, &ObjectKey),
    tier: Option<&str>,
    attributes: &BlobAttributes,
    mut source: BlobSource,
) -> Result<UncommittedBlob, Error> {
    for _ in 1..ATTEMPTS_MAX {
        let again = source.remember();
        let failed = match try_write(ctx, object, tier, attributes, source).await? {
            Ok(written) => return Ok(written),
            Err(failed) => failed,
        };
        source = again.source().ok_or(failed)?;
    }

    try_write(ctx, object, tier, attributes, source).await?
}

/// Whether a disk that has just failed is passed over now, since others can take its place.
fn is_replaceable(
    ctx: &Context,
    (bucket, tier): Place<'_>,
    size_bytes: u64,
    failed: BackendId,
) -> bool {
    let (targets, copies) = (&ctx.settings.targets, bucket.copies.unwrap_or_default());
    let chosen = match tier {
        Some(tier) => targets.choose_new_in_tier(&ctx.registry, tier, copies, size_bytes).ok(),
        None => targets.choose(&ctx.registry, copies, size_bytes).ok(),
    };
    let is_disk = ctx.registry.get(failed).is_ok_and(|backend| backend.kind().is_of_node());
    is_disk && chosen.is_some_and(|chosen| !chosen.contains(&failed))
}

/// The inner error is worth another attempt: one of the chosen backends failed or stopped taking writes, and
/// others may take its place.
async fn try_write(
    ctx: &Context,
    (bucket, key): (&Bucket, &ObjectKey),
    tier: Option<&str>,
    attributes: &BlobAttributes,
    source: BlobSource,
) -> Result<Result<UncommittedBlob, Error>, Error> {
    let backends = backends_in(ctx, (bucket, tier), source.size_bytes.unwrap_or_default()).await?;
    let lease = ctx.epochs.allocate(ctx.shard(bucket, key)).await?;
    let key = lease.key.backend_key(ctx.catalog.cluster().cluster);
    let algorithm = source.announced.algorithm().unwrap_or(source.default_algorithm);
    // The backend only learns that its stream failed. The S3 error is kept here.
    let verdict: Arc<Mutex<Option<Error>>> = Arc::default();
    let verdict_slot = verdict.clone();
    let BlobSource { stream, size_bytes, content_md5, announced, trailers, key: master, .. } =
        source;
    let check = Box::new(move |sums: &Sums| {
        let checked = match size_bytes {
            Some(size) if size != sums.size_bytes => Err(Error::new(Code::IncompleteBody)),
            Some(_) | None => verify::check(sums, content_md5, announced, trailers.as_ref()),
        };
        checked.map_err(|error| {
            *verdict_slot.lock() = Some(error);
            StorageError::ChecksumMismatch { algorithm: "announced checksum or length" }
        })
    });
    let bounded = bounded(stream, size_bytes, verdict.clone());
    let (stream, slot) = hashed(bounded, checksum::algorithms(Some(algorithm)), check);
    // The compressed length would leak information about content that the client encrypts with its own key.
    let is_clients_key = master.as_ref().is_some_and(|master| master.number == 0);
    let arrives_encrypted = attributes.envelope.is_some_and(|given| given.is_encrypted);
    let (stream, compressed) =
        match bucket.rules.compresses && !is_clients_key && !arrives_encrypted {
            true => Box::pin(compress::compressed(stream)).await,
            false => (stream, None),
        };
    let decrypted_bytes =
        compressed.as_ref().map_or(size_bytes, |slot| Some(slot.get()?.size_bytes));
    let master = master.map(|master| (master, encrypt::random()));

    let envelope = attributes.envelope.filter(|_| ctx.catalog.supports(ENVELOPE_LEVEL));
    let envelope = envelope.map(|given| Envelope {
        is_compressed: compressed.is_some(),
        is_encrypted: master.is_some() || arrives_encrypted,
        ..given
    });
    let attributes = BlobAttributes { envelope, ..attributes.clone() };
    let (stream, blocks) = hash_blocks(stream, &attributes, size_bytes);
    let attributes = &match &master {
        Some((master, salt)) => label::encrypt(&attributes, master, salt),
        None => attributes,
    };

    let (stream, encrypted_slot, stored_bytes) = match &master {
        Some((master, salt)) => {
            let (stream, encrypted_slot) = encrypt::encrypted(stream, master, salt);
            (stream, Some(encrypted_slot), decrypted_bytes.map(encrypt::encrypted_size))
        }
        None => (stream, None, decrypted_bytes),
    };
    let ids: Vec<BackendId> = backends.iter().map(|backend| backend.id()).collect();
    let storing = Box::pin(replicate::put(&backends, &key, attributes, stored_bytes, stream));
    let targets = &ctx.settings.targets;
    targets.expect_write(&ids, size_bytes.unwrap_or_default());
    let stored = tokio::select! {
        biased;
        stored = targets.watch(&ids, storing) => stored,
        backend = targets.stopped_writing(&ids) => {
            tracing::warn!(%backend, "a write was aborted, because one of its backends no longer accepts writes");
            return Ok(Err(Error::slow_down("A disk has stopped accepting writes; try again to use other disks.")));
        }
    };
    let stored = match stored {
        Ok(stored) => stored,
        Err((backend, error)) => {
            let verdict = verdict.lock().take();
            if let (Some(backend), None) = (backend, &verdict) {
                targets.note(backend, &error);
                targets.failed_uploads.note_failure(
                    backend,
                    stored_bytes.unwrap_or_default(),
                    &error,
                );
                if is_replaceable(ctx, (bucket, tier), size_bytes.unwrap_or_default(), backend)
                    || targets.welcome_back(&ctx.registry).await
                {
                    return Ok(Err(error.into()));
                }
            }
            return Err(verdict.unwrap_or_else(|| Error::from(error)));
        }
    };
    for backend in &backends {
        targets.failed_uploads.note_success(backend.id(), !backend.kind().is_of_node(), stored);
    }

    let sums = slot.get().ok_or_else(|| unexpected("checksums of a finished body"))?;
    let blob = describe(&sums, compressed, master.zip(encrypted_slot));
    let (Some(blob), Some(md5), Some(value)) =
        (blob, sums.md5, checksum::value_of(algorithm, &sums))
    else {
        return Err(unexpected("checksums that were asked for"));
    };
    if stored != blob.size_bytes {
        let reason = format!("{stored} bytes were stored of {}", blob.size_bytes);
        return Err(StorageError::Corrupt { subject: key.to_string(), reason }.into());
    }
    let block_checksums = blocks.map(|hasher| hasher.lock().finish()).unwrap_or_default();
    Ok(Ok(UncommittedBlob {
        blob: Blob { copies: copies(&backends, &lease), block_checksums, ..blob },
        lease,
        md5,
        checksum: Checksum { algorithm, scope: ChecksumScope::FullObject, value },
    }))
}

/// Computes block checksums while the body passes, if the blob needs them and every node knows them.
fn hash_blocks(
    body: ByteStream,
    attributes: &BlobAttributes,
    size_bytes: Option<u64>,
) -> (ByteStream, Option<Arc<Mutex<BlockHasher>>>) {
    let is_plain = |envelope: Envelope| !envelope.is_compressed && !envelope.is_encrypted;
    let is_one_block = size_bytes.is_some_and(|size| size <= BLOCK_BYTES_MIN);
    if is_one_block || !attributes.envelope.is_some_and(is_plain) {
        return (body, None);
    }

    let hasher =
        if attributes.is_part() { BlockHasher::for_part() } else { BlockHasher::for_object() };
    let hasher = Arc::new(Mutex::new(hasher));
    let shared = Arc::clone(&hasher);
    (body.inspect_ok(move |chunk| shared.lock().update(chunk)).boxed(), Some(hasher))
}

/// Describes the stored blob. The compression and the encryption each record the size and checksum of their input,
/// and the blob those of the final output. `None`: a stage has not ended.
fn describe(
    content: &Sums,
    compressed: Option<CompressedSlot>,
    encrypted: Option<((MasterKey, [u8; 32]), SumsSlot)>,
) -> Option<Blob> {
    let (mut size_bytes, mut crc64nvme) = (content.size_bytes, content.crc64nvme?);
    let (mut compression, mut blob_encryption) = (None, None);
    if let Some(slot) = compressed {
        let out = slot.get()?;
        compression =
            Some(Compression { size_bytes, crc64nvme, frame_sizes: out.frames.for_row() });
        (size_bytes, crc64nvme) = (out.size_bytes, out.crc64nvme);
    }
    if let Some(((master, salt), slot)) = encrypted {
        let out = slot.get()?;
        blob_encryption = Some(BlobEncryption {
            size_bytes,
            crc64nvme,
            ring_key: master.number,
            salt,
            content_md5: None,
        });
        (size_bytes, crc64nvme) = (out.size_bytes, out.crc64nvme?);
    }
    Some(Blob { size_bytes, crc64nvme, blob_encryption, compression, ..Blob::default() })
}

/// The attributes of a new object whose stored bytes a backend copies from `blob`.
pub async fn describe_clone(
    ctx: &Context,
    (bucket, key): (&Bucket, &ObjectKey),
    (blob, envelope): (&Blob, Envelope),
) -> Result<BlobAttributes, Error> {
    // Without an envelope, the blob's key can encrypt only the name of the source.
    if !ctx.catalog.supports(ENVELOPE_LEVEL) {
        return Ok(BlobAttributes::default());
    }

    let attributes = BlobAttributes {
        bucket: bucket.name.to_string(),
        key: key.as_str().to_owned(),
        size_bytes: Some(blob.content_bytes()),
        envelope: Some(envelope),
        ..BlobAttributes::default()
    };
    let Some(blob_encryption) = &blob.blob_encryption else { return Ok(attributes) };

    let master = ctx.keys.get(blob_encryption.ring_key).await?;
    Ok(label::encrypt(&attributes, &master, &blob_encryption.salt))
}

/// The locations of a blob that each of these backends has stored.
pub fn copies(backends: &[Arc<dyn Backend>], lease: &KeyLease) -> Vec<Location> {
    backends.iter().map(|backend| Location { backend: backend.id(), key: lease.key }).collect()
}

/// Ends the stream with an error once it exceeds the announced length or S3's limit.
fn bounded(
    stream: ByteStream,
    size_bytes: Option<u64>,
    verdict: Arc<Mutex<Option<Error>>>,
) -> ByteStream {
    let bound = size_bytes.unwrap_or(limits::PUT_BYTES_MAX);
    let code = if size_bytes.is_some() { Code::IncompleteBody } else { Code::EntityTooLarge };
    let mut seen_bytes = 0_u64;
    Box::pin(stream.map(move |chunk| {
        let chunk = chunk?;
        seen_bytes = seen_bytes.saturating_add(chunk.len() as u64);
        if seen_bytes > bound {
            *verdict.lock() = Some(Error::new(code));
            return Err(StorageError::Body { source: "the body is longer than announced".into() });
        }
        Ok(chunk)
    }))
}

/// Forgets the write epoch if the shard reported it as closed. The next write opens another.
pub fn forget_closed(ctx: &Context, error: &Error, written: &UncommittedBlob) {
    if error.is_epoch_closed() {
        ctx.epochs.forget(&written.lease.key);
    }
}
