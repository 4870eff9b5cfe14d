//! Executes one queued move (a transition row): copies an object version's blobs to another tier, and commits the new
//! copies.

use std::collections::BTreeSet;

use futures::{FutureExt, StreamExt, stream};
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::archives::RequestRestore;
use vaultaire_proto::command::placement::{PlacementChange, SetPlacement, TierMove};
use vaultaire_proto::command::{MovedBlob, Target};
use vaultaire_proto::id::form::MEMBER_BYTES_MAX;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Blob, Body, Location, PARTS_PER_ROW, Version, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::archive::ArchiveRules;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{BlobOwner, Bucket, CopyPolicy, Transition};
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, Response};
use vaultaire_router::migration::Migrator;
use vaultaire_router::migration::fetch::Fetch;
use vaultaire_router::pack_tiers::PackTiers;
use vaultaire_router::place::plan::{BackendStates, Change, Desired, Obstacle, Step};
use vaultaire_router::place::tier::TierError;
use vaultaire_storage::backend::BlobAttributes;

use crate::backends::blob_copy::{self, CopySource};
use crate::data::limits::MoveLimits;
use crate::data::suspension::{self, AttemptError};
use crate::data::{DataContext, source_buckets};
use crate::packs::gathering::Destination;
use crate::packs::member::NewMember;
use crate::placement::{self, Execution, PrepareError, PreparedChange, RemovalProof};

/// Blobs of one object that are copied concurrently.
const BLOBS_IN_FLIGHT: usize = 4;

/// Bytes that are copied before a commit. A crash loses at most this much work.
const BATCH_BYTES_MAX: u64 = 4 << 30;

/// The move that a transition row asks for.
pub struct ObjectMove<'step> {
    pub context: &'step DataContext,
    pub limits: &'step MoveLimits,
    pub migrator: Option<&'step Migrator>,
    pub shard: GroupId,
    pub transition: u64,
    pub row: Transition,
    /// The class of the tier if that is an archive.
    pub archive: Option<&'step str>,
    /// Backends of tiers that are archives.
    pub archives: &'step BTreeSet<BackendId>,
    /// Backends that are being emptied. A copy made from them is read back before it is committed.
    pub emptied: &'step BTreeSet<BackendId>,
    pub pack_tiers: &'step PackTiers,
}

#[derive(Debug)]
pub enum MoveOutcome {
    /// The object has arrived, or was overwritten, deleted or sent elsewhere.
    Finished,
    /// The move must wait, for the given reason. Nothing was copied.
    Retry(String),
    /// As `Retry`, but only an operator can end the wait.
    Blocked { tier: String, why: String },
    /// The failure counts towards suspending the move.
    Failed(AttemptError),
    /// The object is small, and moves with others in a pack.
    Joins(Box<NewMember>, Destination),
}

/// A blob that has to move, and its position among the parts.
struct BlobMove {
    place: u32,
    blob: Blob,
    change: Change,
}

impl ObjectMove<'_> {
    pub async fn run(self) -> MoveOutcome {
        if let Err(suspended) = suspension::ensure_not_suspended(&self.row) {
            return MoveOutcome::Retry(suspended.to_string());
        }
        self.attempt().await.unwrap_or_else(|error| MoveOutcome::Failed(error.into()))
    }

    async fn attempt(&self) -> Result<MoveOutcome, Error> {
        let Some(version) = self.current_version().await? else { return Ok(MoveOutcome::Finished) };
        let (catalog, stale) = (self.context.proposer.catalog(), Consistency::Stale);
        let bucket = queries::bucket_by_id(catalog, stale, self.row.bucket).await?;
        let rules = match self.archive.is_some() || version.archived.is_some() {
            true => queries::bucket_extras(catalog, stale, self.row.bucket).await?.archive,
            false => None,
        };
        if self.archive.is_some() && rules.is_none() {
            return Ok(self.blocked(not_allowed(bucket.as_ref())));
        }
        if version.is_original() {
            return Box::pin(self.fetch(bucket, &version)).await;
        }
        let is_packed = self.is_packed(&version, bucket.as_ref());
        let archived = version.archived.clone();
        let copies = bucket.as_ref().and_then(|row| row.copies).unwrap_or_default();
        let owner = BlobOwner::Version {
            bucket: self.row.bucket,
            key: self.row.key.clone(),
            version: self.row.version,
        };
        let attributes = BlobAttributes {
            size_bytes: Some(version.size_bytes),
            ..blob_copy::attributes(&owner, bucket.as_ref())
        };
        let mut moves = Vec::new();
        for (place, blob) in (0..).zip(blobs_of(version)) {
            match self.plan_blob(place, blob, copies) {
                Ok(blob_move) => moves.extend(blob_move),
                // Backends that are down or full have problems of their own.
                Err(Obstacle::Tier(error @ TierError::Away { .. })) => {
                    return Ok(MoveOutcome::Retry(error.to_string()));
                }
                Err(obstacle) => return Ok(self.blocked(obstacle.to_string())),
            }
        }

        // Decided before anything is restored or written, since both are paid for.
        if self.archive.is_some() && moves.iter().any(|one| self.reads_back(&one.blob)) {
            return Err(Error::Unmet(
                "its tier is being evacuated, and a copy in an archive cannot be read back: finish `vaultaire tier evacuate` first".to_owned(),
            ));
        }

        // Parts that have already moved to an archive mark the version as archived, but need no restore. Only blobs
        // that still have to leave an archive do.
        let is_archived = |one: &BlobMove| {
            one.blob.copies.iter().any(|copy| self.archives.contains(&copy.backend))
        };
        let leaves_archive = moves.iter().any(is_archived);
        let mut batches = batches(moves).into_iter().peekable();
        if batches.peek().is_none() {
            return self.commit(Vec::new(), true).await.map(|()| MoveOutcome::Finished);
        }
        let now = self.context.proposer.clock().now();
        if leaves_archive && archived.is_some_and(|archived| !archived.is_readable(now)) {
            return self.restore(bucket.as_ref(), rules.unwrap_or_default()).await;
        }
        if is_packed
            && let Some(joins) =
                batches.peek().and_then(|batch| self.join(batch.first()?, &attributes))
        {
            return Ok(joins);
        }
        while let Some(batch) = batches.next() {
            // No batch may begin once an operator has paused moves.
            let status = queries::cluster_status(catalog, stale).await?;
            if status.transitions_paused_at.is_some() {
                return Ok(MoveOutcome::Retry("moves are paused".to_owned()));
            }
            let finished = batches.peek().is_none();
            let outcome = match planted::is(PlantedFault::MovedEarly) {
                true => self.move_early(batch, &attributes).await?,
                false => self.move_batch(batch, &attributes, finished).await,
            };
            // The move is recorded in the access log, for cost accounting.
            if finished
                && matches!(outcome, MoveOutcome::Finished)
                && let Some(notes) = &self.context.notes
            {
                let now = self.context.proposer.clock().now();
                notes.moved(now, &attributes.bucket, self.row.key.as_str(), &self.row.tier);
            }
            if finished || !matches!(outcome, MoveOutcome::Finished) {
                return Ok(outcome);
            }
        }
        Ok(MoveOutcome::Finished)
    }

    fn blocked(&self, why: String) -> MoveOutcome {
        MoveOutcome::Blocked { tier: self.row.tier.clone(), why }
    }

    fn reads_back(&self, blob: &Blob) -> bool {
        blob.copies.iter().any(|copy| self.emptied.contains(&copy.backend))
    }

    /// Whether a provider charges for copying this blob.
    fn is_billed(&self, BlobMove { blob, change, .. }: &BlobMove) -> bool {
        let mut backends = blob.copies.iter().map(|copy| &copy.backend).chain(&change.add);
        backends.any(|id| self.archives.contains(id) || suspension::is_store(self.context, *id))
    }

    fn is_packed(&self, version: &Version, bucket: Option<&Bucket>) -> bool {
        let packing = bucket.map(|row| row.rules.packing).unwrap_or_default();
        matches!(version.body, Body::Whole(_))
            && version.billed_bytes() <= MEMBER_BYTES_MAX
            && self.pack_tiers.of(packing).any(|tier| tier.name == self.row.tier)
    }

    /// Prepares the blob for a move in a pack. `None`: some of its copies are already in the tier, and stay.
    fn join(
        &self,
        BlobMove { blob, change, .. }: &BlobMove,
        attributes: &BlobAttributes,
    ) -> Option<MoveOutcome> {
        let destination = Destination {
            bucket: self.row.bucket,
            tier: self.row.tier.clone(),
            backends: change.add.clone(),
            archive: self.archive.map(str::to_owned),
            reads_back: self.reads_back(blob),
        };
        let member = NewMember {
            blob: blob.clone(),
            attributes: attributes.clone(),
            from: blob.copies.clone(),
            transition: Some(self.transition),
        };
        (change.remove == blob.copies).then(|| MoveOutcome::Joins(Box::new(member), destination))
    }

    /// Moves an object of a migrating bucket that is still at its source bucket.
    async fn fetch(
        &self,
        bucket: Option<Bucket>,
        original: &Version,
    ) -> Result<MoveOutcome, Error> {
        let (Some(migrator), Some(bucket)) = (self.migrator, bucket) else {
            return Err(unreadable_error());
        };
        let (catalog, stale) = (self.context.proposer.catalog(), Consistency::Stale);
        let out_of_band_writes =
            queries::source_totals(catalog, stale, bucket.id).await?.out_of_band_writes;
        if out_of_band_writes > 0 && bucket.rules.adoption == Some(AdoptionMode::Owned) {
            return Ok(MoveOutcome::Retry(source_buckets::with_out_of_band_writes(
                &bucket,
                out_of_band_writes,
            )));
        }
        let pace = &|size_bytes| {
            async move {
                self.limits.take_for_migration(size_bytes).await;
                queries::cluster_status(catalog, stale)
                    .await
                    .is_ok_and(|status| status.transitions_paused_at.is_none())
            }
            .boxed()
        };
        let (bucket, Transition { key, tier, .. }) =
            (&migrator.open(bucket).await.map_err(source_buckets::failed)?, &self.row);
        let fetch = Fetch {
            bucket,
            key,
            original,
            transition: self.transition,
            failed_attempts: self.row.failures.attempts,
            tier,
            archive: self.archive,
            pace,
        };
        if fetch.run().await.map_err(source_buckets::failed)? {
            self.context.metrics.copies_sent(1, original.size_bytes);
            if let Some(notes) = &self.context.notes {
                notes.moved(
                    self.context.proposer.clock().now(),
                    bucket.row.name.as_str(),
                    key.as_str(),
                    tier,
                );
            }
        }
        Ok(MoveOutcome::Finished)
    }

    /// Requests a restore of the version from the archive that it must leave.
    async fn restore(
        &self,
        bucket: Option<&Bucket>,
        rules: ArchiveRules,
    ) -> Result<MoveOutcome, Error> {
        let bucket_generation = bucket.map_or(0, |row| row.generation);
        let (bucket, key) = (self.row.bucket, self.row.key.clone());
        let request = RequestRestore {
            target: Target { bucket, bucket_generation, key },
            version: self.row.version,
            days: rules.days,
            speed: rules.speed,
            renews: false,
            replaces: None,
        };
        let operation = Operation::RequestRestore(request);
        match self.context.proposer.commit(self.shard, operation).await? {
            Response::RestoreRequested { .. } => {
                Ok(MoveOutcome::Retry("it is restored from its archive first".to_owned()))
            }
            Response::Rejected(rejection) => Ok(MoveOutcome::Retry(rejection.to_string())),
            other => Err(unexpected(&format!("the move of {}", self.row.key), "restore", other)),
        }
    }

    async fn move_batch(
        &self,
        batch: Vec<BlobMove>,
        attributes: &BlobAttributes,
        finished: bool,
    ) -> MoveOutcome {
        let is_billed = batch.iter().any(|blob_move| self.is_billed(blob_move));
        let copies = batch.into_iter().map(|blob_move| self.copy_blob(blob_move, attributes));
        let copies: Vec<_> = copies.collect();
        let mut copies = stream::iter(copies).buffer_unordered(BLOBS_IN_FLIGHT);
        let mut copied = Vec::new();
        let mut failures = Vec::new();
        while let Some(outcome) = copies.next().await {
            match outcome {
                Ok(blob) => copied.push(blob),
                Err(failure) => failures.push(failure),
            }
        }
        steps::reach(CrashPoint::CopyMade);

        // Commit the successful copies, so that they need not be made again.
        if !copied.is_empty()
            && let Err(error) = self.commit(copied, finished && failures.is_empty()).await
        {
            failures.push(AttemptError { error, is_paid: is_billed });
        }

        let costliest = failures.into_iter().max_by_key(|failure| failure.is_paid);
        costliest.map_or(MoveOutcome::Finished, MoveOutcome::Failed)
    }

    /// Returns the version with all its parts, if this transition still applies to it.
    async fn current_version(&self) -> Result<Option<Version>, Error> {
        let selector = match self.row.null {
            true => VersionSelector::Null,
            false => VersionSelector::Id(self.row.version),
        };
        let (catalog, key) = (self.context.proposer.catalog(), self.row.key.clone());
        let stale = Consistency::Stale;
        let found = queries::version(catalog, stale, self.row.bucket, key, Some(selector)).await?;
        let Some(VersionEntry::Object(version)) = found else { return Ok(None) };
        let sent = version.tiered.as_ref().map(|tiered| tiered.transition);
        Ok((version.id == self.row.version && sent == Some(self.transition)).then_some(version))
    }

    /// Chooses the target backends of a blob. Returns `None` if its copies are there already.
    fn plan_blob(
        &self,
        place: u32,
        blob: Blob,
        copies: CopyPolicy,
    ) -> Result<Option<BlobMove>, Obstacle> {
        let DataContext { registry, targets, .. } = self.context;
        let desired = Desired { copies, tier: Some(&self.row.tier), ..Desired::default() };

        match targets.plan(registry, &blob, &BackendStates::default(), desired) {
            Step::Keep => Ok(None),
            Step::Change(change) | Step::Rebalance(change) => {
                Ok(Some(BlobMove { place, blob, change }))
            }
            Step::Wait(obstacle) => Err(obstacle),
        }
    }

    fn copy_source<'blob>(
        &'blob self,
        blob: &'blob Blob,
        attributes: &'blob BlobAttributes,
    ) -> CopySource<'blob> {
        let (context, throttle) = (self.context, &self.limits.bytes);
        CopySource { context, throttle, shard: self.shard, blob, attributes }
    }

    async fn copy_blob(
        &self,
        blob_move: BlobMove,
        attributes: &BlobAttributes,
    ) -> Result<PreparedChange, AttemptError> {
        let BlobMove { place, blob, change } = &blob_move;
        let execution = Execution {
            blob,
            source: self.copy_source(blob, attributes),
            change,
            proof: RemovalProof::One,
            reads_back: self.reads_back(blob),
            is_billed: self.is_billed(&blob_move),
        };

        let mut prepared = execution.prepare().await.map_err(|error| match error {
            PrepareError::NoSource { is_paid } => {
                AttemptError { error: unreadable_error(), is_paid }
            }
            PrepareError::Damaged { copy, why } => {
                self.context.targets.damaged.report(copy);
                Error::Problem(format!("its copy in that tier is damaged: {why}")).into()
            }
            PrepareError::Other(error) => error,
        })?;
        prepared.moved.place = *place;
        Ok(prepared)
    }

    async fn commit(&self, prepared: Vec<PreparedChange>, finished: bool) -> Result<(), Error> {
        self.limits.commands.take(1).await;

        let mut blobs = Vec::new();
        let mut leases = Vec::new();
        let mut copied_bytes = 0;
        for one in prepared {
            copied_bytes += one.moved.blob.size_bytes * one.leases.len() as u64;
            blobs.push(one.moved);
            leases.extend(one.leases);
        }

        let copies = leases.len();
        let archive = self.archive.map(str::to_owned);
        let tier_move = TierMove { transition: self.transition, finished, archive };
        let set = SetPlacement::written(PlacementChange::in_move(blobs, tier_move));
        if !placement::commit(self.context, self.shard, set, leases).await? {
            return Err(Error::Problem("it was changed meanwhile".to_owned()));
        }

        steps::reach(CrashPoint::CopyAdded);
        self.context.metrics.copies_sent(copies, copied_bytes);
        Ok(())
    }

    /// A deliberate bug that tests can enable: commits the new copies before writing their bytes.
    async fn move_early(
        &self,
        batch: Vec<BlobMove>,
        attributes: &BlobAttributes,
    ) -> Result<MoveOutcome, Error> {
        for BlobMove { place, blob, change } in batch {
            let (mut copies, mut leases) = (Vec::new(), Vec::new());
            for backend in &change.add {
                let lease = blob_copy::reserve_key(&self.context.epochs, self.shard).await?;
                copies.push(Location { backend: *backend, key: lease.key });
                leases.push(lease);
            }
            let moved = MovedBlob { place, ..MovedBlob::new(&blob, &copies, &change.remove) };
            let copied = vec![PreparedChange { moved, leases: Vec::new() }];
            self.commit(copied, false).await?;
            let source = self.copy_source(&blob, attributes);
            for (backend, lease) in change.add.into_iter().zip(leases) {
                source.copy_to_key(backend, lease).await?;
            }
        }
        Ok(MoveOutcome::Finished)
    }
}

fn not_allowed(bucket: Option<&Bucket>) -> String {
    let name = bucket.map_or_else(String::new, |row| row.name.to_string());
    format!(
        "objects of bucket {name} may not go to archives: allow it with `vaultaire tier archive rules {name} --allow`"
    )
}

fn unreadable_error() -> Error {
    Error::Problem("no copy of it can be read at the moment".to_owned())
}

pub fn blobs_of(version: Version) -> Vec<Blob> {
    match version.body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.into_iter().map(|part| part.blob).collect(),
        Body::Manifest { .. } | Body::Original { .. } => Vec::new(),
    }
}

/// Groups blobs for one commit each: parts that share a row, and at most `BATCH_BYTES_MAX`.
fn batches(moves: Vec<BlobMove>) -> Vec<Vec<BlobMove>> {
    let row = |place: u32| usize::try_from(place).unwrap_or(usize::MAX) / PARTS_PER_ROW;
    let mut batches: Vec<Vec<BlobMove>> = Vec::new();
    let mut bytes = 0_u64;
    for blob_move in moves {
        bytes = bytes.saturating_add(blob_move.blob.size_bytes);
        let shares_row = |batch: &&mut Vec<BlobMove>| {
            batch.first().is_some_and(|first| row(first.place) == row(blob_move.place))
        };
        match batches.last_mut().filter(shares_row).filter(|_| bytes <= BATCH_BYTES_MAX) {
            Some(batch) => batch.push(blob_move),
            None => {
                bytes = blob_move.blob.size_bytes;
                batches.push(vec![blob_move]);
            }
        }
    }
    batches
}
