//! The condition of one copy, found by looking at its bytes. A copy counts as damaged only if it was
//! read whole with another checksum, or is absent from a backend that has just proved its identity. A
//! disk that is not mounted, or an answer that does not come, proves nothing.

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
    /// It has the right size, and cannot be read.
    Archived,
    /// What is wrong with it.
    Damaged(String),
    /// Why its backend, which is there, does not give it out: a bad sector, perhaps, or a moment's fault.
    Unreadable(String),
    /// Why nobody can tell at the moment.
    Unknown(String),
}

/// Reads a copy whole, also where its provider charges for that: the result decides which copy is
/// deleted. Of an archived copy only the size can be checked.
pub async fn inspect(
    context: &DataContext,
    throttle: &Throttle,
    blob: &Blob,
    copy: Location,
) -> CopyCondition {
    let status = read_whole(context, throttle, blob, copy).await;
    interpret(&context.registry, blob, copy, status).await
}

/// Like [`inspect`], outside of every rate limit.
pub async fn inspect_unthrottled(
    context: &DataContext,
    blob: &Blob,
    copy: Location,
) -> CopyCondition {
    let status = status_of(context, blob, copy).await;
    interpret(&context.registry, blob, copy, status).await
}

/// The first half of [`inspect`].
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

/// The second half of [`inspect`].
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

/// Whether this copy is known to be on a node's disk. Of a backend that is not open, nothing is known.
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

/// What the status of a copy says about its condition.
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
