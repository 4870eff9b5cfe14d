//! Reads back and verifies each copy that repair has written, before the copy is committed.

use vaultaire_cluster::error::Error;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_storage::error::Error as StorageError;

use crate::backends::condition::{CopyCondition, inspect_unthrottled, is_on_disk};
use crate::data::DataContext;
use crate::repair::failing_disks;

/// A failed read of a new copy is retried, because the fault may be transient.
const ATTEMPTS: usize = 3;

/// Marks the disk as failing if the copy is not intact. The rate limit has already counted the write.
pub async fn verify(
    context: &DataContext,
    blob: &Blob,
    new: Location,
    replaced: &[Location],
) -> Result<(), Error> {
    // A cloud charges for the read, so it is trusted unless it has damaged an earlier copy of this blob.
    let is_disk = is_on_disk(&context.registry, new);
    if !is_disk && replaced.iter().all(|copy| copy.backend != new.backend) {
        return Ok(());
    }

    let mut reason = String::new();
    for _ in 0..ATTEMPTS {
        match inspect_unthrottled(context, blob, new).await {
            CopyCondition::Good | CopyCondition::Archived => return Ok(()),
            CopyCondition::Unknown(why) => return Err(Error::Problem(why)),
            CopyCondition::Unreadable(why) if failing_disks::is_of_host(&why) => {
                return Err(Error::Problem(why));
            }
            CopyCondition::Damaged(why) | CopyCondition::Unreadable(why) => reason = why,
        }
    }

    if is_disk {
        let evidence = format!("a copy that was just written cannot be read: {reason}");
        failing_disks::record(context, new.backend, &evidence).await?;
    }

    let subject = format!("a new copy on backend {}", new.backend);
    Err(StorageError::Corrupt { subject, reason }.into())
}
