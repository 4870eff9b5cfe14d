//! Delays a migration's cutover while multipart uploads are open in a source bucket that must stay unchanged
//! afterwards. Such an upload can be completed only before the cutover, because no store returns the data of uploaded
//! parts.

use vaultaire_proto::TimeMs;
use vaultaire_proto::row::migration::Audit;
use vaultaire_storage::source_bucket::uploads;

use crate::MigrationState;

const WAIT_MS_MAX: u64 = 5 * 60 * 1000;

/// An upload that began longer ago counts as abandoned.
const AGE_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// The state of the wait. A new controller or a new audit starts the wait again.
#[derive(Debug, Default)]
pub struct UploadWait {
    /// When the audit began whose cutover has waited.
    audit_began: Option<TimeMs>,
    until: TimeMs,
}

impl UploadWait {
    /// The message for `adopt status` while the cutover waits. `None`: it can proceed.
    pub async fn obstacle(
        &mut self,
        migration: &MigrationState<'_>,
        audit: &Audit,
    ) -> Option<String> {
        if !migration.keeps_source_unchanged {
            return None;
        }

        let now = migration.proposer.clock().now();
        let since = TimeMs(now.0.saturating_sub(AGE_MS_MAX));
        let reason = match uploads::begun_since(migration.bucket.client(), since).await {
            Ok(None) => return None,
            Ok(Some(upload)) => format!(
                "the multipart upload {:?} of {:?} is open at the source. If it is abandoned, run \
                 `aws s3api abort-multipart-upload`",
                upload.id, upload.key
            ),
            Err(error) => format!(
                "the open multipart uploads are not known: the source {error}. Check that the key \
                 has s3:ListBucketMultipartUploads and s3:ListMultipartUploadParts"
            ),
        };

        if self.is_over(audit.began, now) {
            tracing::warn!(bucket = %migration.row().name, reason, "a cutover no longer waits for multipart uploads; clients must start them again");
            return None;
        }
        Some(format!("the cutover waits up to {} minutes, because {reason}", WAIT_MS_MAX / 60_000))
    }

    fn is_over(&mut self, audit_began: TimeMs, now: TimeMs) -> bool {
        if self.audit_began != Some(audit_began) {
            self.audit_began = Some(audit_began);
            self.until = now.plus_ms(WAIT_MS_MAX);
        }
        now >= self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_audit_waits_for_a_limited_time() {
        let mut wait = UploadWait::default();
        let start = TimeMs(10 * WAIT_MS_MAX);
        let end = start.plus_ms(WAIT_MS_MAX);

        assert!(!wait.is_over(TimeMs(1), start));
        assert!(!wait.is_over(TimeMs(1), start.plus_ms(WAIT_MS_MAX - 1)));
        assert!(wait.is_over(TimeMs(1), end));
        assert!(!wait.is_over(TimeMs(2), end));
    }
}
