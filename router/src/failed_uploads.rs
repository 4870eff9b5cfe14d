//! Tracks the backends that refuse uploads although they pass the health probes, which write one small file in one
//! place. Such a backend may lack the permissions for a directory, or be behind a proxy that limits request sizes.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::time::Instant;
use vaultaire_proto::BackendId;
use vaultaire_storage::error::{Class, Error};

/// One failure may be an accident.
const FAILURES_MIN: u32 = 2;

/// How long a failure is reported. Its cause may have been fixed while no client uploads anything.
const REPORTED_FOR: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub struct FailedUploads(RwLock<BTreeMap<BackendId, Failures>>);

#[derive(Debug)]
struct Failures {
    count: u32,
    /// The size of the smallest upload that has failed.
    size_bytes: u64,
    last_at: Instant,
    why: String,
}

impl FailedUploads {
    /// Ignores outages and full backends, which the probes find.
    pub fn note_failure(&self, backend: BackendId, size_bytes: u64, error: &Error) {
        let is_refusal = match error {
            Error::Full { .. } => false,
            Error::Io { .. } => true,
            other => other.class() == Class::Operator,
        };
        if !is_refusal {
            return;
        }

        let mut all = self.0.write();
        let former = all.remove(&backend).filter(Failures::is_recent);
        let failures = Failures {
            count: former.as_ref().map_or(1, |former| former.count.saturating_add(1)),
            size_bytes: former.map_or(size_bytes, |former| former.size_bytes.min(size_bytes)),
            last_at: Instant::now(),
            why: error.to_string(),
        };
        all.insert(backend, failures);
    }

    /// Any success clears the failures of a disk. A cloud backend must accept an upload as large as a failed one.
    pub fn note_success(&self, backend: BackendId, is_cloud: bool, size_bytes: u64) {
        let is_disproved = |failures: &Failures| !is_cloud || size_bytes >= failures.size_bytes;

        if self.0.read().get(&backend).is_some_and(is_disproved) {
            self.forget(backend);
        }
    }

    /// A probe has failed too, so the probes tell when the backend works again.
    pub fn forget(&self, backend: BackendId) {
        self.0.write().remove(&backend);
    }

    pub fn problem(&self, backend: BackendId) -> Option<String> {
        let all = self.0.read();
        let failures =
            all.get(&backend).filter(|one| one.count >= FAILURES_MIN && one.is_recent())?;

        Some(format!(
            "{} uploads have failed: {}. This is reported until such an upload succeeds, or for an hour",
            failures.count, failures.why
        ))
    }
}

impl Failures {
    fn is_recent(&self) -> bool {
        self.last_at.elapsed() < REPORTED_FOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOUD: BackendId = BackendId(1);

    fn failed_twice() -> FailedUploads {
        let uploads = FailedUploads::default();
        let error = Error::Config { name: "cloud".to_owned(), reason: "too large".to_owned() };

        uploads.note_failure(CLOUD, 2000, &error);
        assert_eq!(uploads.problem(CLOUD), None);
        uploads.note_failure(CLOUD, 3000, &error);
        uploads
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_failures_are_reported_until_as_large_an_upload_succeeds() {
        let uploads = failed_twice();

        uploads.note_success(CLOUD, true, 1999);
        assert!(uploads.problem(CLOUD).unwrap().contains("too large"));

        uploads.note_success(CLOUD, true, 2000);
        assert_eq!(uploads.problem(CLOUD), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_ends_after_an_hour_without_uploads() {
        let uploads = failed_twice();

        tokio::time::advance(REPORTED_FOR).await;
        assert_eq!(uploads.problem(CLOUD), None);
    }
}
