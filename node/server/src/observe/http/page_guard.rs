//! Access control for the pages of the HTTP port that show bucket names and object keys. They require the admin
//! token, unless direct requests to a loopback address are trusted.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Version, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use vaultaire_identity::admin_token::AdminToken;

/// Parts of the names of headers that proxies add.
const PROXY_WORDS: [&str; 8] = [
    "forwarded",
    "real-ip",
    "client-ip",
    "connecting-ip",
    "x-original-",
    "x-envoy-",
    "proxy-",
    "cdn-loop",
];

#[derive(Clone, Debug)]
pub struct PageGuard {
    pub token: AdminToken,
    /// Whether direct requests to a loopback address need no token.
    pub trusts_loopback: bool,
}

impl PageGuard {
    /// A website can point its own name at 127.0.0.1 and read the page through the operator's browser,
    /// so a direct request must also use a local name.
    pub async fn admits(&self, version: Version, headers: &HeaderMap) -> bool {
        let is_direct = is_for_this_machine(headers) && !is_proxied(version, headers);
        if self.trusts_loopback && is_direct {
            return true;
        }

        let Some(password) = sent_password(headers) else { return false };
        self.token.accepts(&password).await
    }
}

/// By default nginx adds no header, but it uses HTTP/1.0, which no browser does.
fn is_proxied(version: Version, headers: &HeaderMap) -> bool {
    let is_of_proxy =
        |name: &str| name == "via" || PROXY_WORDS.iter().any(|word| name.contains(word));
    version < Version::HTTP_11 || headers.keys().any(|name| is_of_proxy(name.as_str()))
}

pub fn is_for_this_machine(headers: &HeaderMap) -> bool {
    let named = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let Some(authority) = named.and_then(|host| host.parse::<Authority>().ok()) else {
        return false;
    };
    let name = authority.host().trim_matches(['[', ']']);
    let is_loopback = name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    is_loopback || name.eq_ignore_ascii_case("localhost")
}

fn sent_password(headers: &HeaderMap) -> Option<String> {
    let sent = headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
    let pair = String::from_utf8(BASE64.decode(sent).ok()?).ok()?;
    Some(pair.split_once(':')?.1.to_owned())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn guard() -> (PageGuard, tempfile::TempDir) {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("admin.token"), "t0ken").expect("a file");

        let token = AdminToken::open(folder.path()).expect("a token");
        (PageGuard { token, trusts_loopback: true }, folder)
    }

    fn asked(host: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(host))])
    }

    #[tokio::test]
    async fn any_sign_of_a_proxy_requires_the_token() {
        let (guard, _folder) = guard();
        assert!(!guard.admits(Version::HTTP_10, &asked("localhost")).await);

        for name in ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-real-ip", "via"] {
            let mut headers = asked("localhost");
            headers.insert(name, HeaderValue::from_static(""));
            assert!(!guard.admits(Version::HTTP_11, &headers).await, "{name}");
        }
    }

    #[tokio::test]
    async fn only_local_names_of_a_local_port_need_no_token() {
        let (mut guard, _folder) = guard();
        for host in ["127.0.0.1:9002", "localhost", "LocalHost:9002", "[::1]:9002"] {
            assert!(guard.admits(Version::HTTP_11, &asked(host)).await, "{host}");
        }
        for host in
            ["example.com:9002", "127.0.0.1.example.com", "localhost.example.com", "192.0.2.1", ""]
        {
            assert!(!guard.admits(Version::HTTP_11, &asked(host)).await, "{host}");
            let mut signed = asked(host);
            let password = format!("Basic {}", BASE64.encode("anybody:t0ken"));
            signed.insert(header::AUTHORIZATION, password.parse().expect("a header"));
            assert!(guard.admits(Version::HTTP_11, &signed).await, "{host}");
        }
        assert!(!guard.admits(Version::HTTP_11, &HeaderMap::new()).await);
        guard.trusts_loopback = false;
        assert!(!guard.admits(Version::HTTP_11, &asked("localhost")).await);
    }
}
