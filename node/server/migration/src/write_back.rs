//! Rolls back the migration of an unversioned bucket, by writing the cluster's changes back to the source bucket.
//! Rounds over all pending write-backs repeat while clients create new ones. Once a round is short, writes are blocked
//! for a last round. They are never blocked while an obstacle remains.

use std::time::Duration;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::migration::PendingWriteBack;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{BucketName, GroupId, ObjectKey};
use vaultaire_runtime::workers::WorkerContext;

use crate::progress::Progress;
use crate::source_deletion::Deleter;
use crate::{FRESH, KEYS_AT_ONCE, MigrationState, STEP_MAX};

const PAGE: usize = 256;

/// Small objects are sent with more concurrency: they mostly wait for responses, and many clients may write them at
/// once.
const SMALL_BYTES_MAX: u64 = 1 << 20;
const SMALL_AT_ONCE: usize = 128;
const LARGE_AT_ONCE: usize = 8;

/// The longest round that counts as short. It exceeds the write block, since a round is faster while writes are
/// blocked.
const SHORT_ROUND_MAX: Duration = Duration::from_secs(15);

const REFUSALS_NAMED_MAX: usize = 10;

const OUTRUN: &str = "clients change objects faster than they can be written back; reduce the write rate for a while";

struct Round<'a> {
    context: &'a WorkerContext,
    migration: &'a MigrationState<'a>,
    limits: &'a MoveLimits,
    /// The first obstacle and the first failure. One key does not keep the others from being written back.
    held: Option<String>,
    failure: Option<Error>,
    refused: Refusals,
}

/// The objects that a round could not write back.
#[derive(Default)]
struct Refusals {
    count: usize,
    /// The first keys, each with its reason.
    named: Vec<String>,
}

/// The action that a round takes for a key.
enum KeyAction {
    Wait(String),
    /// The size is zero if the source bucket has the bytes already.
    Send {
        key: ObjectKey,
        size_bytes: u64,
    },
    Delete(PendingWriteBack),
}

pub async fn step(
    context: &WorkerContext,
    migration: &MigrationState<'_>,
    deleter: &mut Deleter,
    limits: &MoveLimits,
) -> Result<Progress, Error> {
    let (began, mut round) = (
        Instant::now(),
        Round {
            context,
            migration,
            limits,
            held: None,
            failure: None,
            refused: Refusals::default(),
        }
        .run(deleter)
        .boxed(),
    );
    if migration.mode == AdoptionMode::Returning {
        let backlog = migration.totals().await?.pending_write_backs;
        return match round.await? {
            Progress::Made if began.elapsed() < SHORT_ROUND_MAX => {
                migration.enter(Some(AdoptionMode::Closing)).await.map(|()| Progress::Made)
            }
            Progress::Made if migration.totals().await?.pending_write_backs > backlog => {
                Ok(Progress::Held(OUTRUN.to_owned()))
            }
            progress => Ok(progress),
        };
    }
    let outcome = timeout(STEP_MAX, &mut round).await;
    let is_home = matches!(outcome, Ok(Ok(Progress::Made)))
        && migration.totals().await?.pending_write_backs == 0;
    let entered = migration
        .enter(Some(if is_home { AdoptionMode::Clearing } else { AdoptionMode::Returning }))
        .await;
    // A round that is cut off would leave its claims to expire.
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(_) => round.await,
    };
    entered.and(outcome).map(|progress| {
        if is_home || progress != Progress::Made { progress } else { Progress::Idle }
    })
}

impl Round<'_> {
    async fn run(mut self, deleter: &mut Deleter) -> Result<Progress, Error> {
        // A round replaces objects in the source bucket and releases the cluster's copies, so it obeys a pause of
        // deletions.
        self.context.may_delete().await?;
        let (catalog, row) = (self.context.proposer.catalog(), self.migration.row());
        // All shards are processed together, because clients would outpace a round with many sequential steps.
        let mut cursors =
            Vec::from_iter(self.context.proposer.shards().map(|shard| (shard, String::new())));
        while !cursors.is_empty() {
            let page = self.next_page(&mut cursors).await?;
            let now = queries::bucket_by_id(catalog, FRESH, row.id).await?;
            if now.and_then(|now| now.rules.adoption) != Some(self.migration.mode) {
                return Ok(Progress::Idle);
            }
            if queries::cluster_status(catalog, FRESH).await?.transitions_paused_at.is_some() {
                return Ok(Progress::Held(
                    "moves are paused; run `vaultaire tier resume`".to_owned(),
                ));
            }
            self.carry(page, deleter).await?;
        }
        self.failure.take().map_or(Ok(()), Err)?;
        self.refused.check(&row.name)?;
        Ok(self
            .held
            .take()
            .or(open_upload(self.migration).await?)
            .map_or(Progress::Made, Progress::Held))
    }

    /// The next pending write-backs of all shards. The cursor of a shard that has no more is removed.
    async fn next_page(
        &self,
        cursors: &mut Vec<(GroupId, String)>,
    ) -> Result<Vec<(GroupId, PendingWriteBack)>, Error> {
        let (catalog, bucket) = (self.context.proposer.catalog(), self.migration.row().id);
        let (count, mut page) = (PAGE.div_ceil(cursors.len()), Vec::new());
        for (shard, from) in std::mem::take(cursors) {
            let rows =
                queries::pending_write_backs(catalog, FRESH, shard, bucket, from, count).await?;
            cursors.extend(rows.get(count - 1).map(|last| (shard, format!("{}\0", last.key))));
            page.extend(rows.into_iter().map(|row| (shard, row)));
        }
        Ok(page)
    }

    async fn carry(
        &mut self,
        page: Vec<(GroupId, PendingWriteBack)>,
        deleter: &mut Deleter,
    ) -> Result<(), Error> {
        let Self { context, migration, limits, .. } = *self;
        let (mut objects, mut deleted) = (Vec::new(), Vec::new());
        let looks = Vec::from_iter(page.into_iter().map(|(shard, row)| self.errand(shard, row)));
        let errands: Vec<_> = stream::iter(looks).buffered(KEYS_AT_ONCE).try_collect().await?;
        for errand in errands {
            match errand {
                KeyAction::Wait(why) => _ = self.held.get_or_insert(why),
                KeyAction::Send { key, size_bytes } => objects.push((key, size_bytes)),
                KeyAction::Delete(row) => deleted.push(row),
            }
        }
        for batch in deleted.chunks(KEYS_AT_ONCE) {
            match deleter.delete(context, migration, batch).await {
                Ok(Progress::Made | Progress::Idle) => {}
                Ok(Progress::Held(why)) => _ = self.held.get_or_insert(why),
                Err(error) => _ = self.failure.get_or_insert(error),
            }
        }
        if !objects.is_empty() {
            migration.check_ownership_marker().await?;
            context.may_delete().await?;
        }
        let (small, large): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|(_, size_bytes)| *size_bytes <= SMALL_BYTES_MAX);
        for (objects, at_once) in [(small, SMALL_AT_ONCE), (large, LARGE_AT_ONCE)] {
            let sends = Vec::from_iter(
                objects
                    .into_iter()
                    .map(|(key, size_bytes)| send(migration, limits, key, size_bytes)),
            );
            let outcomes: Vec<_> = stream::iter(sends).buffer_unordered(at_once).collect().await;
            for refusal in outcomes.into_iter().filter_map(Result::err) {
                self.refused.add(refusal);
            }
        }
        Ok(())
    }

    async fn errand(&self, shard: GroupId, row: PendingWriteBack) -> Result<KeyAction, Error> {
        if let Some(why) = self.hindrance(shard, &row).await? {
            return Ok(KeyAction::Wait(format!("{:?} {why}", row.key.as_str())));
        }
        let (catalog, bucket) = (self.context.proposer.catalog(), self.migration.row().id);
        let head = queries::version_without_parts(catalog, FRESH, bucket, row.key.clone(), None);
        let Some(head) = head.await?.and_then(VersionEntry::object) else {
            return Ok(KeyAction::Delete(row));
        };
        let is_there = head.is_original() || row.is_moved && row.stale_object.is_some();
        Ok(KeyAction::Send { key: row.key, size_bytes: if is_there { 0 } else { head.size_bytes } })
    }

    /// Why a key is skipped in this round.
    async fn hindrance(
        &self,
        shard: GroupId,
        row: &PendingWriteBack,
    ) -> Result<Option<String>, Error> {
        let (proposer, bucket) = (&self.context.proposer, self.migration.row());
        if row.is_claimed(proposer.clock().now()) {
            return Ok(Some(
                "waits for gc.drain, since a request for it got no answer and may still arrive"
                    .to_owned(),
            ));
        }
        let out_of_band_writes = queries::out_of_band_writes(
            proposer.catalog(),
            FRESH,
            shard,
            bucket.id,
            row.key.to_string(),
            1,
        )
        .await?;
        Ok(out_of_band_writes
            .iter()
            .any(|out_of_band_write| out_of_band_write.key == row.key)
            .then(|| {
                format!(
                    "was changed both here and in the source bucket; resolve the conflict with \
                 `vaultaire adopt resolve {}`",
                    bucket.name
                )
            }))
    }
}

/// Reports an open multipart upload, which blocks the rollback because the source bucket would not know it. The mover
/// ends its own uploads.
pub async fn open_upload(migration: &MigrationState<'_>) -> Result<Option<String>, Error> {
    let list = ListUploads { bucket: migration.row().id, limit: 1, ..ListUploads::default() };
    let page = queries::list_uploads(migration.proposer.catalog(), FRESH, list).await?;
    let Some(ListItem::Entry(upload)) = page.items.first() else { return Ok(None) };
    Ok(Some(format!(
        "the upload {} of {:?} is open; it must be completed, or aborted with `aws s3api abort-multipart-upload`",
        upload.id,
        upload.key.as_str()
    )))
}

impl Refusals {
    fn add(&mut self, refusal: String) {
        self.count += 1;
        if self.named.len() < REFUSALS_NAMED_MAX {
            self.named.push(refusal);
        }
    }

    fn check(&mut self, bucket: &BucketName) -> Result<(), Error> {
        if self.count == 0 {
            return Ok(());
        }

        self.named.sort();
        Err(Error::Unmet(format!(
            "{} object(s) cannot be written back; `vaultaire adopt remaining {bucket}` lists them. \
             If the source will not take one, rename, edit or delete it through the cluster, and \
             run `vaultaire adopt {bucket} --mode shared` again. {}",
            self.count,
            self.named.join("; ")
        )))
    }
}

/// The error names the key and the reason.
async fn send(
    migration: &MigrationState<'_>,
    limits: &MoveLimits,
    key: ObjectKey,
    size_bytes: u64,
) -> Result<bool, String> {
    limits.bytes.take(size_bytes).await;
    let outcome = migration.bucket.write_back(&key, migration.migration.terms).await;
    outcome.map_err(|error| format!("{:?}: {}", key.as_str(), error.message()))
}
