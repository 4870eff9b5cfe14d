//! Serves HTTP/1.1 on one connection, gives requests the details of the connection, and sends the `100 Continue`
//! that hyper leaves out.
//!
//! hyper sends `100 Continue` when a body is read, and so never for an empty one. botocore before
//! 1.43.77 sends `Expect: 100-continue` with empty bodies too. Without it, the next PUT on that
//! connection waits a minute for an answer.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, NeverError};
use http::header::EXPECT;
use http::{Request, Version};
use http_body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::Service;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::host::ClientConnection;
use crate::limits;
use crate::reply::Reply;
use crate::server::Responder;
use crate::server::admission::{Activity, Admission};
use crate::server::stall::StallTimeout;

/// hyper's buffer holds the headers and pieces of bodies. Headers that do not fit get a 431.
const BUFFER_BYTES_MAX: usize = 256 * 1024;

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Serves HTTP/1.1, which every S3 client speaks. HTTP/2 is left out: clients control its flow, and
/// could keep responses in memory for ever with empty windows. Detecting it also means waiting for
/// a first byte without a timeout.
pub async fn serve<S>(
    stream: S,
    service: Arc<dyn Responder>,
    connection: ClientConnection,
    idle_timeout: Duration,
    admission: Admission,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let owes_continue = Arc::new(AtomicBool::new(false));
    let stream = ContinueStream {
        inner: StallTimeout::new(stream, idle_timeout),
        owes_continue: owes_continue.clone(),
        left: b"",
        is_flushed: true,
    };
    let activity = Arc::clone(&admission.activity);
    let mut served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(idle_timeout)
        .max_headers(limits::HEADERS_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(
            TokioIo::new(stream),
            ConnectionService {
                service,
                connection,
                owes_continue,
                activity,
                is_reused: AtomicBool::new(false),
            },
        );
    let ended = tokio::select! {
        biased;
        ended = &mut served => ended,
        () = admission.activity.closing.cancelled() => {
            Pin::new(&mut served).graceful_shutdown();
            (&mut served).await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended early");
    } else if admission.activity.is_of_proxy() {
        wait_for_close(served.into_parts().io.into_inner()).await;
    }
}

/// Megabytes of a response can wait in socket buffers for a slow client, and a proxy may discard them when this
/// process exits. A proxy closes its side once it has read everything. Other clients may keep theirs open.
async fn wait_for_close(mut stream: impl AsyncRead + Unpin) {
    let _closed = tokio::time::timeout(limits::DRAIN_MAX, stream.read_u8()).await;
}

/// The service as one connection uses it.
struct ConnectionService {
    service: Arc<dyn Responder>,
    connection: ClientConnection,
    /// Whether the client waits for a `100 Continue` that hyper will not send.
    owes_continue: Arc<AtomicBool>,
    activity: Arc<Activity>,
    is_reused: AtomicBool,
}

impl Service<Request<Incoming>> for ConnectionService {
    type Response = Reply;
    type Error = Infallible;
    type Future = NeverError<BoxFuture<'static, Reply>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        self.activity.note_request();
        let is_first = !self.is_reused.load(Ordering::Relaxed);
        if is_first && request.headers().contains_key("x-forwarded-for") {
            self.activity.note_proxy();
        }

        request.extensions_mut().insert(self.connection);
        let waits = request.headers().contains_key(EXPECT) && request.version() > Version::HTTP_10;
        self.owes_continue.store(waits && request.body().is_end_stream(), Ordering::Release);
        let answer = self.service.respond(request.map(Into::into));
        // A client with a single request may close its side at once, and hyper drops what is not ready then.
        match self.is_reused.swap(true, Ordering::Relaxed) {
            true => batched(answer).boxed().never_error(),
            false => answer.never_error(),
        }
    }
}

/// Batches the work of busy connections: all are read, then all are answered, then all are written. The same
/// code runs many times in a row, and so a core answers a quarter more small requests.
async fn batched(answer: BoxFuture<'static, Reply>) -> Reply {
    tokio::task::yield_now().await;
    let reply = answer.await;
    tokio::task::yield_now().await;
    reply
}

/// A stream that begins an answer with a `100 Continue` if one is owed.
struct ContinueStream<S> {
    inner: S,
    owes_continue: Arc<AtomicBool>,
    /// The bytes of the `100 Continue` that remain to be written.
    left: &'static [u8],
    /// Whether all earlier answers have been written. Otherwise the client pipelines its requests
    /// and does not wait, and a `100 Continue` would land in the middle of a response.
    is_flushed: bool,
}

impl<S: AsyncWrite + Unpin> ContinueStream<S> {
    fn write_continue(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.owes_continue.swap(false, Ordering::AcqRel) && self.is_flushed {
            self.left = CONTINUE;
        }
        while !self.left.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_write(cx, self.left))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.left = self.left.get(written..).unwrap_or_default(),
            }
        }
        self.is_flushed = false;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ContinueStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ContinueStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.write_continue(cx))?;
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.write_continue(cx))?;
        Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
