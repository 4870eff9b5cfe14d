//! Deletes the objects in a migration's source bucket (originals) that the cluster has moved, replaced or deleted. It
//! obeys the same limits as garbage collection: `gc.drain`, backup retention, a pause, the rate limit and a
//! mass-deletion guard. A moved object's original is deleted only after the cluster's copy was verified.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::data::deletion_guard::SourceDeletionGuard;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::migration::PendingWriteBack;
use vaultaire_proto::{GroupId, ObjectKey, TimeMs};
use vaultaire_router::migration::evidence::CopyCheck;
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::source_bucket::survey;

use crate::copies::{self, KeptOriginals};
use crate::progress::Progress;
use crate::{FRESH, KEYS_AT_ONCE, MigrationState, STEP_MAX, unanswered};

const PAGE: usize = 256;

/// How long a finding of event notifications is cached. Deletions may wait for days, and each check costs a request.
const LISTENERS_ASSUMED_FOR: Duration = Duration::from_secs(10);

const ARCHIVED: &str = "its copy is in an archive; restore it, or run `vaultaire adopt NAME --keep-originals` before `adopt finish`";

pub struct Deleter {
    throttle: Throttle,
    deletion_guard: SourceDeletionGuard,
    kept: KeptOriginals,
    /// Where the search by key continues in each shard whose oldest originals are kept.
    cursors: BTreeMap<GroupId, String>,
    listeners_seen: Option<Instant>,
}

/// The outcome for one key.
enum Deletion {
    Done,
    /// The key or the bucket has changed.
    Skipped,
    /// The cluster's copy is not verified, for this reason.
    Kept(String),
}

impl Deleter {
    pub fn new(garbage: &GcSettings) -> Self {
        Self {
            throttle: Throttle::new(garbage.deletes_per_second.into()),
            deletion_guard: SourceDeletionGuard::new(garbage),
            kept: KeptOriginals::default(),
            cursors: BTreeMap::new(),
            listeners_seen: None,
        }
    }

    /// Deletes one page of due source objects for each shard.
    pub async fn collect(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
    ) -> Result<Progress, Error> {
        if migration.migration.terms.keeps_originals {
            return Ok(Progress::Idle);
        }
        let (until, mut due) = (context.collected_until().await?, Vec::new());
        for shard in context.proposer.shards() {
            due.extend(self.due(migration, shard, until).await?);
        }
        due.sort_by_key(|row| row.due);

        let ready = Vec::from_iter(due.iter().filter(|row| !self.kept.is_waiting(row)).cloned());
        if !ready.is_empty() && self.has_listeners(migration).await? {
            return Ok(Progress::Held(format!(
                "the source bucket has a notification rule for deletions, and would report each \
                 moved object as deleted; remove that rule there, or run `vaultaire adopt {} \
                 --keep-originals`",
                migration.row().name
            )));
        }

        let (began, mut progress) = (Instant::now(), Progress::Idle);
        for batch in ready.chunks(KEYS_AT_ONCE) {
            match self.delete(context, migration, batch).await? {
                Progress::Made => progress = Progress::Made,
                Progress::Idle => {}
                held @ Progress::Held(_) => return Ok(held),
            }
            if began.elapsed() >= STEP_MAX || migration.totals().await?.out_of_band_writes > 0 {
                break;
            }
        }

        Ok(self.kept.obstacle(&due).map_or(progress, Progress::Held))
    }

    /// Whether the source bucket's event notifications would report these deletions to applications.
    async fn has_listeners(&mut self, migration: &MigrationState<'_>) -> Result<bool, Error> {
        if self.listeners_seen.is_some_and(|at| at.elapsed() < LISTENERS_ASSUMED_FOR) {
            return Ok(true);
        }

        let reports =
            survey::reports_deletions(migration.bucket.client()).await.map_err(unanswered)?;
        self.listeners_seen = reports.then(Instant::now);
        Ok(reports)
    }

    /// The oldest keys of a shard that are due. Kept originals stay the oldest and may fill that page, so
    /// the others are then searched in the order of their keys.
    async fn due(
        &mut self,
        migration: &MigrationState<'_>,
        shard: GroupId,
        until: TimeMs,
    ) -> Result<Vec<PendingWriteBack>, Error> {
        let catalog = migration.proposer.catalog();
        let bucket = migration.row().id;
        let mut due = queries::stale_objects(catalog, FRESH, shard, bucket, until, PAGE).await?;
        if due.len() < PAGE || self.kept.obstacle(&due).is_none() {
            return Ok(due);
        }

        let from = self.cursors.remove(&shard).unwrap_or_default();
        let mut others =
            queries::pending_write_backs(catalog, FRESH, shard, bucket, from, PAGE).await?;
        if let Some(last) = others.get(PAGE - 1) {
            self.cursors.insert(shard, format!("{}\0", last.key));
        }

        others.retain(|row| {
            row.has_remains() && row.due < until && due.iter().all(|old| old.key != row.key)
        });
        due.extend(others);
        Ok(due)
    }

    /// Deletes a batch concurrently.
    pub async fn delete(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
        batch: &[PendingWriteBack],
    ) -> Result<Progress, Error> {
        context.may_delete().await?;
        let admitted = &batch[..self.admit(migration, batch).await?];
        let outcomes = match admitted.is_empty() {
            true => Ok(Vec::new()),
            false => self.send(context, migration, admitted).await,
        };
        let is_done =
            |place: usize| matches!(outcomes.as_ref().map(|all| &all[place]), Ok(Ok(true)));
        let spared = admitted.iter().enumerate().filter(|(place, _)| !is_done(*place));
        let spared = Vec::from_iter(spared.map(|(_, row)| lost_bytes(row)));
        self.deletion_guard.give_back(&spared);
        outcomes?.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        Ok(match (admitted.len() < batch.len(), spared.len() < admitted.len()) {
            (true, _) => Progress::Held(format!(
                "more would be deleted from the source bucket within an hour than \
                 gc.brake_percent and gc.brake_floor allow; if this is intended, run `vaultaire \
                 adopt allow-deletions {}`",
                migration.row().name
            )),
            (false, true) => Progress::Made,
            (false, false) => Progress::Idle,
        })
    }

    async fn admit(
        &mut self,
        migration: &MigrationState<'_>,
        batch: &[PendingWriteBack],
    ) -> Result<usize, Error> {
        if migration
            .migration
            .released_until
            .is_some_and(|until| migration.proposer.clock().now() < until)
        {
            return Ok(batch.len());
        }
        let live_bytes = migration.totals().await?.original_bytes;
        Ok(self.deletion_guard.admit(live_bytes, &Vec::from_iter(batch.iter().map(lost_bytes))))
    }

    async fn send(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
        batch: &[PendingWriteBack],
    ) -> Result<Vec<Result<bool, Error>>, Error> {
        self.throttle.take(batch.len() as u64).await;
        migration.check_ownership_marker().await?;

        let deletions = batch.iter().map(|row| delete_verified(context, migration, &row.key));
        let outcomes = join_all(deletions).await;

        let mut deleted = Vec::with_capacity(batch.len());
        for (row, outcome) in batch.iter().zip(outcomes) {
            match &outcome {
                Ok(Deletion::Kept(reason)) => self.kept.insert(row, reason.clone()),
                Ok(Deletion::Done | Deletion::Skipped) | Err(_) => self.kept.remove(row),
            }
            deleted.push(outcome.map(|deletion| matches!(deletion, Deletion::Done)));
        }
        Ok(deleted)
    }
}

async fn delete_verified(
    context: &WorkerContext,
    migration: &MigrationState<'_>,
    key: &ObjectKey,
) -> Result<Deletion, Error> {
    let began = Instant::now();
    let evidence = match migration.bucket.check_copy(key).await {
        Ok(CopyCheck::Passed(evidence)) => evidence,
        Ok(CopyCheck::Changed) => return Ok(Deletion::Skipped),
        Ok(CopyCheck::Archived) => return Ok(Deletion::Kept(ARCHIVED.to_owned())),
        Ok(CopyCheck::Damaged(damaged)) => {
            return Ok(match copies::revert(migration, damaged).await {
                Ok(()) => Deletion::Skipped,
                Err(error) => Deletion::Kept(error.to_string()),
            });
        }
        Err(error) => return Ok(Deletion::Kept(error.message().to_owned())),
    };

    // Reading a large object takes long, and an operator may have stopped deletions meanwhile.
    if began.elapsed() >= STEP_MAX {
        let extras =
            queries::bucket_extras(context.proposer.catalog(), FRESH, migration.row().id).await?;
        if extras.migration.terms != migration.migration.terms {
            return Ok(Deletion::Skipped);
        }
        migration.check_ownership_marker().await?;
    }
    context.may_delete().await?;

    let is_deleted =
        migration.bucket.delete_remains(evidence, migration.migration.terms).await.map_err(
            |error| {
                Error::Unmet(format!("{:?} cannot be deleted: {}", key.as_str(), error.message()))
            },
        )?;
    Ok(if is_deleted { Deletion::Done } else { Deletion::Skipped })
}

/// The bytes that the mass-deletion guard counts. Moved objects count as zero, since their copies are verified first.
fn lost_bytes(row: &PendingWriteBack) -> u64 {
    row.stale_object
        .as_ref()
        .filter(|_| !row.is_moved)
        .map_or(0, |stale_object| stale_object.size_bytes)
}
