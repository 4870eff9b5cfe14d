//! Reads stored bytes for a response. Each block is verified before it is sent. If a copy is corrupt,
//! fails or is slow, another one continues, even one that was made after the version was looked up.
//! Small reads are complete before the response begins. Corrupt and missing copies are reported, so
//! that the repair worker replaces them.

pub mod excerpt;

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use excerpt::{Excerpt, Segment};
use futures::future::poll_immediate;
use futures::{FutureExt, StreamExt};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::Body;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use vaultaire_proto::BackendKey;
use vaultaire_proto::object::{Blob, BlobEncryption, Location};
use vaultaire_storage::backend::{
    Backend, ByteStream, SMALL_TRANSFER_BYTES_MAX, collect, one_chunk_stream,
};
use vaultaire_storage::cache::piece::{Content, ContentId};
use vaultaire_storage::cache::{Fetch, ReadCache};
use vaultaire_storage::error::{Class, Error as StorageError};
use vaultaire_storage::pipeline::blocks;
use vaultaire_storage::pipeline::decode::Decoder;
use vaultaire_storage::pipeline::encrypt::MasterKey;
use vaultaire_storage::pipeline::verify::Damage;

use crate::caching::Caching;
use crate::call::Context;
use crate::limits;
use crate::memory_budget::acquire_share;
use crate::promotion::ReadMeter;
use crate::read_shares;

/// The bytes as the body of a response.
pub async fn body(ctx: &Arc<Context>, mut excerpt: Excerpt) -> Result<Body, StorageError> {
    if excerpt.is_delayed() {
        Box::pin(excerpt.wait_for_promotion(ctx)).await;
    }

    let total = excerpt.size_bytes();
    if let Ok(small) = usize::try_from(total)
        && total <= limits::SMALL_READ_BYTES
    {
        let _share = match excerpt.only_backend() {
            Some(backend) => Some(ctx.read_shares.acquire(backend, small).await?),
            None => None,
        };
        // Acquired before reading, and held until the last byte was sent.
        let permit = reserve(ctx, small).await?;
        let mut reader = ExcerptReader::new(ctx.clone(), excerpt, BudgetMode::Upfront);
        // Most come in one chunk, which need not be copied.
        let mut bytes = reader.next().await?.unwrap_or_default();
        if bytes.len() < small {
            bytes = collect(one_chunk_stream(bytes).chain(reader.into_stream()).boxed()).await?;
        }
        return Ok(Body::from(Bytes::from_owner(BudgetedBytes { bytes, _permit: permit })));
    }
    Box::pin(streamed_body(ctx, excerpt)).await
}

async fn streamed_body(ctx: &Arc<Context>, excerpt: Excerpt) -> Result<Body, StorageError> {
    let mut reader = ExcerptReader::new(ctx.clone(), excerpt, BudgetMode::PerChunk);
    // The first chunk is read now: if the copy is gone, the caller can look the version up again
    // instead of breaking off its response.
    let first = reader.next().await?;
    let first = futures::stream::iter(first.map(|chunk| Ok(Frame::data(chunk))));
    let rest = futures::stream::try_unfold(reader, |mut reader| async move {
        match reader.next().await {
            Ok(chunk) => Ok(chunk.map(|chunk| (Frame::data(chunk), reader))),
            Err(error) => {
                tracing::error!(%error, "a response was truncated: the object data cannot be read");
                Err(error)
            }
        }
    });
    Ok(Body::http_body_unsync(StreamBody::new(first.chain(rest))))
}

/// The bytes as a stream, for copies.
pub fn stream(ctx: &Arc<Context>, excerpt: Excerpt) -> ByteStream {
    ExcerptReader::new(ctx.clone(), excerpt, BudgetMode::PerChunk).into_stream()
}

/// Bytes with their share of the memory budget.
pub(crate) struct BudgetedBytes {
    pub bytes: Bytes,
    pub _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BudgetedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

async fn reserve(ctx: &Context, bytes: usize) -> Result<OwnedSemaphorePermit, StorageError> {
    acquire_share(&ctx.budget_out, bytes).await.map_err(read_shares::in_storage)
}

/// When the share of the memory budget is acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BudgetMode {
    /// By the caller before the read, for all bytes.
    Upfront,
    /// By the reader for each chunk, until the next one is requested.
    PerChunk,
}

struct ExcerptReader {
    ctx: Arc<Context>,
    budget_mode: BudgetMode,
    excerpt: Excerpt,
    /// The segments not yet begun, in reverse order.
    segments: Vec<Segment>,
    current: Option<SegmentReader>,
    /// How often the locations were looked up again since the last chunk.
    lookups: usize,
    _held: Option<OwnedSemaphorePermit>,
}

/// A segment that is being read.
struct SegmentReader {
    segment: Segment,
    decoder: Decoder,
    /// Where the stream has got to in the stored bytes.
    at: u64,
    returned_bytes: u64,
    key: Option<MasterKey>,
    caching: Caching,
    /// The stored bytes that the stream was opened for.
    opened: Range<u64>,

    /// Copies that were not tried yet, in reverse order.
    copies: Vec<Location>,
    stream: Option<ByteStream>,
    /// The copy that the stream reads.
    current_copy: Option<Location>,
    /// Copies that failed since the last chunk. After the next chunk they may be tried again.
    failed_copies: Vec<Location>,
    /// Copies that their backends do not have. They may have moved since the version was looked up.
    missing_copies: Vec<Location>,
    /// Copies that took too long. They are tried again, without a limit, after all others.
    slow_copies: Vec<Location>,
    meter: Option<Arc<ReadMeter>>,
}

impl ExcerptReader {
    fn new(ctx: Arc<Context>, mut excerpt: Excerpt, budget_mode: BudgetMode) -> Self {
        let mut segments = excerpt.take_segments();
        segments.reverse();
        Self { ctx, budget_mode, excerpt, segments, current: None, lookups: 0, _held: None }
    }

    fn into_stream(self) -> ByteStream {
        Box::pin(futures::stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next().await?.map(|chunk| (chunk, reader)))
        }))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, StorageError> {
        self._held = None;
        loop {
            if self.current.is_none() {
                let Some(segment) = self.segments.pop() else {
                    return Ok(None);
                };
                let customer_key = self.excerpt.customer_key.as_ref();
                let key = key_of(&self.ctx, customer_key, &segment.blob).await?;
                let reader = SegmentReader::new(&self.ctx, segment, key, self.excerpt.caching);
                let meter = self.excerpt.meter.clone();
                self.current = Some(SegmentReader { meter, ..reader });
            }
            let Some(reading) = &mut self.current else {
                return Ok(None);
            };
            match reading.next(&self.ctx).await {
                Ok(Some(chunk)) => {
                    self.lookups = 0;
                    // Rare paths are boxed, to keep the future of every read small.
                    if !reading.missing_copies.is_empty() {
                        let missing = std::mem::take(&mut reading.missing_copies);
                        Box::pin(check_missing(&self.ctx, &self.excerpt, missing)).await;
                    }
                    match self.budget_mode {
                        BudgetMode::Upfront => {}
                        BudgetMode::PerChunk => {
                            self._held = Some(reserve(&self.ctx, chunk.len()).await?)
                        }
                    }
                    return Ok(Some(chunk));
                }
                Ok(None) => self.current = None,
                Err(ReadFailure::OutOfCopies(error)) => Box::pin(self.relocate(error)).await?,
                Err(ReadFailure::Damaged(error)) => return Err(error),
            }
        }
    }

    /// Looks up where the same bytes are now and continues at the current offset. Returns `error`
    /// if there is no other copy, or if the version was overwritten or deleted.
    async fn relocate(&mut self, error: StorageError) -> Result<(), StorageError> {
        self.lookups += 1;
        if self.lookups > limits::RESOLVE_ATTEMPTS_MAX {
            return Err(error);
        }
        let mut segments = match self.excerpt.locate(&self.ctx).await {
            Ok(Some(segments)) => segments,
            Ok(None) => return Err(error),
            Err(lookup) => {
                tracing::warn!(%lookup, "other copies of the data could not be looked up");
                return Err(error);
            }
        };
        if let Some(reading) = &mut self.current {
            report_missing(&self.ctx, std::mem::take(&mut reading.missing_copies), &segments);
        }
        segments.reverse();
        segments.truncate(self.segments.len() + 1);
        let (Some(reading), Some(now)) = (&mut self.current, segments.pop()) else {
            return Err(error);
        };
        if segments.len() != self.segments.len() || !reading.switch_to(&self.ctx, now) {
            return Err(error);
        }
        tracing::info!(%error, "data moved during a read; continuing from its new location");
        self.segments = segments;
        Ok(())
    }
}

/// Why a segment cannot be read any further.
enum ReadFailure {
    /// All known copies were tried.
    OutOfCopies(StorageError),
    /// A copy is damaged, and some of its bytes may have been sent already.
    Damaged(StorageError),
}

impl SegmentReader {
    fn new(ctx: &Context, segment: Segment, key: Option<MasterKey>, caching: Caching) -> Self {
        let mut copies = ctx.settings.targets.read_order(&ctx.registry, &segment.blob);
        copies.reverse();
        Self {
            decoder: Decoder::new(
                &segment.blob,
                key.as_ref(),
                segment.range.clone(),
                &ctx.frame_tables,
            ),
            at: 0,
            returned_bytes: 0,
            key,
            // Corrupt bytes that nothing verifies would be served again and again.
            caching: if blocks::are_missing(&segment.blob) { Caching::Bypassed } else { caching },
            opened: 0..0,
            copies,
            stream: None,
            current_copy: None,
            failed_copies: Vec::new(),
            missing_copies: Vec::new(),
            slow_copies: Vec::new(),
            meter: None,
            segment,
        }
    }

    /// The next chunk of this segment. If a copy fails, the next one continues at the same offset.
    async fn next(&mut self, ctx: &Context) -> Result<Option<Bytes>, ReadFailure> {
        if self.returned_bytes > 0 && self.segment.blob.compression.is_some() {
            // One stored chunk may hold thousands of frames.
            tokio::task::yield_now().await;
        }
        let (mut failed, mut pushed) = (None, Ok(()));
        loop {
            match pushed.and_then(|()| self.decoder.take()) {
                Ok(Some(content)) => {
                    self.returned_bytes += content.len() as u64;
                    self.failed_copies.clear();
                    return Ok(Some(content));
                }
                Ok(None) if self.decoder.wanted().is_empty() => return Ok(None),
                Ok(None) => {}
                Err(_) if self.is_reading_cache(ctx) => self.retry_without_cache(ctx),
                Err(damage) => failed = Some(self.start_over(ctx, failed, damage)?),
            }
            let stored = self.read(ctx, &mut failed).await?;
            pushed = self.decoder.push(stored);
        }
    }

    /// Continues with another copy after the last verified byte. Without block checksums, corrupt
    /// bytes may have been sent already: the response is cut, and a retry gets another copy.
    fn start_over(
        &mut self,
        ctx: &Context,
        before: Option<StorageError>,
        Damage(reason): Damage,
    ) -> Result<StorageError, ReadFailure> {
        let error = self.abandon_copy(ctx, before, corrupt(&self.segment.blob, reason));
        if self.returned_bytes > 0 && blocks::are_missing(&self.segment.blob) {
            return Err(ReadFailure::Damaged(error));
        }
        self.restart_decoder(ctx);
        Ok(error)
    }

    fn restart_decoder(&mut self, ctx: &Context) {
        let Segment { blob, range } = &self.segment;
        let rest = range.start + self.returned_bytes..range.end;
        self.decoder = Decoder::new(blob, self.key.as_ref(), rest, &ctx.frame_tables);
    }

    fn is_reading_cache(&self, ctx: &Context) -> bool {
        let backend = self.current_copy.and_then(|copy| ctx.registry.get(copy.backend).ok());
        backend.is_some_and(|backend| cache_for(ctx, self.caching, &*backend).is_some())
    }

    /// Corrupt bytes from the cache prove nothing about the copy, so its store is asked directly.
    fn retry_without_cache(&mut self, ctx: &Context) {
        self.stream = None;
        self.caching = Caching::Bypassed;

        if let (Some(copy), Some(cache)) = (self.current_copy.take(), &ctx.settings.cache) {
            cache.forget(content_of(copy, &self.segment.blob), &self.opened);
            self.copies.push(copy);
        }
        self.restart_decoder(ctx);
    }

    /// The next bytes that the decoder needs, from any copy. `failed` records why other copies were abandoned.
    async fn read(
        &mut self,
        ctx: &Context,
        failed: &mut Option<StorageError>,
    ) -> Result<Bytes, ReadFailure> {
        let wanted = self.decoder.wanted();
        if self.at != wanted.start {
            (self.at, self.stream) = (wanted.start, None);
            self.copies.extend(self.current_copy.take());
        }
        loop {
            let Some(stream) = &mut self.stream else {
                let Some(copy) = self.copies.pop() else {
                    let none_left = || corrupt(&self.segment.blob, "it has no copy left to read");
                    return Err(ReadFailure::OutOfCopies(failed.take().unwrap_or_else(none_left)));
                };
                self.current_copy = Some(copy);
                self.opened = wanted.clone();
                let (backend, patience) =
                    ([copy.backend], patience(&self.copies, &self.slow_copies, Some(copy)));
                let opened = {
                    let blob = &self.segment.blob;
                    let meter = self.meter.clone();
                    let mut opening =
                        pin!(open(ctx, copy, wanted.clone(), blob, self.caching, meter));
                    // Data in the page cache arrives at once, and needs no timers.
                    match poll_immediate(&mut opening).await {
                        None => {
                            Box::pin(within(
                                patience,
                                ctx.settings.targets.watch(&backend, opening),
                            ))
                            .await
                        }
                        opened => opened,
                    }
                };
                match opened {
                    Some(Ok(stream)) => self.stream = Some(stream),
                    Some(Err(error)) => {
                        *failed = Some(self.abandon_copy(ctx, failed.take(), error))
                    }
                    None => self.postpone_copy(ctx),
                }
                continue;
            };
            let patience = patience(&self.copies, &self.slow_copies, self.current_copy);
            let error = match within(patience, stream.next()).await {
                None => {
                    self.postpone_copy(ctx);
                    continue;
                }
                Some(Some(Ok(chunk))) => {
                    self.at += chunk.len() as u64;
                    return Ok(chunk);
                }
                Some(Some(Err(error))) => {
                    tracing::warn!(%error, "a copy failed while it was read");
                    error
                }
                Some(None) => corrupt(&self.segment.blob, "it is shorter than recorded"),
            };
            *failed = Some(self.abandon_copy(ctx, failed.take(), error));
        }
    }

    /// Leaves the current copy for later, and avoids its backend for a while.
    fn postpone_copy(&mut self, ctx: &Context) {
        self.stream = None;
        if let Some(copy) = self.current_copy.take() {
            ctx.settings.targets.suspect(copy.backend, "it takes long to send an object");
            self.slow_copies.push(copy);
            self.copies.insert(0, copy);
        }
    }

    /// Switches to the current locations of the same bytes. Returns whether there is a copy to try.
    fn switch_to(&mut self, ctx: &Context, now: Segment) -> bool {
        let content = |segment: &Segment| {
            (segment.blob.size_bytes, segment.blob.crc64nvme, segment.range.clone())
        };
        if content(&now) != content(&self.segment) {
            return false;
        }
        // Block checksums that were added meanwhile have not verified the bytes sent so far.
        self.segment.blob.copies = now.blob.copies;
        self.copies = ctx.settings.targets.read_order(&ctx.registry, &self.segment.blob);
        self.copies.retain(|copy| !self.failed_copies.contains(copy));
        self.copies.reverse();
        !self.copies.is_empty()
    }

    /// Stops reading the current copy, and avoids its backend for a while if the error is its
    /// fault. Reports a copy that is damaged. Returns the more informative of the two errors.
    fn abandon_copy(
        &mut self,
        ctx: &Context,
        before: Option<StorageError>,
        error: StorageError,
    ) -> StorageError {
        self.stream = None;
        if let Some(copy) = self.current_copy.take() {
            ctx.settings.targets.note(copy.backend, &error);
            self.failed_copies.push(copy);
            match error.class() {
                Class::Corrupt => report_damaged(ctx, copy, &self.segment.blob, &error),
                Class::Missing => self.missing_copies.push(copy),
                Class::Transient if matches!(error, StorageError::Io { .. }) => {
                    ctx.settings.targets.damaged.request_repair(copy);
                }
                Class::Operator | Class::Archived | Class::Transient | Class::Unknown => {
                    ctx.settings.targets.damaged.report_refusal(copy);
                }
                Class::Conflict | Class::Request => {}
            }
        }
        more_informative(before, error)
    }
}

/// Reports a copy whose bytes are not those that were written.
fn report_damaged(ctx: &Context, copy: Location, blob: &Blob, error: &StorageError) {
    if !ctx.settings.targets.damaged.report(copy) {
        return;
    }
    let Location { backend, key } = copy;
    match blob.copies.len() {
        0 | 1 => {
            tracing::error!(%backend, ?key, %error, "the only copy is corrupt; unless repair gets \
                it from another region, restore the object from a backup, or put it again");
        }
        _ => {
            tracing::error!(%backend, ?key, %error, "a copy is corrupt; it will be replaced from an intact one");
        }
    }
}

/// Looks up whether the version still names copies that its backends do not have, and reports those.
/// The client gets its bytes from another copy, and does not wait long for this.
async fn check_missing(ctx: &Context, excerpt: &Excerpt, mut copies: Vec<Location>) {
    copies.retain(|copy| !ctx.settings.targets.damaged.is_reported(*copy));
    if copies.is_empty() {
        return;
    }
    match timeout(limits::MISSING_COPY_LOOKUP_MAX, excerpt.locate(ctx)).await {
        Ok(Ok(Some(segments))) => report_missing(ctx, copies, &segments),
        Ok(Ok(None)) => {}
        Ok(Err(error)) => tracing::debug!(%error, ?copies, "copies may be missing"),
        Err(_) => tracing::debug!(?copies, "copies may be missing; the lookup took long"),
    }
}

/// Reports those of the copies that the version's current rows still name. The others have moved, and
/// were deleted where they had been.
fn report_missing(ctx: &Context, copies: Vec<Location>, now: &[Segment]) {
    for copy in copies {
        let Some(named) = now.iter().find(|segment| segment.blob.copies.contains(&copy)) else {
            continue;
        };
        if !ctx.settings.targets.damaged.report(copy) {
            continue;
        }
        let Location { backend, key } = copy;
        match named.blob.copies.len() {
            0 | 1 => {
                tracing::error!(%backend, ?key, "the only copy is missing; unless repair gets it from another region, restore the object from a backup, or put it again");
            }
            _ => {
                tracing::error!(%backend, ?key, "a copy is missing; it will be replaced from an intact one");
            }
        }
    }
}

/// How long to wait for a copy. `None`: as long as its backend does, since the others have failed or
/// were slow too.
fn patience(others: &[Location], slow: &[Location], copy: Option<Location>) -> Option<Duration> {
    let is_only = others.is_empty() || copy.is_some_and(|copy| slow.contains(&copy));
    (!is_only).then_some(limits::COPY_PATIENCE)
}

/// The outcome, or `None` if it takes longer.
async fn within<T>(limit: Option<Duration>, outcome: impl Future<Output = T>) -> Option<T> {
    match limit {
        Some(limit) => timeout(limit, outcome).await.ok(),
        None => Some(outcome.await),
    }
}

/// The key that the blob's own key was derived from. `None`: it is not encrypted.
async fn key_of(
    ctx: &Context,
    customer_key: Option<&MasterKey>,
    blob: &Blob,
) -> Result<Option<MasterKey>, StorageError> {
    match &blob.blob_encryption {
        None => Ok(None),
        Some(BlobEncryption { ring_key: 0, .. }) => match customer_key {
            Some(key) => Ok(Some(key.clone())),
            None => Err(corrupt(
                blob,
                "it is encrypted with a customer-provided key, and none was sent",
            )),
        },
        Some(blob_encryption) => Box::pin(ctx.keys.get(blob_encryption.ring_key)).await.map(Some),
    }
}

async fn open(
    ctx: &Context,
    copy: Location,
    range: Range<u64>,
    blob: &Blob,
    caching: Caching,
    meter: Option<Arc<ReadMeter>>,
) -> Result<ByteStream, StorageError> {
    let backend = ctx.registry.get(copy.backend)?;
    let key = copy.key.backend_key(ctx.catalog.cluster().cluster);
    let content = content_of(copy, blob);

    // Only a corrupt frame table asks for more than the blob has.
    let cache = cache_for(ctx, caching, &*backend).filter(|_| range.end <= blob.size_bytes);
    let Some(cache) = cache else {
        return fetch(backend, key, range, content.size_bytes, meter).await;
    };

    let fetch_missing: Fetch = Box::new(move |missing: Range<u64>| {
        let backend = Arc::clone(&backend);
        fetch(backend, key.clone(), missing, content.size_bytes, meter.clone()).boxed()
    });
    Box::pin(cache.read(content, range, fetch_missing)).await
}

/// Only reads from the backend count towards a promotion to the hot tier, so cache hits cause none.
async fn fetch(
    backend: Arc<dyn Backend>,
    key: BackendKey,
    range: Range<u64>,
    recorded_bytes: u64,
    meter: Option<Arc<ReadMeter>>,
) -> Result<ByteStream, StorageError> {
    if let Some(meter) = &meter {
        meter.expect_fetch();
    }

    // Only a range tells another node's disk that a read is small.
    let is_small = (1..=SMALL_TRANSFER_BYTES_MAX).contains(&recorded_bytes);
    let needs_range = is_small && backend.is_relayed() && backend.kind().is_of_node();
    let whole = range == (0..recorded_bytes) && !needs_range;
    match backend.get(&key, (!whole).then_some(range)).await {
        Ok(object) if object.size_bytes == recorded_bytes => {
            return Ok(match meter {
                Some(meter) => meter.charged(object.stream),
                None => object.stream,
            });
        }
        Ok(_) => {}
        // The stored copy ends before the range begins.
        Err(StorageError::RangeNotSatisfiable { size_bytes, .. })
            if size_bytes != recorded_bytes => {}
        Err(error) => return Err(error),
    }

    Err(StorageError::Corrupt {
        subject: format!("blob {key} of backend {}", backend.id()),
        reason: "its size is not the recorded one".to_owned(),
    })
}

/// The disks of nodes cost nothing to read, and have the page cache.
fn cache_for<'ctx>(
    ctx: &'ctx Context,
    caching: Caching,
    backend: &dyn Backend,
) -> Option<&'ctx Arc<ReadCache>> {
    let cache = ctx.settings.cache.as_ref();
    cache.filter(|_| caching == Caching::Allowed && !backend.kind().is_of_node())
}

fn content_of(copy: Location, blob: &Blob) -> Content {
    Content { id: ContentId::Blob { copy, crc64nvme: blob.crc64nvme }, size_bytes: blob.size_bytes }
}

/// The more informative of two errors: a missing copy may only have moved.
fn more_informative(before: Option<StorageError>, error: StorageError) -> StorageError {
    match before {
        Some(before) if error.is_not_found() => before,
        Some(_) | None => error,
    }
}

fn corrupt(blob: &Blob, reason: &str) -> StorageError {
    let subject = match blob.copies.first() {
        Some(copy) => format!("blob {:?} of backend {}", copy.key, copy.backend),
        None => "a blob without copies".to_owned(),
    };
    StorageError::Corrupt { subject, reason: reason.to_owned() }
}

#[cfg(test)]
mod tests;
