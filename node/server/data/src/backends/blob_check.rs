//! Checks one copy of a blob: present, of the recorded size, and with the recorded checksum. The
//! caller decides what a missing copy means.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use parking_lot::Mutex;
use vaultaire_proto::{BackendId, BackendKey};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pack::{self, TableEntry};
use vaultaire_storage::pipeline::verify::{ExpectedBlob, verified};
use vaultaire_storage::registry::Registry;

/// The size and checksum that a row records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedBlob {
    pub size_bytes: u64,
    pub crc64nvme: u64,
}

/// The result of checking a copy. `NotAsked`: no request was sent, because the backend is not open on this node or has
/// repeatedly failed to respond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyStatus {
    Intact { checked_bytes: u64 },
    Missing,
    WrongSize { found: u64 },
    WrongChecksum { why: String },
    Unreadable { why: String },
    NoAnswer { why: String },
    NotAsked { why: String },
}

impl CopyStatus {
    pub fn suggests_damage(&self) -> bool {
        match self {
            Self::Missing
            | Self::WrongSize { .. }
            | Self::WrongChecksum { .. }
            | Self::Unreadable { .. } => true,
            // A backend that does not answer says nothing about this copy.
            Self::Intact { .. } | Self::NoAnswer { .. } | Self::NotAsked { .. } => false,
        }
    }
}

/// A backend with this many unanswered requests in a row is not asked again. Each costs 30 s.
const UNANSWERED_MAX: u32 = 8;

/// Counts the unanswered requests of each backend since its last answer.
#[derive(Debug, Default)]
pub struct UnresponsiveBackends(Mutex<BTreeMap<BackendId, u32>>);

impl UnresponsiveBackends {
    /// Resets the backend's count, so that requests are sent to it again.
    pub fn forget(&self, backend: BackendId) {
        self.0.lock().remove(&backend);
    }

    fn status(&self, backend: BackendId) -> Option<CopyStatus> {
        let times = self.0.lock().get(&backend).copied().unwrap_or_default();
        let why = || format!("it had not answered {times} times");
        (times >= UNANSWERED_MAX).then(|| CopyStatus::NotAsked { why: why() })
    }

    fn note(&self, backend: BackendId, found: &CopyStatus) {
        let mut times = self.0.lock();
        match found {
            CopyStatus::NoAnswer { .. } => *times.entry(backend).or_default() += 1,
            _ => drop(times.remove(&backend)),
        }
    }
}

/// Checks one copy. With `checksums` it reads all bytes.
pub async fn check_copy(
    (registry, unresponsive): (&Registry, &UnresponsiveBackends),
    backend: BackendId,
    key: &BackendKey,
    recorded: RecordedBlob,
    checksums: bool,
) -> CopyStatus {
    if let Some(silent) = unresponsive.status(backend) {
        return silent;
    }
    let found = check_now(registry, backend, key, recorded, checksums).await;
    unresponsive.note(backend, &found);
    found
}

/// Reads a pack with one request, and checks it and each of these members. The checksum of the pack
/// is not enough, because compaction carries corrupt members over. Returns how many bytes were read;
/// `None`: each member needs its own check.
pub async fn check_pack(
    backends: (&Registry, &UnresponsiveBackends),
    backend: BackendId,
    key: &BackendKey,
    recorded: RecordedBlob,
    members: &[TableEntry],
) -> Option<u64> {
    let (registry, unresponsive) = backends;
    if unresponsive.status(backend).is_some() {
        return None;
    }

    let opened = registry.get(backend).ok()?;
    let read = async { opened.get(key, None).await?.collect(recorded.size_bytes).await };
    let bytes = match read.await {
        Ok(bytes) => bytes,
        Err(StorageError::Archived { .. }) => {
            let status = check_copy(backends, backend, key, recorded, false).await;
            return matches!(status, CopyStatus::Intact { .. }).then_some(0);
        }
        Err(_) => return None,
    };

    let is_intact = |member: &TableEntry| {
        let start = member.extent.offset as usize;
        let content = bytes.get(start..start + member.extent.size_bytes as usize);
        content.is_some_and(|content| pack::crc64nvme(content) == member.crc64nvme)
    };
    let is_whole = pack::crc64nvme(&bytes) == recorded.crc64nvme;
    (is_whole && members.iter().all(is_intact)).then_some(recorded.size_bytes)
}

async fn check_now(
    registry: &Registry,
    backend: BackendId,
    key: &BackendKey,
    recorded: RecordedBlob,
    checksums: bool,
) -> CopyStatus {
    let backend = match registry.get(backend) {
        Ok(backend) => backend,
        Err(error) => return CopyStatus::NotAsked { why: error.to_string() },
    };
    let outcome = match checksums {
        // An archived copy cannot be read, so only its size is checked.
        true => match check_bytes(&backend, key, recorded).await {
            Err(StorageError::Archived { .. }) => check_size(&backend, key, recorded).await,
            checked => checked,
        },
        false => check_size(&backend, key, recorded).await,
    };
    match outcome {
        Ok(compared) => compared,
        Err(error) if error.is_not_found() => CopyStatus::Missing,
        // A pack on a disk verifies its members' checksums itself.
        Err(StorageError::Corrupt { reason, .. }) if backend.kind().is_of_node() => {
            CopyStatus::WrongChecksum { why: reason }
        }
        Err(error @ StorageError::Unavailable { .. }) => {
            CopyStatus::NoAnswer { why: error.to_string() }
        }
        Err(error) => CopyStatus::Unreadable { why: error.to_string() },
    }
}

async fn check_size(
    backend: &Arc<dyn Backend>,
    key: &BackendKey,
    recorded: RecordedBlob,
) -> Result<CopyStatus, StorageError> {
    let found = backend.head(key).await?.size_bytes;
    match found == recorded.size_bytes {
        true => Ok(CopyStatus::Intact { checked_bytes: 0 }),
        false => Ok(CopyStatus::WrongSize { found }),
    }
}

async fn check_bytes(
    backend: &Arc<dyn Backend>,
    key: &BackendKey,
    recorded: RecordedBlob,
) -> Result<CopyStatus, StorageError> {
    let object = backend.get(key, None).await?;
    if object.size_bytes != recorded.size_bytes {
        return Ok(CopyStatus::WrongSize { found: object.size_bytes });
    }
    let expected = ExpectedBlob {
        crc64nvme: recorded.crc64nvme,
        size_bytes: recorded.size_bytes,
        subject: format!("{key} on {}", backend.name()),
    };
    let mut stream = verified(object.stream, expected);
    while let Some(chunk) = stream.next().await {
        match chunk {
            Ok(_) => {}
            Err(StorageError::Corrupt { reason, .. }) => {
                return Ok(CopyStatus::WrongChecksum { why: reason });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(CopyStatus::Intact { checked_bytes: recorded.size_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backend_that_is_silent_for_long_is_not_asked() {
        let unresponsive = UnresponsiveBackends::default();
        let (one, two) = (BackendId(1), BackendId(2));
        let silent = CopyStatus::NoAnswer { why: "no answer".to_owned() };
        (1..UNANSWERED_MAX).for_each(|_| unresponsive.note(one, &silent));
        assert_eq!(unresponsive.status(one), None);
        unresponsive.note(one, &CopyStatus::Missing);
        unresponsive.note(one, &silent);
        assert_eq!(unresponsive.status(one), None, "it has answered meanwhile");
        (1..UNANSWERED_MAX).for_each(|_| unresponsive.note(one, &silent));
        assert!(matches!(unresponsive.status(one), Some(CopyStatus::NotAsked { .. })));
        assert_eq!(unresponsive.status(two), None);
    }
}
