//! Replicates to a third-party S3 service, where the last write to arrive becomes current. A backlog row therefore need
//! not send its own version: it is complete once the destination has that version or a later one. The row of a removal
//! reverts the key to the version that remains.
//!
//! These rules keep an older version from overwriting a newer one, and a retry from writing a duplicate:
//!
//! 1. One row per key is processed at a time. It makes a HEAD request, and then sends the newest eligible version.
//!    The locked versions that this one would skip are sent before it, oldest first.
//! 2. A write is conditional on what HEAD has shown, where the store can do that.
//! 3. Its last bytes are sent only after a quorum has confirmed that this node leads the shard.
//! 4. A write that got no answer, or that a former leader may have sent, is given time to take effect.

mod attributes;
mod content_md5;
mod locked;
mod step;

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::{Body, VersionEntry};
use vaultaire_proto::row::link::{Link, Unsent};
use vaultaire_proto::row::tombstone::Removal;
use vaultaire_proto::{BucketId, CatalogError, Consistency, GroupId, LinkId, ObjectKey, VersionId};
use vaultaire_runtime::workers::{Leads, WorkerContext};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::provider::Support;
use vaultaire_storage::region::foreign::description::RemoteObject;
use vaultaire_storage::region::foreign::objects::{Condition, RemoteKey};
use vaultaire_storage::region::foreign::{ForeignStore, UNFIT};
use vaultaire_storage::region::{Payload, RegionError};

use self::step::{Change, Goal, Step};
use super::{PARTS_AT_ONCE, Transfer};
use crate::regions::board::{BacklogItem, Job, TransferOutcome};

/// How long a write may take to take effect after its last byte was sent.
const LANDING: Duration = Duration::from_secs(5);
/// A row waits this long for another row of its key, and then yields to other keys.
const TURN_MAX: Duration = Duration::from_secs(2);
/// How long the row of a replica waits, so that the region that wrote the version can send it first.
const HEAD_START: Duration = Duration::from_secs(2);
/// Enough for a write that fails because the key has changed, then because conditions are unsupported, and is finally
/// sent unconditionally.
const ATTEMPTS_MAX: usize = 3;

/// A key's lock, with the newest version that the destination is known to have.
type Turn = tokio::sync::Mutex<Option<VersionId>>;

/// The state that the transfers of one link (a bucket and one destination) share.
#[derive(Debug)]
pub struct WriteOrder {
    pub link: LinkId,
    leader: Leader,
    /// Until this time, a write of a former sender may still take effect.
    quiet_at: Instant,
    /// The locks of the keys that are being sent.
    turns: Mutex<BTreeMap<ObjectKey, Weak<Turn>>>,
}

#[derive(Clone)]
struct Leader {
    proposer: Proposer,
    leads: Leads,
    shard: GroupId,
    bucket: BucketId,
}

/// Why a key was not brought up to date.
enum TransferError {
    Here(TransferOutcome),
    There(RegionError),
}

/// The transfer of one backlog row.
struct RowTransfer<'a> {
    transfer: &'a Transfer,
    parcel: &'a BacklogItem,
    store: &'a ForeignStore,
    far: RemoteKey<'a>,
}

impl WriteOrder {
    pub fn new(context: &WorkerContext, shard: GroupId, link: &Link) -> Self {
        let (proposer, leads) = (context.proposer.clone(), Arc::clone(&context.leads));
        // A row stays until its write is known to have taken effect.
        let has_rows = link.new.count + link.existing.count + link.failed.count > 0;
        Self {
            link: link.id,
            leader: Leader { proposer, leads, shard, bucket: link.bucket },
            quiet_at: Instant::now() + if has_rows { LANDING } else { Duration::ZERO },
            turns: Mutex::default(),
        }
    }

    fn turn(&self, key: &ObjectKey) -> Arc<Turn> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(key.clone(), Arc::downgrade(&turn));
        turn
    }
}

impl Leader {
    /// Confirms with a linearizable read that this node still leads the shard.
    async fn confirm(&self) -> Result<(), String> {
        let read = queries::shard_bucket(
            self.proposer.catalog(),
            Consistency::Linearizable,
            self.shard,
            self.bucket,
        );
        read.await.map_err(|error| error.to_string())?;
        (self.leads)(self.shard)
            .then_some(())
            .ok_or_else(|| "another node has taken over sending".to_owned())
    }

    /// Holds back the last chunk until the leadership is confirmed, since the earlier chunks may have taken hours.
    fn guard(&self, Payload { size_bytes, stream }: Payload) -> Payload {
        let (leader, mut left_bytes) = (self.clone(), size_bytes);
        let guarded = stream.and_then(move |chunk| {
            left_bytes = left_bytes.saturating_sub(chunk.len() as u64);
            let leader = (left_bytes == 0).then(|| leader.clone());
            async move {
                if let Some(leader) = leader {
                    leader
                        .confirm()
                        .await
                        .map_err(|why| StorageError::Body { source: why.into() })?;
                }
                Ok(chunk)
            }
        });
        Payload { size_bytes, stream: Box::pin(guarded) }
    }
}

impl Debug for Leader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Leader({})", self.shard)
    }
}

impl From<TransferOutcome> for TransferError {
    fn from(outcome: TransferOutcome) -> Self {
        Self::Here(outcome)
    }
}

impl From<CatalogError> for TransferError {
    fn from(error: CatalogError) -> Self {
        Self::Here(error.into())
    }
}

impl From<RegionError> for TransferError {
    fn from(error: RegionError) -> Self {
        Self::There(error)
    }
}

impl Transfer {
    pub(super) async fn run_foreign(
        &self,
        store: &ForeignStore,
        job: Job,
    ) -> Vec<(BacklogItem, TransferOutcome)> {
        let parcel = match job {
            // A store can only be asked about one key at a time.
            Job::Offer(parcels) => {
                return parcels
                    .into_iter()
                    .map(|parcel| (parcel, TransferOutcome::Wanted))
                    .collect();
            }
            Job::Send(parcel) => parcel,
        };
        let outcome = match self.take_turn(store, &parcel).await {
            Ok(()) => TransferOutcome::Arrived,
            Err(TransferError::Here(outcome)) => outcome,
            Err(TransferError::There(error)) => self.foreign_outcome(error),
        };
        vec![(parcel, outcome)]
    }

    async fn take_turn(
        &self,
        store: &ForeignStore,
        parcel: &BacklogItem,
    ) -> Result<(), TransferError> {
        sleep_until(self.order.quiet_at).await;
        self.let_writer_go_first(&parcel.row).await?;
        let (row, turn) = (&parcel.row, self.order.turn(&parcel.row.key));
        let busy = |_| {
            TransferOutcome::Failed(format!(
                "{:?} waits until another of its versions has arrived",
                row.key
            ))
        };
        let mut reached = timeout(TURN_MAX, turn.lock()).await.map_err(busy)?;
        if row.removal.is_some() {
            *reached = None;
        }
        // Lifecycle expirations are not replicated. After an undelete, the shard queues the uncovered version.
        if matches!(row.removal, Some(Removal::Expired | Removal::Cleared | Removal::Undeleted)) {
            return Ok(());
        }
        // A newer version was already sent, so a frequently written key needs one transfer for many rows.
        let is_superseded = *reached > Some(row.version);
        if is_superseded && self.tagged_or_locked(store, row).await?.is_none() {
            return Ok(());
        }

        store.check_versioning(&self.destination).await?;
        let far = store.key(&self.destination, &row.key).await?;
        let errand = RowTransfer { transfer: self, parcel, store, far };
        let is_change = !row.is_whole && row.removal.is_none();
        if is_superseded || is_change && !errand.can_send_skipped().await? {
            return errand.update_attributes().await;
        }

        let outcome = errand.bring_up_to_date().await?;
        *reached = outcome.max(*reached);

        // A newer version is current, but the replica of this one may lack its tags or locks, or be missing.
        if row.removal.is_none() && outcome > Some(row.version) {
            errand.update_noncurrent().await?;
        }
        Ok(())
    }

    /// The region that wrote a replica may be sending it to the same store. With a head start for that
    /// region, a HEAD usually suffices here.
    async fn let_writer_go_first(&self, row: &Unsent) -> Result<(), CatalogError> {
        let waited = Duration::from_millis(self.proposer.clock().now().since_ms(row.queued_at));
        let Some(left) = HEAD_START.checked_sub(waited) else { return Ok(()) };

        let entry = self.find(row, false).await?;
        if entry.is_some_and(|entry| entry.replication() == ReplicationStatus::Replica) {
            sleep(left).await;
        }
        Ok(())
    }

    /// Classifies an error. Services have many codes of their own, so one that is not known to be transient or to
    /// affect the whole bucket fails only this version, and delays no other.
    fn foreign_outcome(&self, error: RegionError) -> TransferOutcome {
        let RegionError::Refused { code, .. } = &error else { return self.outcome(error) };
        let kind = match code.as_str() {
            UNFIT
            | "AllAccessDisabled"
            | "InvalidAccessKeyId"
            | "InvalidStorageClass"
            | "NoSuchBucket"
            | "RequestTimeTooSkewed"
            | "SlowDown"
            | "XMinioStorageFull" => TransferOutcome::Blocked,
            "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded" => TransferOutcome::Full,
            "ConditionalRequestConflict"
            | "IncompleteBody"
            | "NoSuchKey"
            | "NoSuchUpload"
            | "OperationAborted"
            | "PreconditionFailed"
            | "RequestTimeout"
            | "TooManyRequests" => TransferOutcome::Failed,
            _ => TransferOutcome::Refused,
        };
        kind(format!("{} {error}", self.remote))
    }
}

impl RowTransfer<'_> {
    /// Returns the version that the destination has for the key afterwards. `None`: that is not known.
    async fn bring_up_to_date(&self) -> Result<Option<VersionId>, TransferError> {
        let mut current = self.far.head().await?;
        if self.parcel.row.removal.is_some() {
            return self.reach(Goal::Remaining, current).await;
        }

        // It is chosen only once, since a later choice could skip a locked version that was written meanwhile.
        let newest = self.search().successor(&self.parcel.row).await?;
        let refusal = self.send_locked_below(&newest, &mut current).await?;
        let reached = self.reach(Goal::Newest(&newest), current).await?;

        match refusal {
            Some(refusal) => Err(refusal.into()),
            None => Ok(reached),
        }
    }

    /// Makes at most one write. `current` is the result of a HEAD that was just made.
    async fn reach(
        &self,
        goal: Goal<'_>,
        mut current: Option<RemoteObject>,
    ) -> Result<Option<VersionId>, TransferError> {
        // After a write failed its condition: the result of the preceding HEAD, and the error code.
        let mut refused: Option<(Option<RemoteObject>, String)> = None;
        for attempt in 0..ATTEMPTS_MAX {
            if attempt > 0 {
                current = self.far.head().await?;
            }

            let step = match goal {
                Goal::Locked(row) => self.step_to_locked(row, current.as_ref()).await?,
                Goal::Newest(row) => self.step_forward(row.clone(), current.as_ref()).await?,
                Goal::Remaining => self.step_back(current.as_ref()).await?,
            };
            let (reached, change) = match step {
                Step::Done(reached) => return Ok(reached),
                Step::Write(reached, change) => (reached, change),
                Step::Repeat => continue,
            };

            let known = self.store.profile().capabilities();
            let takes_conditions = match change {
                Change::Put(_) => known.conditional_writes,
                Change::AddMarker => known.conditional_deletes,
            };
            // If the key has not changed, the service has rejected a condition that was true.
            let needless =
                refused.take().filter(|(before, _)| *before == current).map(|(_, code)| code);
            let is_conditional = needless.is_none() && takes_conditions != Support::No;
            let condition = match is_conditional {
                true => current.as_ref().map_or(Condition::Nothing, Condition::Object),
                false => Condition::Anything,
            };
            match self.write(&change, current.as_ref(), condition).await {
                Ok(()) => {
                    if needless.as_deref() == Some("NotImplemented") {
                        self.store.profile().record(|known| match change {
                            Change::Put(_) => known.conditional_writes = Support::No,
                            Change::AddMarker => known.conditional_deletes = Support::No,
                        });
                    }
                    return Ok(reached);
                }
                Err(TransferError::There(RegionError::Refused { code, .. }))
                    if is_conditional
                        && ["NoSuchKey", "NotImplemented", "PreconditionFailed"]
                            .contains(&code.as_str()) =>
                {
                    refused = Some((current.take(), code));
                }
                Err(setback) => return Err(self.after(setback).await),
            }
        }

        let remote = &self.transfer.remote;
        Err(TransferOutcome::Failed(format!(
            "{:?} keeps changing in {remote}",
            self.parcel.row.key
        ))
        .into())
    }

    /// Cleans up after a failure. A multipart upload is kept for resumption only if it was interrupted.
    async fn after(&self, setback: TransferError) -> TransferError {
        match &setback {
            TransferError::There(RegionError::Unreachable(_) | RegionError::Garbled(_)) => {
                sleep(LANDING).await
            }
            TransferError::There(RegionError::Refused { code, .. })
                if ["RequestTimeout", "SlowDown"].contains(&code.as_str()) => {}
            TransferError::There(_) | TransferError::Here(_) => self.far.forget_upload().await,
        }
        setback
    }

    async fn write(
        &self,
        change: &Change,
        current: Option<&RemoteObject>,
        condition: Condition<'_>,
    ) -> Result<(), TransferError> {
        let transfer = self.transfer;
        let Change::Put(put) = change else {
            self.confirm_lead().await?;
            return self.far.add_marker(condition).await.map_err(TransferError::There);
        };
        let (row, version) = &**put;
        match transfer.reader.check_readable(version) {
            Ok(()) => {}
            Err(_) if version.archived.is_some() && row.restores => {
                transfer.restore(row).await?;
                return Err(TransferOutcome::Refused(
                    "it is being restored from its archive".to_owned(),
                )
                .into());
            }
            Err(error) => return Err(TransferOutcome::Refused(error.message().to_owned()).into()),
        }
        let entry = VersionEntry::Object(version.clone());
        let mut replica = transfer.replica(self.parcel, entry).await?;
        replica.storage_class.clone_from(&row.storage_class);
        let headers = self.far.headers(version, &replica, transfer.proposer.clock().now()).await?;
        let Body::Parts(parts) = &version.body else {
            let md5 = content_md5::of(transfer, &row.key, version, 0).await?;
            if version.size_bytes == 0 {
                self.confirm_lead().await?;
            }
            let payload = transfer.order.leader.guard(transfer.payload(
                &replica,
                version,
                0,
                version.size_bytes,
            )?);
            return self
                .far
                .put(headers, md5, payload, condition)
                .await
                .map_err(TransferError::There);
        };
        // The parts stay as they are, so the ETag does too, except under SSE-KMS.
        let upload = self.far.upload(headers, version.id, current).await?;
        let missing: Vec<usize> =
            (0..parts.len()).filter(|place| !upload.has_part(*place)).collect();
        let (upload, replica) = (&*upload, &replica);
        let sending = stream::iter(missing).map(|place| async move {
            let md5 = content_md5::of(transfer, &row.key, version, place).await?;
            let payload =
                transfer.payload(replica, version, place, parts[place].blob.content_bytes())?;
            self.far.put_part(upload, place, md5, payload).await.map_err(TransferError::There)
        });
        sending.buffer_unordered(PARTS_AT_ONCE).try_collect::<()>().await?;
        self.confirm_lead().await?;
        self.far.complete(upload, condition).await.map_err(TransferError::There)
    }

    async fn confirm_lead(&self) -> Result<(), TransferOutcome> {
        self.transfer.order.leader.confirm().await.map_err(TransferOutcome::Failed)
    }
}
