//! Migrates adopted buckets from their source bucket at another provider into the cluster. The control group's leader
//! runs a controller for each. All pending work is in the catalog and every command is a compare-and-set, so a
//! controller can crash, and two can overlap.
//!
//! In reading order: `orders` (operator commands), `remaining` (lists the remaining work), `controller` (the step for
//! each mode), `audit` (indexes the source bucket, and compares the rows with its `listings`), `cutover` (makes the
//! catalog authoritative), `uploads` (delays that for multipart uploads), `copies` (verifies moved objects), `source_deletion`
//! (deletes source objects), `write_back` (the rollback). `tiers::mover` copies the data. For a versioned bucket,
//! `versions` has the audit and `rollback` the rollback. `sites` checks the effect of site replication.

pub mod orders;
pub mod remaining;
pub mod sites;
mod controller;
mod listings;
mod audit;
mod cutover;
mod uploads;
mod copies;
mod source_deletion;
mod write_back;
mod versions;
mod rollback;
mod progress;
mod audit_steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::MigrationChange;
use vaultaire_proto::row::history::SourceVersioning;
use vaultaire_proto::row::migration::{Migration, SourceTotals};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketId, Consistency, GroupId, Operation, Rejection};
use vaultaire_router::migration::{MigratingBucket, Migrator, keeps_source_unchanged};
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::source_bucket::ownership_marker::{self, OwnershipMarker};
use vaultaire_storage::source_bucket::protection;
use vaultaire_storage::source_bucket::refusal::SourceError;

use crate::controller::MigrationController;

pub const PAUSE: Duration = Duration::from_secs(1);

const FRESH: Consistency = Consistency::Linearizable;

/// Concurrent requests to the source bucket. Far below S3's limit for a prefix, which clients share.
const KEYS_AT_ONCE: usize = 32;

/// After this long, a controller reads the bucket's mode again.
const STEP_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct MigrationControllers {
    migrator: Migrator,
    limits: Arc<MoveLimits>,
    running: BTreeMap<BucketId, AbortOnDropHandle<()>>,
}

/// A snapshot of an adopted bucket, taken when all shards have applied its mode.
#[derive(Debug)]
pub struct MigrationState<'a> {
    proposer: &'a Proposer,
    migrator: Migrator,
    bucket: MigratingBucket,
    pub mode: AdoptionMode,
    pub migration: Migration,
    keeps_source_unchanged: bool,
}

impl MigrationControllers {
    pub fn new(migrator: Migrator, limits: Arc<MoveLimits>) -> Self {
        Self { migrator, limits, running: BTreeMap::new() }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        let (buckets, held) = match (context.leads)(GroupId::CONTROL) {
            false => (BTreeSet::new(), 0),
            true => match with_rows(&context.proposer).await {
                Ok(found) => found,
                Err(error) => {
                    return tracing::debug!(%error, "migrations could not be processed; will retry");
                }
            },
        };
        context.metrics.owned_buckets_held(held);
        self.running.retain(|id, task| buckets.contains(id) && !task.is_finished());
        for id in buckets {
            self.running.entry(id).or_insert_with(|| {
                let controller = MigrationController::new(context, Arc::clone(&self.limits));
                AbortOnDropHandle::new(tokio::spawn(controller.run(
                    context.clone(),
                    self.migrator.clone(),
                    id,
                )))
            });
        }
    }
}

/// The adopted buckets that have catalog rows, and how many of them have an obstacle. Reads one page per second.
async fn with_rows(proposer: &Proposer) -> Result<(BTreeSet<BucketId>, u64), Error> {
    let (catalog, stale) = (proposer.catalog(), Consistency::Stale);
    let (mut found, mut held, mut after) = (BTreeSet::new(), 0, None);
    loop {
        let page = queries::buckets(catalog, stale, after, String::new(), queries::PAGE).await?;
        for row in page.iter().filter(|row| row.rules.adoption.is_some_and(AdoptionMode::has_rows))
        {
            found.insert(row.id);
            held += u64::from(
                !queries::bucket_extras(catalog, stale, row.id)
                    .await?
                    .migration
                    .obstacle
                    .is_empty(),
            );
        }
        let Some(last) = page.get(queries::PAGE - 1) else { return Ok((found, held)) };
        after = Some(last.name.clone());
        tokio::time::sleep(PAUSE).await;
    }
}

impl<'a> MigrationState<'a> {
    pub async fn read(
        proposer: &'a Proposer,
        migrator: &Migrator,
        id: BucketId,
    ) -> Result<Self, Error> {
        let catalog = proposer.catalog();
        let refused = |rejection| Error::Rejected { subject: "the bucket".to_owned(), rejection };
        let row = queries::bucket_by_id(catalog, FRESH, id)
            .await?
            .ok_or_else(|| refused(Rejection::NoSuchBucket))?;
        let row = Some(settle_bucket(catalog, row).await?).filter(|row| row.settled);
        let row = row.ok_or_else(|| refused(Rejection::OperationAborted))?;
        let mode = row.rules.adoption.ok_or_else(|| refused(Rejection::NotAdopted))?;

        let extras = queries::bucket_extras(catalog, FRESH, id).await?;
        let keeps_source_unchanged = keeps_source_unchanged(&row, &extras);
        let migration = extras.migration;

        let bucket = migrator.open(row).await.map_err(failed)?;
        Ok(Self {
            proposer,
            migrator: migrator.clone(),
            bucket,
            mode,
            migration,
            keeps_source_unchanged,
        })
    }

    pub fn row(&self) -> &Bucket {
        &self.bucket.row
    }

    pub fn is_versioned(&self) -> bool {
        self.bucket.is_versioned()
    }

    /// The cluster may have become a site since the migration began.
    async fn versioning_conflict(&self) -> Result<Option<String>, Error> {
        if self.row().versioning == Versioning::Enabled {
            return Ok(None);
        }
        sites::versioning_conflict(self.proposer.catalog(), &self.row().name).await
    }

    pub async fn totals(&self) -> Result<SourceTotals, Error> {
        Ok(queries::source_totals(self.proposer.catalog(), FRESH, self.row().id).await?)
    }

    async fn change(&self, change: MigrationChange) -> Result<(), Error> {
        let Bucket { id: bucket, name, .. } = self.row();
        let (subject, operation) =
            (format!("bucket {name}"), Operation::ChangeMigration { bucket: *bucket, change });
        let response = self.proposer.commit_accepted(&subject, GroupId::CONTROL, operation).await?;
        settle_bucket(self.proposer.catalog(), buckets::expect_bucket(response)?).await?;
        Ok(())
    }

    /// Changes the bucket's mode. Fails if the bucket has changed since it was read.
    async fn enter(&self, mode: Option<AdoptionMode>) -> Result<(), Error> {
        self.change(MigrationChange::Mode { generation: self.row().generation, mode }).await?;
        tracing::info!(bucket = %self.row().name, ?mode, "an adopted bucket has changed its mode");
        Ok(())
    }

    fn ownership_marker(&self) -> OwnershipMarker {
        OwnershipMarker::new(self.proposer.catalog().cluster(), self.row().id)
    }

    /// Fails unless the source bucket's ownership marker names exactly this cluster: after a restore, the rows may be
    /// older than the source bucket. A versioned source bucket is never changed, and needs no marker.
    async fn check_ownership_marker(&self) -> Result<(), Error> {
        if self.is_versioned() {
            return Ok(());
        }

        match OwnershipMarker::read(self.bucket.client()).await.map_err(unanswered)?
            == Some(self.ownership_marker())
        {
            true => Ok(()),
            false => Err(Error::Unmet(without_ownership_marker(self.row()))),
        }
    }

    /// Fails if the source bucket's versioning or Object Lock settings have changed since indexing began.
    async fn check_versioning(&self) -> Result<(), Error> {
        let Bucket { name, versioning, rules, .. } = self.row();
        let expected = SourceVersioning { versioning: *versioning, lock: rules.lock };
        let found = protection::versioning(self.bucket.client()).await.map_err(unanswered)?;
        if found == self.is_versioned().then_some(expected) {
            return Ok(());
        }

        Err(Error::Unmet(format!(
            "the versioning or Object Lock settings of the source bucket have changed during \
             indexing; run `vaultaire adopt {name} --mode shared`, and then `--mode own` again"
        )))
    }
}

pub fn without_ownership_marker(Bucket { name, .. }: &Bucket) -> String {
    format!(
        "{} in the source bucket does not name this cluster, as happens after a restore, so the \
         source bucket is not modified; if no other cluster uses it, run `vaultaire adopt {name} \
         --mode own` again. If the migration was rolled back after the restored time, the source is \
         newer than the cluster, and objects that were deleted since then return",
        ownership_marker::KEY
    )
}

fn unanswered(error: SourceError) -> Error {
    Error::Unmet(format!("the source {error}"))
}
