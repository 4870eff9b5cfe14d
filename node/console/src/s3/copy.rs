//! Copies that keep the settings of their source. CopyObject inherits only metadata and tags, so the
//! rest is sent as headers. Policies then judge them, and S3 refuses a copy that cannot have them.

use axum::http::response::Parts;
use axum::http::{Method, StatusCode};
use vaultaire_router::access::locks::{LocksHidden, LocksUnconfirmed};
use vaultaire_router::attributes::url_encode;
use vaultaire_router::encryption::{ALGORITHM, KMS_KEY, context};
use vaultaire_router::http_date;
use vaultaire_router::local_call::SOURCE_ETAG;
use vaultaire_router::object_lock::{HOLD, MODE, UNTIL};

use crate::address::link;
use crate::problem::{PageResult, Problem};
use crate::s3::{S3, S3Request};

const KMS: &str = "aws:kms";

const LOCKS_UNREADABLE: &str = "The copy must keep the Object Lock settings of its source. Reading them needs `s3:GetObjectRetention` and `s3:GetObjectLegalHold`. In an adopted bucket, the access key of the source needs them too, and `s3:GetBucketObjectLockConfiguration`.";

#[derive(Clone, Copy, Debug)]
pub enum CopyPurpose {
    /// A second object. It gets the default retention of its bucket.
    Duplicate,
    /// A move or a restore. The copy replaces its source, and keeps the locks that hold at this time.
    Replace { now_ms: u64 },
}

impl S3 {
    /// Prepares the copy of a version, or of the current object if `version` is empty.
    pub async fn copy(
        &self,
        (bucket, key, version): (&str, &str, &str),
        (to_bucket, to_key): (&str, &str),
        purpose: CopyPurpose,
    ) -> PageResult<S3Request<'_>> {
        let head = self.head_of_source(bucket, key, version).await?;
        if matches!(purpose, CopyPurpose::Replace { .. })
            && !self.shows_all_locks(&head, (bucket, key, version)).await?
        {
            return Err(Problem::forbidden(LOCKS_UNREADABLE));
        }

        let headers = head.headers;
        let value = |name: &str| {
            headers
                .get(name)
                .map(|value| String::from_utf8_lossy(value.as_bytes()))
                .unwrap_or_default()
        };

        let mut kms_key = String::new();
        let mut inherited = vec!["x-amz-storage-class", "x-amz-website-redirect-location"];
        // Asking for AES256 would override the named key that the destination has as its default.
        if value(ALGORITHM) != "AES256" || !self.defaults_to_kms(to_bucket).await? {
            inherited.extend([ALGORITHM, context::HEADER]);
            kms_key = without_minio_prefix(&value(KMS_KEY)).to_owned();
        }
        if let CopyPurpose::Replace { now_ms } = purpose {
            if http_date::parse_any(&value(UNTIL)).is_some_and(|until| until.0 > now_ms) {
                inherited.extend([MODE, UNTIL]);
            }
            if value(HOLD) == "ON" {
                inherited.push(HOLD);
            }
        }

        let source = link(&format!("/{bucket}/{}", url_encode(key)), &[("versionId", version)]);
        let copy = self
            .object(Method::PUT, to_bucket, to_key, "")
            .header("x-amz-copy-source", &source)
            .header(SOURCE_ETAG, &value("etag"))
            .header(KMS_KEY, &kms_key);
        Ok(inherited.into_iter().fold(copy, |copy, name| copy.header(name, &value(name))))
    }

    /// A response to HEAD omits the locks that its sender may not read, and does not say so.
    async fn shows_all_locks(
        &self,
        head: &Parts,
        (bucket, key, version): (&str, &str, &str),
    ) -> PageResult<bool> {
        if head.extensions.get::<LocksHidden>().is_some() {
            return Ok(false);
        }
        if head.extensions.get::<LocksUnconfirmed>().is_none() {
            return Ok(true);
        }

        let no_lock = [StatusCode::BAD_REQUEST, StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED];
        for lock in ["retention", "legal-hold"] {
            match self.object(Method::GET, bucket, key, lock).version(version).send().await {
                Err(problem) if problem.status == StatusCode::FORBIDDEN => return Ok(false),
                Err(problem) if !no_lock.contains(&problem.status) => return Err(problem),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(true)
    }

    /// False also for a user who may not read the default. The copy then keeps its source's encryption.
    async fn defaults_to_kms(&self, bucket: &str) -> PageResult<bool> {
        let unknown = [StatusCode::NOT_FOUND, StatusCode::FORBIDDEN, StatusCode::NOT_IMPLEMENTED];
        match self.bucket(Method::GET, bucket, "encryption").xml().await {
            Ok(rules) => {
                Ok(rules.text("Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm") == KMS)
            }
            Err(problem) if unknown.contains(&problem.status) => Ok(false),
            Err(problem) => Err(problem),
        }
    }
}

/// MinIO reports a key as `arn:aws:kms:NAME`. Both MinIO and the cluster accept the name alone.
fn without_minio_prefix(key: &str) -> &str {
    key.strip_prefix("arn:aws:kms:").filter(|name| !name.contains(':')).unwrap_or(key)
}
