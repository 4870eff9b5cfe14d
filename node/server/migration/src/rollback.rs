//! Rolls back the migration of a versioned bucket. No store accepts a version with a given ID and date, so nothing is
//! written back to the source bucket. The rollback is therefore possible only if clients have changed nothing since the
//! cutover.

use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::catalog::ListedObject;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::row::source_bucket::AdoptionMode::{Clearing, Closing, Owned, Returning};

use crate::audit_steps::all;
use crate::progress::Progress;
use crate::{MigrationState, write_back};

/// Checks that the source bucket still has each moved version, because a rollback deletes the copy here.
#[derive(Debug, Default)]
pub struct SourceCheck {
    /// The bucket's generation. Each rollback has its own, and restarts the check.
    generation: Option<u64>,
    /// The last key that was checked. None: no key is left.
    after: Option<String>,
}

impl SourceCheck {
    /// Checks the next keys, and returns whether all are checked. After an error the same keys are checked again.
    async fn advance(&mut self, migration: &MigrationState<'_>) -> Result<bool, Error> {
        let bucket = migration.row();
        if self.generation != Some(bucket.generation) {
            self.generation = Some(bucket.generation);
            self.after = Some(String::new());
        }
        let Some(after) = self.after.clone() else { return Ok(true) };

        let mut pages = ImportedPages::new(bucket.id, String::new(), after);
        let keys = pages.next(migration.proposer.catalog()).await?.unwrap_or_default();
        let last = keys.last().map(|imported| imported.key.to_string());

        let mut moved = Vec::from_iter(keys.into_iter().flat_map(ImportedKey::into_objects));
        moved.retain(|object| !object.version.is_original());
        all(moved.into_iter().map(|object| check_original(migration, object))).await?;

        self.after = last;
        Ok(self.after.is_none())
    }
}

async fn check_original(
    migration: &MigrationState<'_>,
    moved: ListedObject,
) -> Result<Option<()>, Error> {
    let ListedObject { key, version } = moved;
    if migration.bucket.has_original_of(&key, &version).await.map_err(failed)? {
        return Ok(None);
    }

    Err(Error::Unmet(format!(
        "the source bucket no longer has the version {} of {:?}, so a rollback would lose it; \
         continue the migration with `vaultaire adopt {} --mode own`",
        version.shown_id(),
        key.as_str(),
        migration.row().name
    )))
}

pub async fn check_possible(migration: &MigrationState<'_>) -> Result<(), Error> {
    if migration.totals().await?.first_change.is_none() {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "bucket {} is versioned and clients have changed it since the cutover; versions cannot be \
         written back with their IDs and dates, so its migration can only be finished",
        migration.row().name
    )))
}

/// One step of the rollback. No shard accepts writes in the `Closing` mode, so checks made in that mode stay valid.
pub async fn step(
    migration: &MigrationState<'_>,
    source: &mut SourceCheck,
) -> Result<Progress, Error> {
    if migration.totals().await?.first_change.is_some() {
        tracing::warn!(bucket = %migration.row().name, "a rollback was cancelled: a client has changed the versioned bucket");
        return migration.enter(Some(Owned)).await.map(|()| Progress::Made);
    }

    if migration.mode == Returning && !source.advance(migration).await? {
        return Ok(Progress::Made);
    }

    let next = match (write_back::open_upload(migration).await?, migration.mode == Closing) {
        (Some(obstacle), false) => return Ok(Progress::Held(obstacle)),
        (Some(_), true) => Returning,
        (None, false) => Closing,
        (None, true) => Clearing,
    };
    migration.enter(Some(next)).await.map(|()| Progress::Made)
}
