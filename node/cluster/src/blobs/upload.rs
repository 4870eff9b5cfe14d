//! Streams a blob's body to another node as gRPC messages. The last message is an explicit `End`. A stream
//! without it was interrupted, and the receiver discards it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::put_blob_part::{End, Head, Part};
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::error::Error;

use super::CHUNK_BYTES_MAX;

const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A sender that is silent for this long is given up. A client of the S3 port may pause for less.
const BODY_IDLE_MAX: Duration = Duration::from_secs(300);

/// The state of an upload, owned by the `put` that sends it. The stream of messages belongs to the
/// connection and has only a weak reference: if the `put` is dropped, the stream ends without an
/// `End`, so that a truncated body is never kept.
#[derive(Debug, Default)]
pub struct UploadProgress(Arc<Mutex<UploadState>>);

#[derive(Debug, Default)]
struct UploadState {
    /// Since when the peer has not taken what it was offered. `None` while waiting for the body.
    waiting_since: Option<Instant>,
    /// The error that ended the body early.
    failed: Option<Error>,
    /// Whether `End` was sent.
    complete: bool,
}

impl UploadProgress {
    /// Takes the error that ended the body early, if any.
    pub fn failed(&self) -> Option<Error> {
        self.0.lock().failed.take()
    }

    /// Whether `End` was sent. Before that the receiver keeps nothing.
    pub fn is_complete(&self) -> bool {
        self.0.lock().complete
    }

    /// Returns once the peer has made no progress for `idle`.
    pub async fn stalled(&self, idle: Duration) {
        loop {
            let since = self.0.lock().waiting_since;
            if since.is_some_and(|since| since.elapsed() >= idle) {
                return;
            }
            tokio::time::sleep(STALL_CHECK_INTERVAL.min(idle)).await;
        }
    }
}

struct BodySender {
    head: Option<Head>,
    rest: Bytes,
    body: Option<ByteStream>,
    progress: Weak<Mutex<UploadState>>,
}

pub fn body_to_parts(
    head: Head,
    body: ByteStream,
    progress: &UploadProgress,
) -> impl Stream<Item = wire::PutBlobPart> + Send + use<> {
    // Waiting starts before the peer asks for the head, as a frozen peer may accept connections.
    progress.0.lock().waiting_since = Some(Instant::now());
    let progress = Arc::downgrade(&progress.0);
    let sender = BodySender { head: Some(head), rest: Bytes::new(), body: Some(body), progress };
    stream::unfold(sender, |mut sender| async move {
        // The peer asks for more, so it has taken the previous message.
        sender.note(|state| state.waiting_since = None)?;
        let part = sender.next().await;
        // After the last message this is the wait for the answer.
        sender.note(|state| {
            state.waiting_since = Some(Instant::now());
            state.complete |= matches!(part, Some(Part::End(End {})));
        })?;
        part.map(|part| (wire::PutBlobPart { part: Some(part) }, sender))
    })
}

impl BodySender {
    /// Returns `None` if the `put` was dropped.
    fn note(&self, change: impl FnOnce(&mut UploadState)) -> Option<()> {
        change(&mut self.progress.upgrade()?.lock());
        Some(())
    }

    async fn next(&mut self) -> Option<Part> {
        if let Some(head) = self.head.take() {
            return Some(Part::Head(head));
        }
        while self.rest.is_empty() {
            match self.body.as_mut()?.next().await {
                Some(Ok(chunk)) => self.rest = chunk,
                Some(Err(error)) => {
                    self.body = None;
                    return self.note(|state| state.failed = Some(error)).and(None);
                }
                None => {
                    self.body = None;
                    return Some(Part::End(End {}));
                }
            }
        }
        let length = self.rest.len().min(CHUNK_BYTES_MAX);
        Some(Part::Chunk(self.rest.split_to(length)))
    }
}

pub enum Gathered {
    Whole(Bytes),
    /// The body is longer than its announcement. This stream has all of it.
    Longer(ByteStream),
}

/// Reads a body that was announced with `size_bytes`.
pub async fn gather(mut body: ByteStream, size_bytes: u64) -> Result<Gathered, Error> {
    let mut chunks: Vec<Bytes> = Vec::new();
    let mut read_bytes = 0;

    while let Some(chunk) = body.next().await {
        let chunk = chunk?;
        read_bytes += chunk.len() as u64;
        chunks.push(chunk);

        if read_bytes > size_bytes {
            return Ok(Gathered::Longer(stream::iter(chunks).map(Ok).chain(body).boxed()));
        }
    }

    Ok(Gathered::Whole(match chunks.as_slice() {
        [only] => only.clone(),
        several => several.concat().into(),
    }))
}

/// Turns received messages into a body. Without an `End`, or if the sender stalls, it ends in an
/// error.
pub fn parts_to_body<E: std::error::Error + Send + Sync + 'static>(
    parts: impl Stream<Item = Result<wire::PutBlobPart, E>> + Send + 'static,
) -> ByteStream {
    let broken = |why: &str| Error::Body { source: why.into() };
    let parts = Some(Box::pin(parts));
    Box::pin(stream::unfold(parts, move |parts| async move {
        let mut parts = parts?;
        let Ok(part) = timeout(BODY_IDLE_MAX, parts.next()).await else {
            return Some((Err(broken("the sending node stalled")), None));
        };
        let next = match part {
            Some(Ok(wire::PutBlobPart { part: Some(Part::Chunk(chunk)) })) => {
                return Some((Ok(chunk), Some(parts)));
            }
            Some(Ok(wire::PutBlobPart { part: Some(Part::End(End {})) })) => return None,
            Some(Ok(_)) => broken("the upload stream has a message that is not a chunk"),
            Some(Err(error)) => Error::Body { source: error.into() },
            None => broken("the sending node aborted the transfer"),
        };
        Some((Err(next), None))
    }))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::pin;

    use futures::FutureExt;
    use vaultaire_storage::backend::collect;

    use super::*;

    const IDLE: Duration = Duration::from_secs(30);

    fn chunks(sizes: &[usize]) -> ByteStream {
        let chunks: Vec<_> = sizes.iter().map(|size| Ok(Bytes::from(vec![1; *size]))).collect();
        Box::pin(stream::iter(chunks))
    }

    /// Whether the peer counts as stalled after twice the idle time.
    async fn is_stalled(progress: &UploadProgress) -> bool {
        tokio::time::timeout(IDLE * 2, progress.stalled(IDLE)).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_takes_a_whole_body_and_says_nothing_is_abandoned() {
        let failing = Box::pin(stream::iter([Err(Error::Body { source: "gone".into() })]));
        for body in [chunks(&[1, 2]), chunks(&[]), failing] {
            let progress = UploadProgress::default();
            let sent: Vec<_> = body_to_parts(Head::default(), body, &progress).collect().await;
            assert!(is_stalled(&progress).await, "after {} parts", sent.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_never_asks_for_a_body_is_abandoned() {
        let progress = UploadProgress::default();
        let _parts = body_to_parts(Head::default(), chunks(&[1]), &progress);
        assert!(is_stalled(&progress).await && !progress.is_complete());
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_is_abandoned_for_what_it_does_not_take_and_not_for_a_slow_body() {
        let progress = UploadProgress::default();
        let slow = Box::pin(chunks(&[1]).chain(stream::pending()));
        let mut parts = pin!(body_to_parts(Head::default(), slow, &progress));
        assert!(parts.next().await.is_some() && parts.next().await.is_some());
        assert!(is_stalled(&progress).await, "a chunk that is not taken");
        assert!(parts.next().now_or_never().is_none(), "the body has no more yet");
        assert!(!is_stalled(&progress).await, "it is the body that is waited for");
    }

    #[tokio::test]
    async fn a_body_may_have_been_kept_once_its_end_was_given_and_not_before() {
        let progress = UploadProgress::default();
        let mut sent =
            pin!(body_to_parts(Head::default(), chunks(&[CHUNK_BYTES_MAX + 1]), &progress));
        for _head_and_two_chunks in 0..3 {
            assert!(sent.next().await.is_some());
            assert!(!progress.is_complete());
        }
        assert!(sent.next().await.is_some());
        assert!(progress.is_complete());
        let failing = Box::pin(stream::iter([Err(Error::Body { source: "gone".into() })]));
        let progress = UploadProgress::default();
        let sent: Vec<_> = body_to_parts(Head::default(), failing, &progress).collect().await;
        assert_eq!(sent.len(), 1, "a head without an end");
        assert!(!progress.is_complete() && progress.failed().is_some());
    }

    #[tokio::test]
    async fn a_body_that_ends_with_a_dropped_write_is_not_whole() {
        let progress = UploadProgress::default();
        let (source, mut chunks) = tokio::sync::mpsc::channel(1);
        let body = Box::pin(stream::poll_fn(move |context| chunks.poll_recv(context)));
        let mut sent = Box::pin(body_to_parts(Head::default(), body, &progress));
        source.send(Ok(Bytes::from_static(b"x"))).await.unwrap();
        assert!(sent.next().await.is_some() && sent.next().await.is_some());
        assert!(sent.next().now_or_never().is_none(), "the body has no more yet");
        drop(progress);
        drop(source);
        assert!(sent.next().await.is_none(), "no end was given");
    }

    async fn received(sent: Vec<Part>) -> Result<Bytes, Error> {
        let sent = sent.into_iter().map(|part| Ok(wire::PutBlobPart { part: Some(part) }));
        collect(parts_to_body::<Infallible>(stream::iter(sent))).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_whole_only_with_its_end() {
        let chunk = || Part::Chunk(Bytes::from_static(b"x"));
        assert_eq!(received(vec![chunk(), chunk(), Part::End(End {})]).await.unwrap(), "xx");
        assert_eq!(received(vec![Part::End(End {})]).await.unwrap(), "");
        for broken in [vec![], vec![chunk()], vec![chunk(), Part::Head(Head::default())]] {
            let outcome = received(broken).await;
            assert!(matches!(outcome, Err(Error::Body { .. })), "{outcome:?}");
        }
        let silent = parts_to_body::<Infallible>(stream::pending());
        let outcome = tokio::time::timeout(BODY_IDLE_MAX * 2, collect(silent)).await;
        assert!(matches!(outcome, Ok(Err(Error::Body { .. }))), "{outcome:?}");
    }
}
