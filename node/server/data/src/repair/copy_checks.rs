//! Verifies a stored copy of deleted data that backups retain, for the scrub, for `verify` and for reports of damage.

use vaultaire_proto::ClusterId;
use vaultaire_proto::id::form::{BlobForm, PACK_BYTES_MAX};
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pack;
use vaultaire_storage::registry::Registry;

use crate::backends::blob_check::{CopyStatus, RecordedBlob, UnresponsiveBackends, check_copy};

/// The largest stored pack. It allows for the pack's index, and for the longest label of each member.
const STORED_PACK_BYTES_MAX: u64 = 10 * PACK_BYTES_MAX;

/// With `checksums` it reads all bytes.
pub async fn check(
    backends: (&Registry, &UnresponsiveBackends),
    cluster: ClusterId,
    copy: Location,
    row: &BlobRow,
    checksums: bool,
) -> CopyStatus {
    let key = copy.key.backend_key(cluster);

    match expected_content(backends.0, cluster, copy, row).await {
        Ok(expected) => check_copy(backends, copy.backend, &key, expected, checksums).await,
        Err(error) if error.is_not_found() => CopyStatus::Missing,
        Err(StorageError::Corrupt { reason, .. }) => CopyStatus::WrongChecksum { why: reason },
        Err(error @ StorageError::Unavailable { .. }) => {
            CopyStatus::NoAnswer { why: error.to_string() }
        }
        Err(error) => CopyStatus::Unreadable { why: error.to_string() },
    }
}

/// Whether a check of the size suffices for a copy that is live or retained. The members of a pack in use stand for it,
/// and the size of a relinked pack is known only after a paid read.
pub fn is_checked_in_cloud(copy: Location, row: &BlobRow) -> bool {
    let is_relinked_pack = copy.key.form == BlobForm::Pack && row.crc64nvme == 0;
    !matches!(row.state, BlobState::Pack(_)) && !is_relinked_pack
}

/// The size and checksum that a copy should have. The row of a pack that a restore has relinked has no checksum, and a
/// size only up to its last known member. Such a pack is read, and checked against its own index.
pub async fn expected_content(
    registry: &Registry,
    cluster: ClusterId,
    copy: Location,
    row: &BlobRow,
) -> Result<RecordedBlob, StorageError> {
    if copy.key.form != BlobForm::Pack || row.crc64nvme != 0 {
        return Ok(RecordedBlob { size_bytes: row.size_bytes, crc64nvme: row.crc64nvme });
    }

    let key = copy.key.backend_key(cluster);
    let object = registry.get(copy.backend)?.get(&key, None).await?;
    let limit_bytes = object.size_bytes.min(STORED_PACK_BYTES_MAX);
    let bytes = object.collect(limit_bytes).await?;

    let table = pack::table(&bytes).unwrap_or_default();
    let has_known_members =
        table.last().is_some_and(|last| last.extent.range().end >= row.size_bytes);
    if !has_known_members || table.iter().any(|member| member.extract(&bytes, 0).is_none()) {
        let reason = "the pack does not match its table".to_owned();
        return Err(StorageError::Corrupt { subject: key.to_string(), reason });
    }
    Ok(RecordedBlob { size_bytes: bytes.len() as u64, crc64nvme: pack::crc64nvme(&bytes) })
}
