//! Listening sockets, bound before anything else starts, with errors that say what to do.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::config::settings::{Peer, Settings};

/// The sockets for clients, operators and monitoring.
#[derive(Debug)]
pub struct Listeners {
    pub s3: TcpListener,
    pub admin: TcpListener,
    pub http: TcpListener,
}

pub async fn bind(settings: &Settings) -> Result<Listeners, Error> {
    Ok(Listeners {
        s3: bind_addr("S3", "--s3-addr", settings.s3_addr).await?,
        admin: bind_addr("admin gRPC", "--admin-addr", settings.admin_addr).await?,
        http: bind_addr("HTTP", "--http-addr", settings.http_addr).await?,
    })
}

/// Binds the peer port, if the node has a `[peer]` section.
pub async fn bind_peer(settings: &Settings) -> Result<Option<TcpListener>, Error> {
    match &settings.peer {
        Some(peer) => bind_addr("peers", "[peer] addr", peer.addr).await.map(Some),
        None => Ok(None),
    }
}

/// The error names `setting`, which is the option for this address.
pub async fn bind_addr(
    surface: &'static str,
    setting: &str,
    addr: SocketAddr,
) -> Result<TcpListener, Error> {
    TcpListener::bind(addr).await.map_err(|source| {
        let advice = advice(&source, setting, addr);
        Error::Bind { surface, addr, source, advice }
    })
}

fn advice(error: &io::Error, setting: &str, addr: SocketAddr) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "another program uses the port: stop it, or choose another with {setting} (port 0 takes any free one)"
        ),
        io::ErrorKind::PermissionDenied => {
            format!("ports below 1024 need a privilege: choose a higher one with {setting}")
        }
        io::ErrorKind::AddrNotAvailable => format!(
            "this machine has no address {}: choose one that it has with {setting}",
            addr.ip()
        ),
        _ => format!("choose another with {setting}"),
    }
}

/// The actual address of a socket, also where port 0 was requested.
pub fn address(listener: &TcpListener) -> Result<SocketAddr, Error> {
    listener.local_addr().map_err(|error| Error::engine("a listening socket", error))
}

/// The URL for a client on this machine. A wildcard address becomes localhost.
pub fn url(scheme: &str, addr: SocketAddr) -> String {
    match addr.ip().is_unspecified() {
        true => format!("{scheme}://localhost:{}", addr.port()),
        false => format!("{scheme}://{addr}"),
    }
}

/// The form of a [`url`] for other machines. A port that listens on all addresses is also reached at the host that the
/// node advertises to its peers.
pub fn advertised_url(local_url: &str, peer: Option<&Peer>) -> String {
    match peer.and_then(|peer| peer.advertise.rsplit_once(':')) {
        Some((host, _)) => local_url.replacen("://localhost:", &format!("://{host}:"), 1),
        None => local_url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[tokio::test]
    async fn a_taken_port_names_the_surface_and_the_way_out() {
        let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = first.local_addr().unwrap();
        let error = bind_addr("S3", "--s3-addr", addr).await.unwrap_err().to_string();
        assert!(error.contains("S3") && error.contains(&addr.to_string()), "{error}");
        assert!(error.contains("--s3-addr"), "{error}");
    }

    #[test]
    fn links_name_the_advertised_host_only_for_a_wildcard() {
        let addr = "0.0.0.0:9003".parse().unwrap();
        let peer =
            Peer { addr, advertise: "node-1:9003".to_owned(), seeds: Vec::new(), join: None };
        let link = |addr: &str| advertised_url(&url("https", addr.parse().unwrap()), Some(&peer));

        assert_eq!(link("0.0.0.0:9000"), "https://node-1:9000");
        assert_eq!(link("127.0.0.1:9000"), "https://127.0.0.1:9000");
    }

    #[test]
    fn a_wildcard_is_shown_as_something_to_dial() {
        assert_eq!(url("http", "0.0.0.0:9000".parse().unwrap()), "http://localhost:9000");
        assert_eq!(url("https", "[::]:1".parse().unwrap()), "https://localhost:1");
        assert_eq!(url("http", "127.0.0.1:9000".parse().unwrap()), "http://127.0.0.1:9000");
    }
}
