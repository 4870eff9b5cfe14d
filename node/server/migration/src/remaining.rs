//! Lists the objects that a migration still has to move, or that its rollback still has to write back.

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::object_pages::ObjectPages;
use vaultaire_proto::catalog::ListedObject;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::state::pending_write_back::needs_write_back;

use crate::MigrationState;

#[derive(Debug)]
pub struct RemainingPage {
    /// The objects of this page. There may be none although more pages follow.
    pub objects: Vec<ListedObject>,
    /// None: this is the last page.
    pub continues_after: Option<String>,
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
