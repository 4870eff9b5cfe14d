//! The configuration of one outside service: which certificates are trusted for it, which proxy leads
//! to it, and whether plain HTTP is allowed. The address is part of each request.

use std::net::IpAddr;

use http::Uri;
use vaultaire_proto::row::endpoint::EndpointOptions;

/// The largest PEM file that the cluster stores. Amazon RDS's global bundle fits.
pub const CERTIFICATES_BYTES_MAX: usize = 256 * 1024;

pub const PIN_NEEDS_TLS: &str =
    "a pinned certificate has no effect without TLS; use https://, or remove the pin";

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The trusted CA certificates, as PEM. Empty: the system trust store.
    pub ca_certificates: String,
    pub options: EndpointOptions,
}

/// A setting that can never work.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    #[error("the CA file {0}")]
    CaFile(String),
    #[error("the pinned certificate file {0}")]
    PinnedCertificate(String),
    #[error("the proxy {0}")]
    Proxy(String),
}

impl Endpoint {
    pub fn new(ca_certificates: &str, options: &EndpointOptions) -> Self {
        Self { ca_certificates: ca_certificates.to_owned(), options: options.clone() }
    }

    /// The system's certificates and the environment's proxy, with plain HTTP allowed.
    pub fn allowing_http() -> Self {
        let options = EndpointOptions { allow_http: true, ..EndpointOptions::default() };
        Self { options, ..Self::default() }
    }
}

/// Refuses plain HTTP that would leave the machine, unless the operator has allowed it.
pub fn check_scheme(uri: &Uri, allow_http: bool) -> Result<(), String> {
    let host = uri.host().unwrap_or_default();
    match uri.scheme_str() {
        Some("https") => Ok(()),
        Some("http") if allow_http || is_loopback(host) => Ok(()),
        Some("http") => Err(format!(
            "with http://, anyone on the network path to {host} could read and change the traffic; \
             use https://, or accept the risk with --allow-http (`allow_http` in the configuration)"
        )),
        _ => Err("the address must begin with https:// or http://".to_owned()),
    }
}

pub fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
