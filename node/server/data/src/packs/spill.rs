//! Compacts packs on a full disk, where no new pack fits. The live members are written to the same node's disk for new
//! objects, and the mover brings them back once the old packs are deleted. After a crash in between, they stay on that
//! disk and remain readable.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{SendToTier, Target};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::row::{BackendRow, BackendState, BlobOwner, BlobState};
use vaultaire_proto::{BackendId, Consistency, Operation};

use super::writer::PackWriter;
use crate::data::suspension::{AttemptError, is_store};
use crate::packs::member::NewMember;

const FRESH: Consistency = Consistency::Linearizable;

/// Like [`PackWriter::write`], for a writer whose backend is `full`.
pub async fn write(
    writer: PackWriter<'_>,
    full: BackendId,
    members: Vec<NewMember>,
) -> Result<Vec<NewMember>, AttemptError> {
    let context = writer.context;
    let catalog = context.proposer.catalog();
    let no_room = || {
        Error::Unmet("its backend is full, and no disk of the same node can take the live members: free some space".to_owned())
    };

    let mut other_copies = BTreeSet::new();
    for copy in members.iter().flat_map(|member| &member.from) {
        let blob = queries::blob_of(catalog, Consistency::Stale, writer.shard, *copy).await?;
        other_copies.extend(blob.iter().flat_map(|blob| &blob.copies).map(|copy| copy.backend));
    }
    other_copies.remove(&full);

    // A disk on the same node, and on a device without another copy, preserves the blob's failure domains.
    let backends = queries::backends(catalog, FRESH).await?;
    let full = backends.iter().find(|row| row.id == full).ok_or_else(no_room)?;
    let has_other_copy = |row: &BackendRow| {
        let mut holders = backends.iter().filter(|other| other_copies.contains(&other.id));
        holders
            .any(|other| other.id == row.id || row.disk.is_some() && other.device() == row.device())
    };
    let spare = backends.iter().find(|row| {
        row.id != full.id
            && row.node == full.node
            && row.state == BackendState::Active
            && !has_other_copy(row)
            && !is_store(context, row.id)
            && context.targets.takes_new_objects(row.tier())
            && context.targets.condition(row.id).problem.is_none()
    });
    let spare = spare.ok_or_else(no_room)?;

    // The rows of the former copies are gone after the write.
    let mut owners = Vec::new();
    for copy in members.iter().flat_map(|member| &member.from) {
        let row = queries::blob_row(catalog, Consistency::Stale, *copy).await?;
        if let Some(BlobState::Live(owner)) = row.map(|row| row.state) {
            owners.push(owner);
        }
    }

    let arrived = PackWriter { to: &[spare.id], ..writer }.write(members).await?;
    for owner in owners {
        send_back(&writer, owner, full.tier()).await?;
    }
    Ok(arrived)
}

/// Queues a version's move back to its tier, unless it was deleted or sent elsewhere meanwhile.
async fn send_back(writer: &PackWriter<'_>, owner: BlobOwner, tier: &str) -> Result<(), Error> {
    let BlobOwner::Version { bucket, key, version: id } = owner else { return Ok(()) };
    let proposer = &writer.context.proposer;
    let Some(row) = queries::bucket_by_id(proposer.catalog(), FRESH, bucket).await? else {
        return Ok(());
    };

    for selector in [VersionSelector::Id(id), VersionSelector::Null] {
        let found =
            queries::version(proposer.catalog(), FRESH, bucket, key.clone(), Some(selector))
                .await?;
        let found = found.and_then(VersionEntry::object).filter(|version| version.id == id);
        let Some(sent) = found.and_then(|version| version.tiered).filter(|sent| sent.tier == tier)
        else {
            continue;
        };

        let send = SendToTier {
            target: Target { bucket, bucket_generation: row.generation, key },
            version: id,
            tier: sent.tier,
            after: Some(sent.transition),
            risk_nano_usd: None,
        };
        proposer.commit(writer.shard, Operation::SendToTier { send, rule: None }).await?;
        break;
    }
    Ok(())
}
