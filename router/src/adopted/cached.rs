//! Serves authorized GETs of an adopted bucket through the read cache. Only bytes are cached: the source bucket,
//! which holds the objects at another provider, still answers every request.
//!
//! A miss forwards the client's GET. A hit sends the same GET for the first byte only (a *revalidation*), so the
//! source bucket still decides permissions, conditions and headers, and counts an access. With a HEAD instead, the
//! source bucket's log and its own tiering would take a popular object for an unread one.

mod description;
mod verification;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{FutureExt, StreamExt, TryStreamExt};
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, IF_MATCH, IF_RANGE, RANGE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use vaultaire_proto::BucketId;
use vaultaire_proto::cache_limits::READ_BYTES_MIN;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::cache::hold::Hold;
use vaultaire_storage::cache::piece::Content;
use vaultaire_storage::cache::{Fetch, ReadCache};
use vaultaire_storage::error::{Error as StorageError, Source};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{self, AnswerBody, SourceRequest, VIA};

use self::description::{CUSTOMER_KEY_PREFIX, Description};
use self::verification::{ExpectedDigest, Verification};
use super::request;
use crate::accesses::AccessKind;
use crate::caching::Caching;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::known_objects::confirmation::UnconfirmedRanges;
use crate::known_objects::{Knowledge, KnownObjects, ObjectName};
use crate::operation::S3Operation;
use crate::range::{self, RangeSpec};
use crate::source_connections::SourceConnection;
use crate::source_errors;

const FIRST_BYTE: Range<u64> = 0..1;
const CHECKSUM_MODE: &str = "x-amz-checksum-mode";
const CHECKSUM_PREFIX: &str = "x-amz-checksum-";

type Answer = Response<AnswerBody>;

/// The extension of a response whose bytes come from the cache.
#[derive(Clone, Copy)]
struct Hit;

/// Sends a read to the source bucket. `version` takes the place of the one that the client has named.
pub async fn send(
    ctx: &Context,
    call: &Call,
    bucket: BucketId,
    source_bucket: &Arc<SourceConnection>,
    version: Option<&str>,
) -> Result<Answer, Error> {
    let Some(cache) = ctx.settings.cache.as_ref().filter(|_| may_use_cache(call)) else {
        return source_bucket.send(request::to_read(call, version)).await;
    };

    let key = call.object_key()?.as_str();
    let version = version.or(call.query.get("versionId"));
    let get = CachedGet {
        cache,
        known: &ctx.known_objects,
        call,
        source_bucket,
        key,
        version,
        name: ObjectName::new(bucket, source_bucket.client.source_bucket(), key, version),
        range: call.header("range").and_then(range::parse),
    };
    Box::pin(get.answer()).await
}

/// The read as the source bucket saw it. The savings ledger and the tiering planner price that, so a cache hit
/// is a read of one byte, as it is in the source bucket's own log.
pub(super) fn at_source(read: AccessKind, answer: &Answer) -> AccessKind {
    match read {
        AccessKind::Get { size_bytes, .. } if answer.extensions().get::<Hit>().is_some() => {
            AccessKind::Get { size_bytes, sent_bytes: FIRST_BYTE.end }
        }
        AccessKind::Get { .. } | AccessKind::Put { .. } | AccessKind::Delete => read,
    }
}

fn may_use_cache(call: &Call) -> bool {
    let has_plain_range = call.header("range").is_none_or(|text| {
        let longest = range::parse(text).and_then(|range| range.resolve(u64::MAX).ok());
        longest.as_ref().is_some_and(is_worth_caching)
    });

    call.operation == S3Operation::GetObject
        && Caching::of(call) == Caching::Allowed
        && has_plain_range
        && !call.query.has("partNumber")
        && !call.headers.contains_key(IF_RANGE)
        && !call.headers.keys().any(|name| name.as_str().starts_with(CUSTOMER_KEY_PREFIX))
}

fn is_worth_caching(range: &Range<u64>) -> bool {
    range.end - range.start >= READ_BYTES_MIN
}

struct CachedGet<'a> {
    cache: &'a Arc<ReadCache>,
    known: &'a Arc<KnownObjects>,
    call: &'a Call,
    source_bucket: &'a Arc<SourceConnection>,
    key: &'a str,
    version: Option<&'a str>,
    name: ObjectName,
    /// `None`: the whole object.
    range: Option<RangeSpec>,
}

/// The cached bytes that can serve a request, if the object has not changed.
struct Candidate {
    content: Content,
    range: Range<u64>,
    checksums: HeaderMap,
    hold: Arc<Hold>,
}

impl CachedGet<'_> {
    async fn answer(&self) -> Result<Answer, Error> {
        if let Some(answer) = self.try_cache().await? {
            return Ok(answer);
        }
        if matches!(
            self.known.peek(self.name),
            Some(Knowledge::Uncacheable | Knowledge::Mismatched(_))
        ) {
            return self.forward().await;
        }

        // The first of several concurrent misses asks the source bucket, and the others then join its response.
        let _turn = self.known.take_turn(self.name, self.call.header("range")).await;
        match self.try_cache().await? {
            Some(answer) => Ok(answer),
            None => self.forward().await,
        }
    }

    async fn try_cache(&self) -> Result<Option<Answer>, Error> {
        let Some(candidate) = self.candidate() else { return Ok(None) };
        let content = candidate.content;

        let answer = self.revalidate(candidate).await?;
        if answer.is_none() {
            self.known.forget(self.name, content);
        }
        Ok(answer)
    }

    /// A range that is cached only in part is a miss. It would take two requests, and the object could
    /// change between them.
    fn candidate(&self) -> Option<Candidate> {
        let Knowledge::Cacheable { content, checksums, unconfirmed } = self.known.get(self.name)?
        else {
            return None;
        };
        let range = match self.range {
            Some(range) => range.resolve(content.size_bytes).ok()?,
            None => 0..content.size_bytes,
        };
        let checksums = if self.wants_checksums() { checksums? } else { HeaderMap::new() };

        let hold = self.cache.hold(content, &range)?;
        unconfirmed.allow(&range, hold.is_shared()).then_some(Candidate {
            content,
            range,
            checksums,
            hold,
        })
    }

    /// `None`: the client's request must be forwarded.
    async fn revalidate(&self, candidate: Candidate) -> Result<Option<Answer>, Error> {
        let mut request = request::to_read(self.call, self.version);
        request.headers.insert(RANGE, range_header(&FIRST_BYTE));
        let answer = match self.source_bucket.send(request).await {
            // The object is empty now.
            Err(error) if error.status() == StatusCode::RANGE_NOT_SATISFIABLE => return Ok(None),
            outcome => outcome?,
        };

        // A store that ignores the range has sent the whole object.
        let is_whole = answer.status() == StatusCode::OK && self.range.is_none();
        if is_whole || answer.status() == StatusCode::NOT_MODIFIED {
            return Ok(Some(answer));
        }

        let is_unchanged =
            |now: &Description| now.content == candidate.content && now.range == FIRST_BYTE;
        let Some(now) = Description::of(self.name, &answer).filter(is_unchanged) else {
            return Ok(None);
        };

        // Reading the byte lets the connection be used again.
        let (mut head, first_byte) = answer.into_parts();
        _ = source_bucket::whole(first_byte).await;

        let read = ReadCache::read_held(Arc::clone(&candidate.hold), self.fetch(&now));
        let Ok(mut bytes) = read.await else { return Ok(None) };

        let content = candidate.content;
        let is_unverified =
            candidate.hold.is_shared() && candidate.range == (0..content.size_bytes);
        head.status = self.success_status();
        head.extensions.insert(Hit);
        head.headers = self.headers_of_hit(&head.headers, candidate);

        if is_unverified && let Some(expected) = ExpectedDigest::of(&head.headers) {
            bytes = self.verification(expected, content).watch(bytes, || false);
        }
        Ok(Some(Response::from_parts(head, as_answer_body(bytes))))
    }

    /// The source bucket's current headers, but for those that describe the range.
    fn headers_of_hit(&self, current: &HeaderMap, candidate: Candidate) -> HeaderMap {
        let Candidate { content, range, checksums, .. } = candidate;
        let mut headers =
            source_errors::kept_headers(current, |name| !name.starts_with(CHECKSUM_PREFIX));
        headers.extend(checksums);
        headers.insert(CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
        headers.remove(CONTENT_RANGE);

        if self.range.is_some() {
            let text = format!("bytes {}-{}/{}", range.start, range.end - 1, content.size_bytes);
            headers.insert(CONTENT_RANGE, ascii_header(text));
        }
        headers
    }

    async fn forward(&self) -> Result<Answer, Error> {
        let answer = self.source_bucket.send(request::to_read(self.call, self.version)).await?;
        if answer.status() == StatusCode::NOT_MODIFIED {
            return Ok(answer);
        }

        let described = Description::of(self.name, &answer).filter(|described| {
            answer.status() == self.success_status()
                && described.content.size_bytes >= READ_BYTES_MIN
        });
        let Some(described) = described else {
            self.known.note_uncacheable(self.name);
            return Ok(answer);
        };

        let checksums = self.wants_checksums().then(|| checksums_in(answer.headers()));
        let Some(unconfirmed) = self.known.note_cacheable(self.name, described.content, checksums)
        else {
            return Ok(answer);
        };

        let expected = ExpectedDigest::of(answer.headers());
        Ok(answer.map(|body| as_answer_body(self.record(described, expected, unconfirmed, body))))
    }

    fn record(
        &self,
        described: Description,
        expected: Option<ExpectedDigest>,
        unconfirmed: UnconfirmedRanges,
        body: AnswerBody,
    ) -> ByteStream {
        let fetch = self.fetch(&described);
        let Description { content, range, .. } = described;
        let is_whole = range == (0..content.size_bytes);

        let mut body = as_byte_stream(body);
        let earlier = unconfirmed.replace(&range, |replaced| self.cache.forget(content, replaced));
        if !is_whole && self.source_bucket.client.source_bucket().url.starts_with("http://") {
            body = unconfirmed.watch(range.clone(), earlier, body);
        }

        let Some(expected) = expected.filter(|_| is_whole) else {
            return self.cache.record(content, range, body, fetch);
        };

        // A read that fetches the rest again would have failed without the cache.
        let has_refetched = Arc::new(AtomicBool::new(false));
        let noted = Arc::clone(&has_refetched);
        let noting_fetch: Fetch = Box::new(move |rest| {
            noted.store(true, Ordering::Relaxed);
            fetch(rest)
        });

        let bytes = self.cache.record(content, range, body, noting_fetch);
        let is_own_response = move || !has_refetched.load(Ordering::Relaxed);
        self.verification(expected, content).watch(bytes, is_own_response)
    }

    fn verification(&self, expected: ExpectedDigest, content: Content) -> Verification {
        let cache = Arc::clone(self.cache);
        let known = Arc::clone(self.known);
        Verification { expected, cache, known, name: self.name, content }
    }

    /// A source bucket sends checksums only with a whole object, so the revalidation has none.
    fn wants_checksums(&self) -> bool {
        self.range.is_none() && self.call.headers.contains_key(CHECKSUM_MODE)
    }

    fn success_status(&self) -> StatusCode {
        if self.range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK }
    }

    fn fetch(&self, object: &Description) -> Fetch {
        let mut headers = source_errors::kept_headers(&self.call.headers, |name| name == VIA);
        headers.insert(IF_MATCH, object.etag.clone());

        let refetch = Arc::new(Refetch {
            source_bucket: Arc::clone(self.source_bucket),
            key: self.key.to_owned(),
            version: self.version.map(str::to_owned),
            headers,
            name: self.name,
            content: object.content,
        });
        Box::new(move |range: Range<u64>| Arc::clone(&refetch).get(range).boxed())
    }
}

/// Fetches the rest of a range after a file of the cache or a shared response has failed.
struct Refetch {
    source_bucket: Arc<SourceConnection>,
    key: String,
    version: Option<String>,
    headers: HeaderMap,
    name: ObjectName,
    content: Content,
}

impl Refetch {
    async fn get(self: Arc<Self>, range: Range<u64>) -> Result<ByteStream, StorageError> {
        let mut headers = self.headers.clone();
        headers.insert(RANGE, range_header(&range));
        let query = Vec::from_iter(self.version.as_deref().map(|id| ("versionId", id)));
        let request = SourceRequest { key: &self.key, query, headers, ..SourceRequest::default() };
        let answer = self.source_bucket.send(request).await.map_err(in_storage)?;

        // Not every store evaluates `If-Match`.
        match Description::of(self.name, &answer) {
            Some(now) if now.content == self.content && now.range == range => {
                Ok(as_byte_stream(answer.into_body()))
            }
            Some(_) | None => Err(in_storage("the object changed while it was read")),
        }
    }
}

/// The values are copied, because each keeps the buffer of its connection in memory.
fn checksums_in(headers: &HeaderMap) -> HeaderMap {
    let checksums = headers.iter().filter(|(name, _)| name.as_str().starts_with(CHECKSUM_PREFIX));
    let copies = checksums.filter_map(|(name, value)| {
        Some((name.clone(), HeaderValue::from_bytes(value.as_bytes()).ok()?))
    });
    copies.collect()
}

fn range_header(range: &Range<u64>) -> HeaderValue {
    ascii_header(format!("bytes={}-{}", range.start, range.end - 1))
}

fn ascii_header(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("a range is written in visible ASCII")
}

fn in_storage(error: impl Into<Source>) -> StorageError {
    StorageError::Body { source: error.into() }
}

fn as_byte_stream(body: AnswerBody) -> ByteStream {
    body.map_err(in_storage).boxed()
}

fn as_answer_body(bytes: ByteStream) -> AnswerBody {
    let of_source = |error: StorageError| match error {
        StorageError::Body { source } => SourceError::Unreachable(source.to_string()),
        other => SourceError::Unreachable(other.to_string()),
    };
    bytes.map_err(of_source).boxed()
}
