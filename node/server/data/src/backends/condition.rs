//! Classifies one stored copy of a blob by reading it. A copy counts as damaged only if a complete read yields the
//! wrong checksum, or if it is absent from a backend that has just proved its identity. An unmounted disk or a timeout
//! proves nothing.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::{BackendId, Catalog, Consistency};
use vaultaire_storage::registry::Registry;

use crate::backends::blob_check::{CopyStatus, RecordedBlob, UnresponsiveBackends, check_copy};
use crate::data::DataContext;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyCondition {
    Good,
    /// The copy has the right size, but is in an archive and cannot be read.
    Archived,
    /// The copy is corrupt or missing, as the text describes.
    Damaged(String),
    /// The backend is available but fails to return the copy, for example because of a bad sector or a transient fault.
    Unreadable(String),
    /// The condition cannot currently be determined, for the given reason.
    Unknown(String),
}

/// Reads a whole copy, even if its provider charges for that, because the result decides which copy is deleted. For an
/// archived copy, only the size is checked.
pub async fn inspect(
    context: &DataContext,
    throttle: &Throttle,
    blob: &Blob,
    copy: Location,
) -> CopyCondition {
    let status = read_whole(context, throttle, blob, copy).await;
    interpret(&context.registry, blob, copy, status).await
}

/// Like [`inspect`], without any rate limit.
pub async fn inspect_unthrottled(
    context: &DataContext,
    blob: &Blob,
    copy: Location,
) -> CopyCondition {
    let status = status_of(context, blob, copy).await;
    interpret(&context.registry, blob, copy, status).await
}

/// Reads and checks a copy: the first half of [`inspect`].
pub async fn read_whole(
    context: &DataContext,
    throttle: &Throttle,
    blob: &Blob,
    copy: Location,
) -> CopyStatus {
    throttle.take(blob.size_bytes).await;
    status_of(context, blob, copy).await
}

async fn status_of(context: &DataContext, blob: &Blob, copy: Location) -> CopyStatus {
    let recorded = RecordedBlob { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme };
    let key = copy.key.backend_key(context.proposer.catalog().cluster().cluster);
    let backends = (&*context.registry, &UnresponsiveBackends::default());
    check_copy(backends, copy.backend, &key, recorded, true).await
}

/// Classifies the result of the read: the second half of [`inspect`].
pub async fn interpret(
    registry: &Registry,
    blob: &Blob,
    copy: Location,
    status: CopyStatus,
) -> CopyCondition {
    if status == (CopyStatus::Intact { checked_bytes: 0 }) && blob.size_bytes > 0 {
        return CopyCondition::Archived;
    }
    judge(registry, copy, status).await
}

/// Whether a provider charges for reading this copy.
pub fn is_in_cloud(registry: &Registry, copy: Location) -> bool {
    registry.get(copy.backend).is_ok_and(|backend| !backend.kind().is_of_node())
}

/// Whether this copy is known to be on a node's disk. False if its backend is not open.
pub fn is_on_disk(registry: &Registry, copy: Location) -> bool {
    registry.get(copy.backend).is_ok_and(|backend| backend.kind().is_of_node())
}

/// The backends of the tiers whose objects must be restored before they are read.
pub async fn archive_backends(catalog: &dyn Catalog) -> Result<BTreeSet<BackendId>, Error> {
    let (_, mut tiers) = queries::tiers(catalog, Consistency::Stale).await?;
    tiers.retain(|tier| tier.archive_class().is_some());

    let rows = queries::backends(catalog, Consistency::Stale).await?;
    Ok(rows
        .iter()
        .filter(|row| tiers.iter().any(|tier| tier.name == row.tier()))
        .map(|row| row.id)
        .collect())
}

/// Derives the condition of a copy from the result of its check.
pub async fn judge(registry: &Registry, copy: Location, status: CopyStatus) -> CopyCondition {
    let found = match status {
        CopyStatus::Intact { .. } => return CopyCondition::Good,
        CopyStatus::Missing => CopyCondition::Damaged("it is missing".to_owned()),
        CopyStatus::WrongSize { found } => CopyCondition::Damaged(format!("it has {found} bytes")),
        CopyStatus::WrongChecksum { why } => CopyCondition::Damaged(why),
        CopyStatus::Unreadable { why } => CopyCondition::Unreadable(why),
        CopyStatus::NoAnswer { why } | CopyStatus::NotAsked { why } => {
            return CopyCondition::Unknown(why);
        }
    };
    match registry.get(copy.backend) {
        Ok(backend) => match backend.identify().await {
            Ok(()) => found,
            Err(error) => CopyCondition::Unknown(error.to_string()),
        },
        Err(error) => CopyCondition::Unknown(error.to_string()),
    }
}
