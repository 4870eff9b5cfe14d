//! Health checks on the S3 port: Vaultaire's own paths, and those of MinIO. They need no signature.

use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::{Method, Request, StatusCode};
use s3s::Body;

use crate::auth::Identity;
use crate::gate;
use crate::host::BaseDomain;
use crate::query::Query;
use crate::reply::Reply;

const MINIO_PREFIX: &str = "/minio/health/";

/// Query parameters of presigned URLs, in both signature versions.
const SIGNATURE_PARAMETERS: [&str; 4] =
    ["X-Amz-Signature", "X-Amz-Algorithm", "Signature", "AWSAccessKeyId"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HealthCheck {
    Live,
    Ready,
    /// Whether clients may fail back to this region.
    Failback,
    Writable,
    /// Whether this node can stop without a loss of quorum.
    Maintenance,
}

impl HealthCheck {
    /// The check that a request asks for. Under a host that names a bucket, the path is a key.
    pub(crate) fn of<B>(request: &Request<B>, base: &BaseDomain) -> Option<Self> {
        // The path comes first, so that other requests pay only for a few comparisons.
        let check = match request.uri().path() {
            "/livez" => Self::Live,
            "/readyz" => Self::Ready,
            "/readyz/home" => Self::Failback,
            path => Self::of_minio(path.strip_prefix(MINIO_PREFIX)?, request)?,
        };

        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let host = gate::host(request.uri(), request.headers());
        let is_key = host.is_some_and(|host| base.bucket_of(host).is_some());
        (reads && !is_key).then_some(check)
    }

    /// `minio` is a valid bucket name, so a request with credentials always addresses that bucket.
    fn of_minio<B>(name: &str, request: &Request<B>) -> Option<Self> {
        let query = Query::parse(request.uri().query().unwrap_or_default())?;
        let has_credentials = request.headers().contains_key(AUTHORIZATION)
            || request.extensions().get::<Identity>().is_some()
            || SIGNATURE_PARAMETERS.iter().any(|parameter| query.has(parameter));
        if has_credentials {
            return None;
        }

        match name {
            // MinIO's readiness does not depend on a quorum either.
            "live" | "ready" => Some(Self::Live),
            "cluster" if query.get("maintenance") == Some("true") => Some(Self::Maintenance),
            "cluster" => Some(Self::Writable),
            "cluster/read" => Some(Self::Ready),
            _ => None,
        }
    }

    /// Boxed, to keep the future of other requests small.
    pub(crate) fn answer(self, method: Method, readiness: &dyn Readiness) -> BoxFuture<'_, Reply> {
        Box::pin(async move {
            let (status, text) = match (self, self.verdict(readiness).await) {
                (Self::Live, _) => (StatusCode::OK, "alive\n".to_owned()),
                (_, Ok(())) => (StatusCode::OK, "ready\n".to_owned()),
                (Self::Maintenance, Err(why)) => {
                    (StatusCode::PRECONDITION_FAILED, format!("not safe to stop: {why}\n"))
                }
                (_, Err(why)) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
            };

            let body = if method == Method::HEAD { Body::empty() } else { Body::from(text) };
            let mut reply = Reply::new(body);
            *reply.status_mut() = status;
            reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
            reply
        })
    }

    async fn verdict(self, readiness: &dyn Readiness) -> Result<(), String> {
        match self {
            Self::Live => Ok(()),
            Self::Ready => readiness.ready(),
            Self::Failback => readiness.home().await,
            Self::Writable => readiness.writable(),
            Self::Maintenance => readiness.may_stop().await,
        }
    }
}

/// Whether this node can serve.
pub trait Readiness: Send + Sync + std::fmt::Debug {
    /// Returns the reason why not, in one line.
    fn ready(&self) -> Result<(), String>;

    /// Whether the node is ready, and also has the writes that other regions took while it was unavailable.
    fn home(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.ready() })
    }

    /// Whether the node is ready and can also store new objects.
    fn writable(&self) -> Result<(), String> {
        self.ready()
    }

    /// Whether the cluster keeps its quorum if this node stops.
    fn may_stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Err("this node has no peers".to_owned()) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn check_of(request: http::request::Builder) -> Option<HealthCheck> {
        HealthCheck::of(&request.body(()).unwrap(), &BaseDomain::new(Some("s3.example.com")))
    }

    #[test]
    fn health_is_asked_by_reading_alone() {
        let on = |host| Request::get("/livez").header("host", host);

        assert_eq!(check_of(on("s3.example.com")), Some(HealthCheck::Live));
        assert_eq!(check_of(on("photos.s3.example.com")), None, "the path is a key");
        assert_eq!(check_of(Request::head("/readyz?verbose")), Some(HealthCheck::Ready));
        assert_eq!(check_of(Request::put("/livez")), None);
        assert_eq!(check_of(Request::get("/livez/x")), None);
    }

    #[test]
    fn a_request_with_credentials_addresses_the_bucket_minio() {
        let path = "/minio/health/live";
        assert_eq!(check_of(Request::get(path)), Some(HealthCheck::Live));

        for request in [
            Request::get(path).header(AUTHORIZATION, "AWS4-HMAC-SHA256"),
            Request::get(path).extension(Identity::default()),
            Request::get(format!("{path}?X-Amz-Signature=0")),
            Request::get(format!("{path}?AWSAccessKeyId=a&Signature=0")),
            Request::get(path).header("host", "photos.s3.example.com"),
            Request::get("/minio/health/other"),
            Request::put(path),
        ] {
            assert_eq!(check_of(request), None);
        }
    }

    #[derive(Debug)]
    struct ReadOnly;

    impl Readiness for ReadOnly {
        fn ready(&self) -> Result<(), String> {
            Ok(())
        }

        fn writable(&self) -> Result<(), String> {
            Err("the disks are full".to_owned())
        }
    }

    #[tokio::test]
    async fn a_node_that_cannot_write_fails_only_the_cluster_check() {
        for (name, status) in [
            ("live", 200),
            ("ready", 200),
            ("cluster/read", 200),
            ("cluster", 503),
            ("cluster?maintenance=false", 503),
            ("cluster?maintenance=true", 412),
        ] {
            let check = check_of(Request::head(format!("{MINIO_PREFIX}{name}"))).unwrap();
            assert_eq!(check.answer(Method::HEAD, &ReadOnly).await.status(), status, "{name}");
        }
    }
}
