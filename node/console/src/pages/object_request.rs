//! Builds S3 requests for the version that a page shows.

use axum::http::Method;

use crate::s3::S3Request;
use crate::visit::Visit;

/// A request about the version that the page shows.
pub fn on_object<'a>(visit: &'a Visit<'_>, method: Method, part: &str) -> S3Request<'a> {
    visit
        .s3
        .object(method, visit.bucket(), visit.field("key"), part)
        .version(visit.field("version"))
}
