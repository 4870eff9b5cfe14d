//! Carries one request to a server, over a pool of connections. HTTPS passes a proxy through
//! a CONNECT tunnel, so the server's certificate is verified end to end. Plain HTTP is handed to the
//! proxy to forward.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use http::header::PROXY_AUTHORIZATION;
use http::uri::Scheme;
use http::{Request, Response, Uri};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{
    Connected, Connection, HttpConnector, capture_connection,
};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower::Service;

use super::endpoint::{Endpoint, EndpointError, PIN_NEEDS_TLS, check_scheme};
use super::proxy::{self, Proxies};
use super::tls::{self, NameCheck};
use super::traffic::Role;
use crate::error::Source;
use crate::failure::{Failure, describe};

/// For the TCP connection, the tunnel and the TLS handshake together.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// Shorter than servers and load balancers keep an idle connection.
const POOL_IDLE_MAX: Duration = Duration::from_secs(15);

/// All requests share one HTTP/2 connection, so a ping must find out that it has gone silent.
const PING_AFTER: Duration = Duration::from_secs(5);

pub type RequestBody = UnsyncBoxBody<Bytes, Source>;
pub type Chunks = BoxStream<'static, Result<Bytes, Failure>>;

/// Carries a request to a server. Simulations have their own implementation.
pub trait Transport: Send + Sync + std::fmt::Debug {
    fn carry(
        &self,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Result<Response<Chunks>, Failure>>;
}

pub(super) struct Network {
    pool: Client<Connector, RequestBody>,
    proxies: Arc<Proxies>,
    allow_http: bool,
    is_pinned: bool,
}

/// Opens a connection to a server, with TLS if its scheme requires that.
#[derive(Clone)]
struct Connector(HttpsConnector<Route>);

/// Opens the path to a server: a TCP connection, a tunnel, or a connection to a forwarding proxy.
#[derive(Clone)]
struct Route {
    tcp: HttpConnector,
    to_proxy: HttpsConnector<HttpConnector>,
    proxies: Arc<Proxies>,
}

struct Socket {
    stream: MaybeHttpsStream<TokioIo<TcpStream>>,
    /// Whether the peer is a forwarding proxy, which needs the whole URL in the request line.
    is_forwarding: bool,
}

impl Network {
    pub fn new(endpoint: &Endpoint, role: Role) -> Result<Self, EndpointError> {
        Self::with_proxies(endpoint, role, Proxies::of(&endpoint.options.proxy)?)
    }

    pub fn with_proxies(
        endpoint: &Endpoint,
        role: Role,
        proxies: Proxies,
    ) -> Result<Self, EndpointError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // The connector divides this time among the addresses of a host.
        tcp.set_connect_timeout(Some(CONNECT_MAX));

        let proxies = Arc::new(proxies);
        let proxy_tls = tls::proxy_config(endpoint)?;
        let to_proxy = HttpsConnector::from((tcp.clone(), proxy_tls));
        let route = Route { tcp, to_proxy, proxies: Arc::clone(&proxies) };

        // Transfers to stores are faster over several HTTP/1.1 connections than over one of HTTP/2.
        let mut server_tls = tls::client_config(endpoint, NameCheck::Required)?;
        if matches!(role, Role::Webhook | Role::IdentityProvider | Role::KeyManager) {
            server_tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }

        let pool = Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .http2_keep_alive_interval(PING_AFTER)
            .http2_keep_alive_timeout(PING_AFTER)
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(POOL_IDLE_MAX)
            .build(Connector(HttpsConnector::from((route, server_tls))));
        let is_pinned = !endpoint.options.pinned_certificates.is_empty();
        Ok(Self { pool, proxies, allow_http: endpoint.options.allow_http, is_pinned })
    }

    /// A tunnel has its credentials in the CONNECT request, and the server must never see them.
    fn authorize_forwarding(&self, request: &mut Request<RequestBody>) {
        if request.uri().scheme() != Some(&Scheme::HTTP) {
            return;
        }
        let proxy = self.proxies.to(request.uri());
        if let Some(credentials) = proxy.as_ref().and_then(Intercept::basic_auth) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
    }
}

impl Transport for Network {
    fn carry(
        &self,
        mut request: Request<RequestBody>,
    ) -> BoxFuture<'static, Result<Response<Chunks>, Failure>> {
        if let Err(why) = check_scheme(request.uri(), self.allow_http) {
            return Box::pin(std::future::ready(Err(Failure::Misconfigured(why))));
        }
        if self.is_pinned && request.uri().scheme() == Some(&Scheme::HTTP) {
            let why = PIN_NEEDS_TLS.to_owned();
            return Box::pin(std::future::ready(Err(Failure::Misconfigured(why))));
        }
        self.authorize_forwarding(&mut request);

        let connection = (!request.method().is_safe()).then(|| capture_connection(&mut request));
        Box::pin(self.pool.request(request).map(|response| {
            let response = response.map_err(|error| Failure::of_request(&error))?;

            // MinIO closes the connection without notice after a write whose body it has not read.
            if let Some(connection) = connection.filter(|_| !response.status().is_success()) {
                connection.connection_metadata().iter().for_each(Connected::poison);
            }

            let interrupted = |error: hyper::Error| Failure::Interrupted(describe(&error));
            Ok(response.map(|body| {
                StreamExt::boxed(TryStreamExt::map_err(body.into_data_stream(), interrupted))
            }))
        }))
    }
}

impl std::fmt::Debug for Network {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Network").finish_non_exhaustive()
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Socket>;
    type Error = Source;
    type Future = BoxFuture<'static, Result<Self::Response, Source>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Source>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, destination: Uri) -> Self::Future {
        Box::pin(timeout(CONNECT_MAX, self.0.call(destination)).map(|outcome| match outcome {
            Ok(connected) => connected,
            Err(_) => Err(format!("no connection within {} s", CONNECT_MAX.as_secs()).into()),
        }))
    }
}

impl Route {
    async fn open(mut self, destination: Uri) -> Result<Socket, Source> {
        let Some(proxy) = self.proxies.to(&destination) else {
            let stream = MaybeHttpsStream::Http(self.tcp.call(destination).await?);
            return Ok(Socket { stream, is_forwarding: false });
        };

        let host = proxy.uri().host().unwrap_or_default().to_owned();
        self.open_through(proxy, destination).await.map_err(|error| {
            let cause = describe(&*error);
            format!("proxy {host}: {cause}; check the proxy, or bypass it with --proxy none").into()
        })
    }

    async fn open_through(mut self, proxy: Intercept, destination: Uri) -> Result<Socket, Source> {
        if !proxy::is_http(proxy.uri()) {
            return Err("only HTTP proxies are supported".into());
        }
        if destination.scheme() == Some(&Scheme::HTTP) {
            let stream = self.to_proxy.call(proxy.uri().clone()).await?;
            return Ok(Socket { stream, is_forwarding: true });
        }

        let mut tunnel = Tunnel::new(proxy.uri().clone(), self.to_proxy);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(Socket { stream: tunnel.call(destination).await?, is_forwarding: false })
    }
}

impl Service<Uri> for Route {
    type Response = Socket;
    type Error = Source;
    type Future = BoxFuture<'static, Result<Socket, Source>>;

    /// The system's resolver, on which all routes rest, is always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Source>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, destination: Uri) -> Self::Future {
        Box::pin(self.clone().open(destination))
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        self.stream.connected().proxy(self.is_forwarding)
    }
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
