//! Lists the objects that a migration still has to move, or that its rollback still has to write back.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::object_pages::ObjectPages;
use vaultaire_data::data::suspension;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::catalog::{ListedObject, queries};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::state::pending_write_back::needs_write_back;
use vaultaire_proto::{BucketId, Consistency};

use crate::MigrationState;

const MOVES_READ_MAX: usize = 64;

#[derive(Debug)]
pub struct RemainingPage {
    /// The objects of this page. There may be none although more pages follow.
    pub objects: Vec<ListedObject>,
    /// None: this is the last page.
    pub continues_after: Option<String>,
}

/// A key of the bucket whose move keeps failing, with the reason. Failing moves stay, and so become the oldest.
pub async fn failing_move(proposer: &Proposer, bucket: BucketId) -> Result<Option<String>, Error> {
    for shard in proposer.shards() {
        let oldest =
            queries::transitions(proposer.catalog(), Consistency::Stale, shard, 0, MOVES_READ_MAX);
        let mut moves = oldest.await?.rows.into_iter().map(|(_, row)| row);

        if let Some(row) = moves.find(|row| row.bucket == bucket && row.failures.attempts > 0) {
            return Ok(Some(format!("{:?}: {}", row.key.as_str(), row.failures.reason)));
        }
    }
    Ok(None)
}

impl MigrationState<'_> {
    pub async fn remaining(&self, prefix: String, after: String) -> Result<RemainingPage, Error> {
        self.check_has_rows()?;
        if self.is_versioned() {
            return self.remaining_versions(prefix, after).await;
        }

        let mut pages = ObjectPages::new(self.row().id, prefix).after(after);
        let mut objects = pages.next(self.proposer.catalog()).await?.unwrap_or_default();
        if self.mode.is_rolling_back() {
            objects.retain(|object| needs_write_back(&object.version));
        } else {
            objects.retain(|object| object.version.is_original());
        }

        Ok(RemainingPage { objects, continues_after: pages.continues_after().map(str::to_owned) })
    }

    /// Why the move of an object has failed last, if the move is still under way.
    pub async fn failure_of(&self, object: &ListedObject) -> Result<Option<String>, Error> {
        let Some(assignment) = &object.version.tiered else { return Ok(None) };
        let catalog = self.proposer.catalog();
        let shard = shard_of(self.row().id, &object.key, catalog.cluster().shards);

        let found = suspension::find(catalog, shard, assignment.transition).await?;
        Ok(found.map(|row| row.failures.reason).filter(|reason| !reason.is_empty()))
    }

    async fn remaining_versions(
        &self,
        prefix: String,
        after: String,
    ) -> Result<RemainingPage, Error> {
        let mut pages = ImportedPages::new(self.row().id, prefix, after);
        let keys = pages.next(self.proposer.catalog()).await?.unwrap_or_default();
        let continues_after = keys.last().map(|imported| imported.key.to_string());

        // The rollback of a versioned bucket writes nothing back.
        let mut objects = Vec::from_iter(keys.into_iter().flat_map(ImportedKey::into_objects));
        objects.retain(|object| object.version.is_original() && !self.mode.is_rolling_back());
        Ok(RemainingPage { objects, continues_after })
    }
}
