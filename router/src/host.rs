//! Finds the bucket that the `Host` header names, if any, and writes the URLs of objects as the
//! client can use them. Requests to other hosts are path-style; s3s's own parsers would take any
//! host name for a bucket.

use std::borrow::Cow;
use std::net::IpAddr;

use http::HeaderMap;
use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};
use vaultaire_proto::BucketName;

use crate::attributes;

/// The domain whose subdomains are buckets.
#[derive(Clone, Debug)]
pub struct BaseDomain(Option<String>);

impl BaseDomain {
    /// Ports and the case of letters are ignored.
    pub fn new(domain: Option<&str>) -> Self {
        Self(domain.map(|domain| without_port(domain).to_ascii_lowercase()))
    }

    /// The bucket in `bucket.base.domain`.
    pub fn bucket_of<'a>(&self, host: &'a str) -> Option<Cow<'a, str>> {
        let domain = self.0.as_deref()?;
        let host = without_port(host);
        let split = host.len().checked_sub(domain.len())?;
        let (front, tail) = (host.get(..split)?, host.get(split..)?);
        if !tail.eq_ignore_ascii_case(domain) {
            return None;
        }
        let bucket = front.strip_suffix('.').filter(|bucket| !bucket.is_empty())?;
        if bucket.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Some(Cow::Owned(bucket.to_ascii_lowercase()));
        }
        Some(Cow::Borrowed(bucket))
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        Some(_) | None => host,
    }
}

impl S3Host for BaseDomain {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self.bucket_of(host) {
            Some(bucket) => VirtualHost::new(host).with_bucket(bucket),
            None => VirtualHost::new(host),
        })
    }
}

/// An extension of requests: the connection that they came over.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientConnection {
    /// Such as `1.3`. None: it is plain HTTP.
    pub tls_version: Option<&'static str>,
    /// The other end, which may be a proxy.
    pub ip: Option<IpAddr>,
}

/// How a client reached a bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientAddress {
    pub connection: ClientConnection,
    /// Whether the host names the bucket, and not the path.
    pub bucket_in_host: bool,
    /// Whether it came to the bucket's website.
    pub is_website: bool,
}

impl ClientAddress {
    /// `headers` are those of the request: a proxy in front, which ends TLS, names the client's scheme there.
    pub fn scheme(self, headers: &HeaderMap) -> &'static str {
        let forwarded = headers.get("x-forwarded-proto").and_then(|value| value.to_str().ok());
        let over_tls = match forwarded.and_then(|list| list.split(',').next()) {
            Some(scheme) => scheme.trim() == "https",
            None => self.connection.tls_version.is_some(),
        };
        if over_tls { "https" } else { "http" }
    }

    /// The URL of an object.
    pub fn url_of(self, headers: &HeaderMap, bucket: &BucketName, key: &str) -> String {
        let (scheme, host) =
            (self.scheme(headers), headers.get("host").and_then(|value| value.to_str().ok()));
        let (host, key) = (host.unwrap_or("localhost"), attributes::url_encode(key));
        match self.bucket_in_host {
            true => format!("{scheme}://{host}/{key}"),
            false => format!("{scheme}://{host}/{bucket}/{key}"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::test_support::headers as headers_of;

    #[test]
    fn urls_are_those_that_the_client_used() {
        let bucket = BucketName::parse("photos").unwrap();
        let url = |over_tls: bool, bucket_in_host, forwarded: Option<&str>| {
            let forwarded = forwarded.map(|scheme| ("x-forwarded-proto", scheme));
            let headers: Vec<_> = [("host", "example.com")].into_iter().chain(forwarded).collect();
            let connection = ClientConnection { tls_version: over_tls.then_some("1.3"), ip: None };
            ClientAddress { connection, bucket_in_host, is_website: false }.url_of(
                &headers_of(&headers),
                &bucket,
                "a b",
            )
        };
        assert_eq!(url(false, false, None), "http://example.com/photos/a%20b");
        assert_eq!(url(true, true, None), "https://example.com/a%20b");
        assert_eq!(url(false, false, Some("https, http")), "https://example.com/photos/a%20b");
        assert_eq!(url(true, false, Some("http")), "http://example.com/photos/a%20b");
    }

    #[test]
    fn only_the_base_domain_names_buckets() {
        let base = BaseDomain::new(Some("S3.Example.com:9000"));
        for (host, bucket) in [
            ("photos.s3.example.com", Some("photos")),
            ("Photos.S3.example.com:443", Some("photos")),
            ("a.b.s3.example.com", Some("a.b")),
            ("s3.example.com", None),
            (".s3.example.com", None),
            ("photoss3.example.com", None),
            ("localhost:9000", None),
            ("other.example.com", None),
            ("", None),
        ] {
            assert_eq!(base.bucket_of(host).as_deref(), bucket, "{host}");
        }
        assert_eq!(BaseDomain::new(None).bucket_of("photos.s3.example.com"), None);
    }
}
