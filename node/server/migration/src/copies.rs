//! Verifies the cluster's copies of migrated objects before their originals (the objects in the source bucket) are
//! given up, and tracks the originals that must stay. `source_deletion` deletes the others.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::catalog::{ListedObject, queries};
use vaultaire_proto::row::migration::PendingWriteBack;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{GroupId, ObjectKey};
use vaultaire_router::migration::evidence::{CopyCheck, DamagedCopy};
use vaultaire_storage::backoff::Backoff;

use crate::audit_steps::all;
use crate::progress::Progress;
use crate::{FRESH, KEYS_AT_ONCE, MigrationState, PAUSE};

/// Reading a copy may cost money, so the pause doubles with each failure.
const BACKOFF: Backoff = Backoff::new(PAUSE, Duration::from_secs(3600));
const REMEMBERED_MAX: usize = 20_000;

/// The backoffs of originals whose copies could not be verified. A key that is dropped from here is only rechecked
/// sooner.
#[derive(Default)]
pub struct KeptOriginals(BTreeMap<ObjectKey, FailedCheck>);

struct FailedCheck {
    revision: u64,
    reason: String,
    pause: Duration,
    at: Instant,
}

/// The final check of all moved objects, when a migration finishes without deleting its originals. No deletion has
/// verified these copies, and the operator may close the source afterwards.
#[derive(Default)]
pub struct FinalCheck {
    /// The bucket's generation. Each `finish` has its own, and restarts the check.
    generation: Option<u64>,
    cursors: Vec<(GroupId, String)>,
    /// In a versioned bucket, the last key that was checked. None: no key is left.
    versions_after: Option<String>,
}

impl KeptOriginals {
    pub fn insert(&mut self, row: &PendingWriteBack, reason: String) {
        let former = self.0.remove(&row.key);
        let pause = former.map_or(PAUSE, |former| BACKOFF.after(former.pause));
        if self.0.len() >= REMEMBERED_MAX {
            self.0.pop_last();
        }

        let check = FailedCheck { revision: row.revision, reason, pause, at: Instant::now() };
        self.0.insert(row.key.clone(), check);
    }

    pub fn remove(&mut self, row: &PendingWriteBack) {
        self.0.remove(&row.key);
    }

    /// Whether it is too early for the next check.
    pub fn is_waiting(&self, row: &PendingWriteBack) -> bool {
        self.find(row).is_some_and(|check| check.at.elapsed() < check.pause)
    }

    /// The message for `adopt status` about the first of these keys whose original is kept.
    pub fn obstacle(&self, rows: &[PendingWriteBack]) -> Option<String> {
        rows.iter().find_map(|row| Some(still_needed(&row.key, &self.find(row)?.reason)))
    }

    fn find(&self, row: &PendingWriteBack) -> Option<&FailedCheck> {
        self.0.get(&row.key).filter(|check| check.revision == row.revision)
    }
}

impl FinalCheck {
    pub fn is_complete(&self, migration: &MigrationState<'_>) -> bool {
        self.generation == Some(migration.row().generation)
            && self.cursors.is_empty()
            && self.versions_after.is_none()
    }

    /// Checks the next keys. After an error the same keys are checked again.
    pub async fn advance(&mut self, migration: &MigrationState<'_>) -> Result<Progress, Error> {
        let bucket = migration.row();
        if self.generation != Some(bucket.generation) {
            self.generation = Some(bucket.generation);
            self.cursors =
                migration.proposer.shards().map(|shard| (shard, String::new())).collect();
            self.versions_after = migration.is_versioned().then(String::new);
        }
        if let Some(after) = self.versions_after.clone() {
            self.versions_after = check_versions(migration, after).await?;
            return Ok(Progress::Made);
        }

        let Some((shard, from)) = self.cursors.last_mut() else { return Ok(Progress::Made) };

        let catalog = migration.proposer.catalog();
        let page = queries::pending_write_backs(
            catalog,
            FRESH,
            *shard,
            bucket.id,
            from.clone(),
            KEYS_AT_ONCE,
        )
        .await?;
        let checks = page.iter().filter(|row| row.stale_object.is_some()).map(|row| async move {
            let outcome = check_kept(migration, &row.key).await;
            outcome.map_err(|error| Error::Unmet(still_needed(&row.key, &error.to_string())))
        });
        join_all(checks).await.into_iter().collect::<Result<(), Error>>()?;

        match page.get(KEYS_AT_ONCE - 1) {
            Some(last) => *from = format!("{}\0", last.key),
            None => _ = self.cursors.pop(),
        }
        Ok(Progress::Made)
    }
}

/// Checks the data and locks of the next keys' moved versions, and returns the last of these keys.
async fn check_versions(
    migration: &MigrationState<'_>,
    after: String,
) -> Result<Option<String>, Error> {
    let mut pages = ImportedPages::new(migration.row().id, String::new(), after);
    let keys = pages.next(migration.proposer.catalog()).await?.unwrap_or_default();
    let last = keys.last().map(|imported| imported.key.to_string());

    let objects: Vec<ListedObject> = keys.into_iter().flat_map(ImportedKey::into_objects).collect();
    all(objects.into_iter().map(|object| async move {
        let outcome = check_version(migration, &object).await;
        outcome
            .map(Some)
            .map_err(|error| Error::Unmet(still_needed(&object.key, &error.to_string())))
    }))
    .await?;
    Ok(last)
}

async fn check_version(migration: &MigrationState<'_>, object: &ListedObject) -> Result<(), Error> {
    let ListedObject { key, version } = object;
    if !migration.bucket.is_damaged(key, version).await.map_err(failed)? {
        return Box::pin(migration.bucket.carry_over_locks(key, version)).await.map_err(failed);
    }

    migration.bucket.check_revertible(key, version).await.map_err(failed)?;
    cancel_finish(migration).await?;
    migration.bucket.revert_version(key, version).await.map_err(failed)
}

async fn check_kept(migration: &MigrationState<'_>, key: &ObjectKey) -> Result<(), Error> {
    match migration.bucket.check_copy(key).await.map_err(failed)? {
        CopyCheck::Damaged(damaged) => revert(migration, damaged).await,
        // Keeping the originals is the way to finish without restoring an archive.
        CopyCheck::Passed(_) | CopyCheck::Changed | CopyCheck::Archived => Ok(()),
    }
}

/// Points an object whose copy is damaged back at its original in the source bucket. That cancels a `finish`.
pub async fn revert(migration: &MigrationState<'_>, damaged: DamagedCopy) -> Result<(), Error> {
    if migration.mode == AdoptionMode::Finishing {
        // Checked first: if the original is gone, the bucket stays in this mode and keeps showing why it cannot finish.
        migration.bucket.find_original(&damaged).await.map_err(failed)?;
        cancel_finish(migration).await?;
    }

    migration.bucket.revert(damaged).await.map_err(failed)
}

async fn cancel_finish(migration: &MigrationState<'_>) -> Result<(), Error> {
    match migration.enter(Some(AdoptionMode::Owned)).await {
        // Another key of the same batch has already cancelled the finish. The shard checks the mode anyway.
        Ok(()) | Err(Error::Rejected { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

fn still_needed(key: &ObjectKey, reason: &str) -> String {
    format!(
        "{:?} is not verified in the cluster, so keep the source bucket: {reason}",
        key.as_str()
    )
}
