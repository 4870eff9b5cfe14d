//! Deletes the files of the access log whose copies were all on lost backends, so that those backends can be
//! removed. Other internal objects stay until they are rewritten: their readers must not mistake loss for absence.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{DeleteMode, DeleteVersion, ETagCondition, Preconditions, Target};
use vaultaire_proto::row::BlobOwner;
use vaultaire_proto::{Consistency, GroupId, Operation, UserId};

use crate::accesses::{MOVES, PREFIX};
use crate::backends::blob_label::version_of;

const FRESH: Consistency = Consistency::Linearizable;

/// Deletes the lost object if it is a file of the access log. `owner` must be in the internal bucket.
pub async fn delete(proposer: &Proposer, shard: GroupId, owner: &BlobOwner) -> Result<(), Error> {
    let catalog = proposer.catalog();
    let BlobOwner::Version { bucket, key, .. } = owner else { return Ok(()) };
    let is_log = key.as_str().starts_with(PREFIX) || key.as_str().starts_with(MOVES);

    // After a restore, a reconciliation may still find the file.
    if !is_log || queries::cluster_status(catalog, FRESH).await?.unreconciled_since.is_some() {
        return Ok(());
    }

    let Some(row) = queries::bucket_by_id(catalog, FRESH, *bucket).await? else { return Ok(()) };
    let Some(lost) = version_of(catalog, FRESH, owner).await? else { return Ok(()) };

    let delete = DeleteVersion {
        target: Target { bucket: row.id, bucket_generation: row.generation, key: key.clone() },
        owner: UserId(0),
        version: None,
        condition: Preconditions {
            if_match: Some(ETagCondition::ETag(lost.etag)),
            ..Preconditions::default()
        },
    };
    let operation = Operation::DeleteVersion { delete, mode: DeleteMode::Plain };
    proposer.commit_accepted("the log", shard, operation).await.map(drop)
}
