//! Deletes an object only if it is still the one that the user has seen.

use axum::http::{Method, StatusCode};
use vaultaire_proto::TimeMs;
use vaultaire_router::http_date;

use crate::problem::{Outcome, optional};
use crate::s3::S3;
use crate::s3::lists::Listed;

impl S3 {
    /// Fails with 412 if a write has replaced the object, version or delete marker since it was listed.
    pub async fn delete_unchanged(&self, bucket: &str, listed: &Listed) -> Outcome<()> {
        let delete =
            || self.object(Method::DELETE, bucket, &listed.key, "").version(&listed.version);
        let is_replaceable = matches!(listed.version.as_str(), "" | "null");
        if !is_replaceable {
            return delete().send().await.map(drop);
        }

        let by_etag = || delete().header("if-match", &listed.etag);
        let modified = http_date::imf(TimeMs(listed.modified_ms));
        let deleted =
            match by_etag().header("x-amz-if-match-last-modified-time", &modified).send().await {
                // The source of an adopted bucket may only be able to compare ETags.
                Err(problem) if problem.status == StatusCode::NOT_IMPLEMENTED => {
                    by_etag().send().await
                }
                deleted => deleted,
            };
        optional(deleted).map(drop)
    }
}
