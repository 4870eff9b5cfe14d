//! Accepts connections, with or without TLS, and serves HTTP on them until told to stop. Then
//! requests in progress are finished, within a time limit.

mod admission;
mod connection;
mod stall;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rustls::ProtocolVersion;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use self::admission::{Admission, OpenConnections};
use crate::host::ClientConnection;
use crate::limits;
use crate::reply::{Payload, Reply};

/// The handler of a port's requests. Each request has its [`ClientConnection`] as an extension.
pub trait Responder: Send + Sync {
    fn respond(&self, request: http::Request<Payload>) -> BoxFuture<'static, Reply>;
}

pub struct Server {
    listener: TcpListener,
    service: Arc<dyn Responder>,
    tls: Option<TlsAcceptor>,
    connections_max: usize,
    idle_timeout: Duration,
}

impl Server {
    /// Serves on a bound listener. With `tls`, every connection must use it.
    pub fn new(
        listener: TcpListener,
        service: Arc<dyn Responder>,
        tls: Option<Arc<rustls::ServerConfig>>,
    ) -> Self {
        let tls = tls.map(TlsAcceptor::from);
        let (connections_max, idle_timeout) = (limits::CONNECTIONS_MAX, limits::IDLE_TIMEOUT);
        Self { listener, service, tls, connections_max, idle_timeout }
    }

    /// Closes connections that are idle for this long.
    pub fn idle_timeout(self, idle_timeout: Duration) -> Self {
        Self { idle_timeout, ..self }
    }

    /// Lowers the number of connections, for a process that may not open enough files.
    pub fn at_most(self, connections_max: usize) -> Self {
        Self { connections_max: connections_max.min(limits::CONNECTIONS_MAX), ..self }
    }

    /// Serves until cancelled, then finishes the requests in progress.
    ///
    /// Boxed, so that the server is compiled here and not in the crate that awaits it.
    #[inline(never)]
    pub fn run(self, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let connections = OpenConnections::new(self.connections_max);
            // Further connections wait in the kernel's queue while one waits for room.
            let accept = async {
                loop {
                    match self.listener.accept().await {
                        Ok((stream, peer)) => {
                            self.serve(stream, peer.ip(), connections.admit().await)
                        }
                        Err(error) => handle_accept_error(&error).await,
                    }
                }
            };
            let stop = async {
                shutdown.cancelled().await;
                // A proxy cannot repeat a request that it has sent into a closing connection.
                if connections.has_served_proxy() {
                    tokio::time::sleep(limits::PROXY_NOTICE).await;
                }
            };
            tokio::select! {
                biased;
                () = stop => {}
                _ = accept => {}
            }
            drop(self.listener);
            if tokio::time::timeout(limits::DRAIN_MAX, connections.close_all()).await.is_err() {
                tracing::warn!(
                    seconds = limits::DRAIN_MAX.as_secs(),
                    "requests in flight were aborted: they took too long"
                );
            }
        })
    }

    fn serve(&self, stream: TcpStream, ip: IpAddr, admission: Admission) {
        // Otherwise a small response waits 44 ms for the client's delayed acknowledgement.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "TCP_NODELAY was refused");
        }
        let (service, idle) = (self.service.clone(), self.idle_timeout);
        let client = ClientConnection { tls_version: None, ip: Some(ip) };
        match self.tls.clone() {
            None => tokio::spawn(connection::serve(stream, service, client, idle, admission)),
            Some(tls) => tokio::spawn(async move {
                if let Some(stream) = handshake(tls, stream, &admission.activity.closing).await {
                    // rustls supports no version before TLS 1.2.
                    let is_older =
                        stream.get_ref().1.protocol_version() == Some(ProtocolVersion::TLSv1_2);
                    let tls_version = Some(if is_older { "1.2" } else { "1.3" });
                    let client = ClientConnection { tls_version, ..client };
                    connection::serve(stream, service, client, idle, admission).await;
                }
            }),
        };
    }
}

async fn handshake(
    tls: TlsAcceptor,
    stream: TcpStream,
    closing: &CancellationToken,
) -> Option<tokio_rustls::server::TlsStream<TcpStream>> {
    let handshake = tokio::time::timeout(limits::HANDSHAKE_TIMEOUT, tls.accept(stream));
    let done = tokio::select! {
        done = handshake => done,
        () = closing.cancelled() => return None,
    };
    match done {
        Ok(Ok(stream)) => Some(stream),
        Ok(Err(error)) => {
            tracing::debug!(%error, "a TLS handshake failed");
            None
        }
        Err(_elapsed) => {
            tracing::debug!("a TLS handshake took too long");
            None
        }
    }
}

async fn handle_accept_error(error: &io::Error) {
    let peer_went_away = matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    );
    if !peer_went_away {
        tracing::error!(%error, "accepting a connection failed; raise the limit of open files if it says so");
        tokio::time::sleep(limits::ACCEPT_PAUSE).await;
    }
}

#[cfg(test)]
mod tests;
