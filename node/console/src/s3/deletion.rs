//! Deletes an object only if it is still the one that the user has seen.

use axum::http::{Method, StatusCode};
use vaultaire_proto::TimeMs;
use vaultaire_router::http_date;
use vaultaire_router::local::DeletionGuard;
use vaultaire_router::local_call::IF_SOURCE;

use crate::problem::{PageResult, Problem, optional};
use crate::s3::lists::Listed;
use crate::s3::object_state::ObjectState;
use crate::s3::{S3, S3Request};

/// The deletion that ends a move.
pub struct SourceDeletion<'a> {
    s3: &'a S3,
    bucket: &'a str,
    key: &'a str,
    /// The state from before the copy. In an adopted bucket, the request's conditions cover only the ETag.
    state: ObjectState,
    request: S3Request<'a>,
}

impl SourceDeletion<'_> {
    pub async fn send(self) -> PageResult<()> {
        let state = optional(self.s3.object_state(self.bucket, self.key, "").await)?;
        if state != Some(self.state) {
            return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "The source has changed."));
        }
        self.request.send().await.map(drop)
    }
}

impl S3 {
    /// The deletion fails if the object changes or goes after this call.
    pub async fn prepare_deletion<'a>(
        &'a self,
        bucket: &'a str,
        listed: &'a Listed,
    ) -> PageResult<SourceDeletion<'a>> {
        let delete =
            self.object(Method::DELETE, bucket, &listed.key, "").header("if-match", &listed.etag);

        let request = match self.0.deletion_guard(bucket, &listed.key).await? {
            DeletionGuard::Digest(digest) => delete.header(IF_SOURCE, &digest.to_string()),
            DeletionGuard::Unsupported => {
                return Err(Problem::input(
                    "The source of this adopted bucket may ignore conditional deletions, so a move could delete a concurrent upload. Copy the object and then delete it, while no other client writes to its key.",
                ));
            }
            DeletionGuard::ETag => delete,
        };

        let state = self.object_state(bucket, &listed.key, "").await?;
        Ok(SourceDeletion { s3: self, bucket, key: &listed.key, state, request })
    }

    /// Deletes the listed versions of one key, the oldest first. After a failure, such as for a locked
    /// version, the newer ones stay, so no older content becomes current again.
    pub async fn delete_versions(&self, bucket: &str, newest_first: &[Listed]) -> PageResult<()> {
        for listed in newest_first.iter().rev() {
            self.delete_unchanged(bucket, listed).await?;
        }
        Ok(())
    }

    /// Fails with 412 if a write has replaced the object, version or delete marker since it was listed.
    pub async fn delete_unchanged(&self, bucket: &str, listed: &Listed) -> PageResult<()> {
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
