//! The body of a request as it comes from the connection. A client that stops sending times out.
//! The bytes that all requests hold in memory are bounded: a chunk counts until the next one is
//! polled. The rest of a refused request's body is read and discarded, within a bound, because a
//! client that is still sending would lose the error if the connection were closed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::StreamExt;
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use s3s::{Body, StdError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;
use tokio_util::sync::PollSemaphore;

use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::boxed;
use crate::{limits, memory_budget};

/// Wraps the body of a request. The second value gives access to its unread remainder.
pub fn guard(body: Body, budget: &Arc<Semaphore>) -> (Body, UnreadBody) {
    if body.is_end_stream() {
        return (body, UnreadBody::default());
    }
    let unread = Arc::<UnreadState>::default();
    let guarded = GuardedBody {
        inner: body,
        budget: PollSemaphore::new(budget.clone()),
        held: None,
        pending: None,
        idle_timeout: None,
        budget_timeout: None,
        unread: unread.clone(),
    };
    (Body::http_body(guarded), UnreadBody(Some(unread)))
}

/// The unread rest of a body after the body was dropped, and the error that ended it early.
#[derive(Debug, Default)]
pub struct UnreadBody(Option<Arc<UnreadState>>);

#[derive(Debug, Default)]
struct UnreadState {
    body: Mutex<Option<Body>>,
    cause: Mutex<Option<Error>>,
}

/// Whether the connection can carry another request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainOutcome {
    /// The body was read to its end.
    Complete,
    /// The client may still send, or waits for `100 Continue`.
    Incomplete,
}

impl UnreadBody {
    /// The error that ended the body early. The body's reader may have reported another one.
    pub fn cause(&self) -> Option<Error> {
        self.0.as_ref().and_then(|left| left.cause.lock().clone())
    }

    /// Reads and discards the rest, unless the client waits for `100 Continue`.
    pub async fn drain(self, client_waits: bool) -> DrainOutcome {
        let Some(mut body) = self.0.and_then(|left| left.body.lock().take()) else {
            return DrainOutcome::Complete;
        };
        if client_waits {
            return DrainOutcome::Incomplete;
        }
        let all = async move {
            let mut bytes = 0_usize;
            while let Some(chunk) = body.next().await {
                bytes = bytes.saturating_add(chunk.map_or(usize::MAX, |chunk| chunk.len()));
                if bytes > limits::UNWANTED_BODY_BYTES_MAX {
                    return DrainOutcome::Incomplete;
                }
            }
            DrainOutcome::Complete
        };
        tokio::time::timeout(limits::UNWANTED_BODY_TIMEOUT, all)
            .await
            .unwrap_or(DrainOutcome::Incomplete)
    }
}

struct GuardedBody {
    inner: Body,
    budget: PollSemaphore,
    held: Option<OwnedSemaphorePermit>,
    /// A chunk that was received but has no share of the budget yet.
    pending: Option<Bytes>,
    idle_timeout: Option<Pin<Box<Sleep>>>,
    /// Runs while a chunk waits for its share of the budget.
    budget_timeout: Option<Pin<Box<Sleep>>>,
    unread: Arc<UnreadState>,
}

impl Drop for GuardedBody {
    fn drop(&mut self) {
        if !self.inner.is_end_stream() {
            *self.unread.body.lock() = Some(std::mem::take(&mut self.inner));
        }
    }
}

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let this = &mut *self;
        this.held = None;
        if this.pending.is_none() {
            match ready!(this.poll_inner(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.pending = Some(data),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                other => return Poll::Ready(other),
            }
        }
        let cost = memory_budget::permits(this.pending.as_ref().map_or(0, Bytes::len));
        match this.budget.poll_acquire_many(cx, cost) {
            Poll::Ready(Some(permit)) => this.held = Some(permit),
            // The semaphore is never closed.
            Poll::Ready(None) => return Poll::Ready(Some(Err("the body budget is closed".into()))),
            Poll::Pending => {
                let budget_timeout = this.budget_timeout.get_or_insert_with(|| {
                    Box::pin(tokio::time::sleep(limits::IN_FLIGHT_PATIENCE))
                });
                ready!(budget_timeout.as_mut().poll(cx));
                return Poll::Ready(Some(Err(this.abandon(memory_budget::memory_exhausted()))));
            }
        }
        this.budget_timeout = None;
        Poll::Ready(this.pending.take().map(|data| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.pending.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.pending {
            None => self.inner.size_hint(),
            Some(_) => SizeHint::default(),
        }
    }
}

impl GuardedBody {
    fn poll_inner(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(cx) {
            self.idle_timeout = None;
            return Poll::Ready(frame);
        }
        let idle_timeout = self
            .idle_timeout
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(limits::BODY_IDLE_TIMEOUT)));
        ready!(idle_timeout.as_mut().poll(cx));
        Poll::Ready(Some(Err(self.abandon(Error::new(Code::RequestTimeout)))))
    }

    fn abandon(&self, cause: Error) -> StdError {
        *self.unread.cause.lock() = Some(cause.clone());
        boxed(cause)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    fn chunks(count: usize, bytes: usize) -> Body {
        let frames =
            (0..count).map(move |_| Ok::<_, StdError>(Frame::data(Bytes::from(vec![0; bytes]))));
        Body::http_body(StreamBody::new(futures::stream::iter(frames)))
    }

    #[tokio::test]
    async fn bodies_share_one_budget() {
        let budget = Arc::new(Semaphore::new(1000));
        let (mut one, _) = guard(chunks(3, 600), &budget);
        let (mut two, _) = guard(chunks(1, 600), &budget);
        assert_eq!(one.next().await.unwrap().unwrap().len(), 600);
        assert_eq!(budget.available_permits(), 400);
        let pending = tokio::spawn(async move { two.next().await.unwrap().unwrap().len() });
        tokio::task::yield_now().await;
        assert!(!pending.is_finished(), "the budget is spent");
        // Polling the first body again releases its chunk, and the waiting body gets the bytes.
        let rest = tokio::spawn(async move { one.count().await });
        assert_eq!(pending.await.unwrap(), 600);
        assert_eq!(rest.await.unwrap(), 2);
        assert_eq!(budget.available_permits(), 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_ends_a_body() {
        let budget = Arc::new(Semaphore::new(1000));
        let never = StreamBody::new(futures::stream::pending::<Result<Frame<Bytes>, StdError>>());
        let (mut body, _) = guard(Body::http_body(never), &budget);
        let error = body.next().await.unwrap().unwrap_err();
        assert!(error.to_string().starts_with("RequestTimeout"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_chunk_waits_for_memory_only_so_long() {
        let budget = Arc::new(Semaphore::new(1000));
        let _all = budget.clone().acquire_many_owned(1000).await.unwrap();
        let (mut body, unread) = guard(chunks(1, 600), &budget);
        let error = body.next().await.unwrap().unwrap_err();
        assert!(error.to_string().starts_with("SlowDown"), "{error}");
        assert!(unread.cause().unwrap().is(Code::SlowDown));
        assert!(memory_budget::acquire_share(&budget, 1).await.unwrap_err().is(Code::SlowDown));
    }

    #[tokio::test(start_paused = true)]
    async fn what_nobody_reads_is_read_away_within_a_bound() {
        let budget = Arc::new(Semaphore::new(1000));
        for (client_waits, rest, left) in
            [(false, DrainOutcome::Complete, 0), (true, DrainOutcome::Incomplete, 3)]
        {
            let sent = Arc::new(Mutex::new(3));
            let counter = sent.clone();
            let frames = futures::stream::poll_fn(move |_| {
                let mut left = counter.lock();
                let more = *left > 0;
                *left -= i32::from(more);
                Poll::Ready(more.then(|| Ok::<_, StdError>(Frame::data(Bytes::from_static(b"x")))))
            });
            let (body, unread) = guard(Body::http_body(StreamBody::new(frames)), &budget);
            drop(body);
            assert_eq!(unread.drain(client_waits).await, rest);
            assert_eq!(*sent.lock(), left);
        }
        let never = StreamBody::new(futures::stream::pending::<Result<Frame<Bytes>, StdError>>());
        let (body, unread) = guard(Body::http_body(never), &budget);
        drop(body);
        assert_eq!(unread.drain(false).await, DrainOutcome::Incomplete);
    }
}
