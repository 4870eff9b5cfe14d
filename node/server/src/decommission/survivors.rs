//! Checks the copies that remain when a backend is lost. A copy that cannot be read intact does not
//! replace the one on that backend, and declaring a backend lost cannot be undone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::{BackendId, ClusterId};
use vaultaire_storage::registry::Registry;

use crate::backends::blob_check::{CopyStatus, RecordedBlob, UnresponsiveBackends, check_copy};
use crate::backends::condition::is_on_disk;

/// The rebuild starts only after the check, and reads the same copies again. Reading all of a large
/// disk first would double the time without redundancy.
const BYTES_BEFORE_REBUILD: u64 = 1024 * 1024 * 1024;

/// A small copy is charged this much, which also bounds the number of requests.
const BYTES_PER_COPY_MIN: u64 = 64 * 1024;

#[derive(Debug)]
pub struct SurvivorCheck {
    registry: Arc<Registry>,
    cluster: ClusterId,
    /// The backends that have proved their identity. The caller decides about copies on the others.
    answering: BTreeSet<BackendId>,
    unresponsive: UnresponsiveBackends,
    bytes_left: AtomicU64,
}

impl SurvivorCheck {
    /// `is_lost`: the rebuild has begun. The copies that it has left are all checked.
    pub fn new(
        registry: Arc<Registry>,
        cluster: ClusterId,
        answering: BTreeSet<BackendId>,
        is_lost: bool,
    ) -> Self {
        let bytes = if is_lost { u64::MAX } else { BYTES_BEFORE_REBUILD };
        let unresponsive = UnresponsiveBackends::default();
        Self { registry, cluster, answering, unresponsive, bytes_left: AtomicU64::new(bytes) }
    }

    /// Whether each of these copies of a blob proves to be corrupt, missing or unreadable.
    pub async fn are_all_damaged(&self, blob: &Blob, copies: &[Location]) -> bool {
        for copy in copies {
            if !self.is_damaged(blob, *copy).await {
                return false;
            }
        }
        true
    }

    /// A copy in a cloud is checked by its size, because reading it has a price.
    async fn is_damaged(&self, blob: &Blob, copy: Location) -> bool {
        if !self.answering.contains(&copy.backend) {
            return false;
        }

        let reads_whole = is_on_disk(&self.registry, copy);
        let read_bytes = if reads_whole { blob.size_bytes } else { 0 };
        let charge = |left: u64| left.checked_sub(read_bytes.max(BYTES_PER_COPY_MIN));
        if self.bytes_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, charge).is_err() {
            return false;
        }

        let recorded = RecordedBlob { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme };
        let key = copy.key.backend_key(self.cluster);
        let backends = (&*self.registry, &self.unresponsive);
        let status = check_copy(backends, copy.backend, &key, recorded, reads_whole).await;

        !matches!(status, CopyStatus::Intact { .. })
    }
}
