//! Watches the bodies of a request and of its response: it counts their bytes, and notices when they
//! stop moving.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use super::traffic::Counters;
use super::transport::Chunks;
use crate::error::Source;
use crate::failure::Failure;

/// A body is handed on in pieces of this size. The connection takes the next piece when it has room
/// again, which shows that a slow upload is progressing.
const PIECE_BYTES: usize = 64 * 1024;

pub struct Outgoing {
    buffered: Bytes,
    stream: Option<BoxStream<'static, Result<Bytes, Source>>>,
    /// When the connection last took a piece.
    progress: Arc<Mutex<Instant>>,
    counters: Arc<Counters>,
}

/// Only time spent waiting for the server counts as idle, not the time that the reader takes.
pub struct Incoming {
    chunks: Chunks,
    idle_max: Duration,
    /// Runs while the reader waits.
    timer: Option<Pin<Box<Sleep>>>,
    counters: Arc<Counters>,
}

impl Outgoing {
    pub(super) fn new(body: Body, progress: Arc<Mutex<Instant>>, counters: Arc<Counters>) -> Self {
        match body {
            Body::Bytes(buffered) => Self { buffered, stream: None, progress, counters },
            Body::Stream(stream) => {
                Self { buffered: Bytes::new(), stream: Some(stream), progress, counters }
            }
        }
    }
}

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Source;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Source>>> {
        while self.buffered.is_empty() {
            let Some(stream) = &mut self.stream else { return Poll::Ready(None) };
            match ready!(stream.poll_next_unpin(context)) {
                Some(chunk) => self.buffered = chunk?,
                None => self.stream = None,
            }
        }

        let length = self.buffered.len().min(PIECE_BYTES);
        *self.progress.lock() = Instant::now();
        self.counters.add_sent(length);
        Poll::Ready(Some(Ok(Frame::data(self.buffered.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.buffered.is_empty() && self.stream.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match self.stream {
            Some(_) => SizeHint::default(),
            None => SizeHint::with_exact(self.buffered.len() as u64),
        }
    }
}

impl Incoming {
    pub(super) fn new(chunks: Chunks, idle_max: Duration, counters: Arc<Counters>) -> Self {
        Self { chunks, idle_max, timer: None, counters }
    }
}

impl Stream for Incoming {
    type Item = Result<Bytes, Failure>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Poll::Ready(next) = self.chunks.poll_next_unpin(context) {
            self.timer = None;
            if let Some(Ok(chunk)) = &next {
                self.counters.add_received(chunk.len());
            }
            return Poll::Ready(next);
        }

        let idle_max = self.idle_max;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(idle_max)));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Some(Err(Failure::TimedOut(idle_max))))
    }
}

pub enum Body {
    Bytes(Bytes),
    /// Needs a `Content-Length` header, and is never retried. A stream that fails or ends early aborts
    /// the request.
    Stream(BoxStream<'static, Result<Bytes, Source>>),
}
