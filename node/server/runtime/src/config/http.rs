//! `[http]`: the port of the console, of metrics and of health checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use reqwest::Url;
use serde::Deserialize;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_storage::config::connection::ConnectionKeys;
use vaultaire_storage::config::secret::SecretSource;
use vaultaire_storage::outbound::redaction::redact_url;

use crate::outside;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpSection {
    /// Listen address. Default: `127.0.0.1:9002`.
    pub addr: Option<SocketAddr>,
    /// External URL of the console, such as `"https://storage.example.com"`. Required with
    /// `[http.oidc]`, and behind a proxy that changes the `Host` header.
    pub public_url: Option<String>,
    /// Whether `/savings` opens without the admin token for direct requests to a loopback address.
    /// Requests through a proxy always need the token. Default: `true`.
    pub anonymous_loopback: Option<bool>,
    /// TLS for the whole port, health checks and metrics included. Default: plain HTTP.
    pub tls: Option<TlsSection>,
    /// [Single sign-on (SSO)](../security/sso.md) with OpenID Connect. Use the same values on all
    /// nodes.
    pub oidc: Option<OidcSection>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSection {
    /// Issuer URL of the provider, exactly as in the `iss` claim. Required.
    pub issuer: String,
    /// Client ID of the console at the provider. Required.
    pub client_id: String,
    /// Client secret, as `{ file = "PATH" }` or `{ env = "NAME" }`. Required.
    pub client_secret: SecretSource,
    /// CA certificates for the provider, in PEM. Default: the system trust store.
    pub ca_file: Option<PathBuf>,
    /// The only certificates that the provider may present, in PEM, instead of `ca_file`.
    pub pinned_certificate_file: Option<PathBuf>,
    /// URL of the [proxy](../security/tls.md#outbound-connections) to the provider, or `"none"`.
    /// Default: the proxy in the node's environment.
    pub proxy: Option<String>,
    /// Whether a provider on another machine may use plain `http://`. Default: `false`.
    #[serde(default)]
    pub allow_http: bool,
    /// Scopes to request. Default: `"openid profile email"`.
    pub scope: Option<String>,
    /// Maps values of the `groups` claim to Vaultaire groups, such as
    /// `{ storage-team = "operators" }`.
    #[serde(default)]
    pub groups: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsoleSettings {
    pub public_url: Option<String>,
    pub s3_public_url: Option<String>,
    pub loopback_needs_token: bool,
    pub tls: Option<TlsSection>,
    pub oidc: Option<OidcSettings>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSettings {
    /// Its audience is the id of the client.
    pub tokens: TrustedTokens,
    pub client_secret: Secret,
    pub scope: String,
    pub groups: BTreeMap<String, String>,
}

impl HttpSection {
    /// The files that it names.
    pub fn paths(&mut self) -> Vec<&mut PathBuf> {
        let mut paths: Vec<_> =
            self.tls.iter_mut().flat_map(|tls| [&mut tls.cert_file, &mut tls.key_file]).collect();
        if let Some(oidc) = &mut self.oidc {
            paths.extend(&mut oidc.ca_file);
            paths.extend(&mut oidc.pinned_certificate_file);
            if let SecretSource::File(path) = &mut oidc.client_secret {
                paths.push(path);
            }
        }
        paths
    }

    pub fn settle(self, s3_public_url: Option<String>) -> Result<ConsoleSettings, Error> {
        if self.oidc.is_some() && self.public_url.is_none() {
            return Err(Error::setting(
                "http.public_url",
                "is missing: the provider in [http.oidc] redirects users to this address",
            ));
        }
        Ok(ConsoleSettings {
            public_url: self.public_url.map(|url| origin("http.public_url", &url)).transpose()?,
            s3_public_url: s3_public_url.map(|url| origin("s3.public_url", &url)).transpose()?,
            loopback_needs_token: self.anonymous_loopback == Some(false),
            tls: self.tls,
            oidc: self.oidc.map(OidcSection::settle).transpose()?,
        })
    }
}

impl OidcSection {
    fn settle(self) -> Result<OidcSettings, Error> {
        let keys = ConnectionKeys {
            ca_file: &self.ca_file,
            pinned_certificate_file: &self.pinned_certificate_file,
            proxy: &self.proxy,
            allow_http: self.allow_http,
        };
        let endpoint =
            keys.read().map_err(|(key, why)| Error::setting(format!("http.oidc.{key}"), why))?;

        let wrong = |why: String| Error::setting("http.oidc", why);
        outside::check_url(&self.issuer, "https://login.example.com", self.allow_http)
            .map_err(|error| wrong(error.to_string()))?;
        let secret =
            self.client_secret.read("client_secret").map_err(|error| wrong(error.to_string()))?;
        Ok(OidcSettings {
            tokens: TrustedTokens {
                issuer: self.issuer,
                audience: self.client_id,
                authority: endpoint.ca_certificates,
                endpoint: endpoint.options,
                ..TrustedTokens::default()
            },
            client_secret: Secret::new(secret.reveal()),
            scope: self.scope.unwrap_or_else(|| "openid profile email".to_owned()),
            groups: self.groups,
        })
    }
}

/// The address as a browser writes it in the header `Origin`.
fn origin(key: &str, text: &str) -> Result<String, Error> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.path() == "/");
    url.map(|url| url.origin().ascii_serialization()).ok_or_else(|| {
        let shown = redact_url(text);
        Error::setting(key, format!("is {shown:?}: write an address without a path, such as \"https://storage.example.com\""))
    })
}

/// `[s3.tls]` and `[http.tls]`: PEM files.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSection {
    /// Certificate chain, in PEM. Required.
    pub cert_file: PathBuf,
    /// Private key, in PEM. Required.
    pub key_file: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_address_is_an_origin() {
        assert_eq!(
            origin("key", "https://Example.com:443/").ok().as_deref(),
            Some("https://example.com")
        );
        for wrong in ["example.com:9002", "https://example.com/console", "ftp://example.com", ""] {
            assert!(origin("key", wrong).is_err(), "{wrong}");
        }
    }
}
