//! Finds the blobs of a shard that need repair, in the order of their versions. A version row names all
//! copies of its blobs, so the census reads sequentially, and looks up only the blobs that it must change.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::ScanPosition;
use vaultaire_proto::object::{Blob, Version, VersionEntry};
use vaultaire_proto::row::BlobOwner;
use vaultaire_proto::{BackendId, BucketId, Consistency};

use super::blob_repair::{Finding, RepairContext};
use super::walk::{Tally, Task};
use crate::data::versions::{blobs_of, is_first_row};

/// Every change is a compare-and-set, so old rows do no harm.
const STALE: Consistency = Consistency::Stale;

/// What was decided for the blobs of a bucket with copies on these backends. `None`: they need repair.
type Decisions = BTreeMap<(BucketId, Vec<BackendId>), Option<Finding>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    /// Blobs with reachable copies on at most one disk.
    LastCopies,
}

/// Counts the blobs of a page that stay as they are, and returns the others.
pub async fn assess(
    repair: RepairContext<'_>,
    page: Vec<(ScanPosition, VersionEntry)>,
    scope: Scope,
    tally: &mut Tally,
) -> Result<Vec<Task>, Error> {
    let catalog = repair.context.proposer.catalog();
    let mut decisions = Decisions::new();
    let mut tasks = Vec::new();

    for (position, entry) in page {
        let VersionEntry::Object(version) = entry else { continue };
        if !is_first_row(catalog, STALE, &position, &version).await? {
            continue;
        }

        for blob in blobs_of(&version) {
            let task = || task_for(repair, &position, &version, blob);
            let backends = blob.copies.iter().map(|copy| copy.backend).collect();
            let kind = (position.bucket, backends);

            let decision = match decisions.get(&kind) {
                Some(known) => *known,
                None => {
                    // The walks of leaving backends handle a blob that has no other copy.
                    let Some(task) = task() else { continue };
                    let decision = repair.of(task.copy, task.owner).assess(blob, scope).await?;
                    *decisions.entry(kind).or_insert(decision)
                }
            };

            match decision {
                Some(finding) => tally.count(finding),
                None => tasks.extend(task()),
            }
        }
    }
    Ok(tasks)
}

/// A blob is repaired from the first of its copies that may stay.
fn task_for(
    repair: RepairContext<'_>,
    position: &ScanPosition,
    version: &Version,
    blob: &Blob,
) -> Option<Task> {
    let staying = blob.copies.iter().filter(|copy| !repair.states.leaving.contains(&copy.backend));
    let copy = *staying.min()?;

    let key = position.key.clone();
    let owner = BlobOwner::Version { bucket: position.bucket, key, version: version.id };
    Some(Task { copy, owner })
}
