//! Replaces damaged copies. Reads, `vaultaire verify` and the scrub report them, on whichever node they
//! run. Each report is checked against the rows and the bytes first. The new copy takes the place of
//! the damaged one on the same backend, after a good one was read: where every node has a copy already,
//! there is no other place for it. Without a good copy, the bytes come from another region or from the
//! source of a move. Otherwise all copies stay.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::BlobState;
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_router::custody::Custodian;
use vaultaire_storage::backoff::Backoff;

use crate::backends::blob_copy::{self, CopySource};
use crate::backends::condition::{CopyCondition, inspect, is_in_cloud};
use crate::data::DataContext;
use crate::region_clients::holders::Holding;
use crate::repair::blob_repair::{BlobRepair, RepairOutcome};
use crate::repair::fetch::Fetcher;
use crate::repair::move_sources::{MoveSources, sources_of};
use crate::repair::suspects::note_condition;
use crate::repair::{COPIES_IN_FLIGHT, PAGE, backend_states, originals};

/// How long a copy waits that could not be replaced, as when the others do not answer.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Each attempt in a cloud may pay for reading the whole copy, so the wait doubles up to this.
pub const PAID_RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3600);

/// For this long, reports of a copy in a cloud are ignored once it was found to be beyond repair.
const IGNORED_FOR: Duration = Duration::from_secs(3600);

/// After so many attempts, a copy that its disk does not give out counts as damaged.
const UNREADABLE_MIN: u32 = 3;

/// The most copies that wait for another attempt. Later reports bring back the others.
const POSTPONED_MAX: usize = 10_000;

/// So many damaged copies on one backend in an hour are rather a fault of the whole backend.
const SUSPICIOUS_COUNT: u64 = 100;
const SUSPICIOUS_WITHIN: Duration = Duration::from_secs(3600);

/// The reported copies that still have to be looked at.
#[derive(Debug, Default)]
pub struct DamagedCopyQueue {
    /// `None`: the originals of migrated objects are not used.
    pub custodian: Option<Custodian>,
    /// With the number of failed attempts.
    waiting: BTreeMap<Location, u32>,
    postponed: BTreeMap<Location, (Instant, u32)>,
    /// Copies in clouds that are beyond repair, and until when they are not read again.
    ignored: BTreeMap<Location, Instant>,
    pub move_sources: MoveSources,
    /// How many copies of a backend were replaced, and since when they are counted.
    replaced: BTreeMap<BackendId, (Instant, u64)>,
}

impl DamagedCopyQueue {
    /// Looks after a page of the reported copies.
    pub async fn step(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        fetcher: Option<&Fetcher>,
    ) {
        self.ignored.retain(|_, until| *until > Instant::now());

        // Other reports wait where they are, and are bounded there.
        if self.waiting.len() < PAGE {
            let news = context.targets.damaged.take().into_iter();
            let news = news.filter(|copy| !self.postponed.contains_key(copy));
            let news = news.filter(|copy| !self.ignored.contains_key(copy));
            let news = news.filter(|_| !planted::is(PlantedFault::DamageKept));
            self.waiting.extend(news.map(|copy| (copy, 0)));
        }
        let now = Instant::now();
        let due = self.postponed.extract_if(.., |_, (at, _)| *at <= now);
        self.waiting.extend(due.map(|(copy, (_, attempts))| (copy, attempts)));
        let page: Vec<_> =
            self.waiting.iter().take(PAGE).map(|(copy, attempts)| (*copy, *attempts)).collect();
        let custodian = &self.custodian.clone();
        let sources = &self.move_sources;
        let replaced = page.into_iter().map(|(copy, attempts)| async move {
            let outcome = replace(context, throttle, (fetcher, sources), copy, attempts).await;
            if matches!(outcome, Ok(RepairOutcome::Unreadable | RepairOutcome::Failed))
                && let Some(custodian) = custodian
                && let Err(error) = originals::revert(context, custodian, copy).await
            {
                tracing::warn!(?copy, %error, "a corrupt object cannot revert to its source object");
            }

            let outcome = outcome.unwrap_or_else(|error| {
                // Nothing is known yet, and there may be thousands of them.
                tracing::debug!(?copy, %error, "a copy that may be corrupt is checked again later");
                RepairOutcome::Failed
            });
            (copy, attempts, outcome)
        });
        let runs: Vec<_> = replaced.collect();
        let outcomes: Vec<_> =
            stream::iter(runs).buffer_unordered(COPIES_IN_FLIGHT).collect().await;

        for (copy, attempts, outcome) in outcomes {
            self.waiting.remove(&copy);
            let is_paid = outcome != RepairOutcome::Moved && has_copy_in_cloud(context, copy).await;

            match outcome {
                RepairOutcome::Moved => self.count(context, copy.backend),
                RepairOutcome::Failed | RepairOutcome::WithoutTarget
                    if self.postponed.len() < POSTPONED_MAX =>
                {
                    let wait = if is_paid { paid_retry_after(attempts) } else { RETRY_AFTER };
                    self.postponed
                        .insert(copy, (Instant::now() + wait, attempts.saturating_add(1)));
                }
                RepairOutcome::Unreadable if is_paid && self.ignored.len() < POSTPONED_MAX => {
                    self.ignored.insert(copy, Instant::now() + IGNORED_FOR);
                }
                RepairOutcome::Failed
                | RepairOutcome::WithoutTarget
                | RepairOutcome::NothingToDo
                | RepairOutcome::Superseded
                | RepairOutcome::Unreadable => {}
            }
        }
    }

    fn count(&mut self, context: &DataContext, backend: BackendId) {
        context.metrics.copy_replaced();
        let now = Instant::now();
        let (since, count) = self.replaced.entry(backend).or_insert((now, 0));
        if now.duration_since(*since) > SUSPICIOUS_WITHIN {
            (*since, *count) = (now, 0);
        }
        *count = count.saturating_add(1);
        if *count == SUSPICIOUS_COUNT {
            tracing::error!(%backend, copies = *count,
                "many copies on this backend were corrupt or missing within an hour, and were replaced: check the disk, and drain it if it fails");
        }
    }
}

/// Whether another attempt may pay for reading this copy, or for reading the one that replaces it.
async fn has_copy_in_cloud(context: &DataContext, copy: Location) -> bool {
    let catalog = context.proposer.catalog();
    let blob = queries::blob_of(catalog, Consistency::Stale, copy.key.shard, copy).await;
    let copies = blob.ok().flatten().map_or_else(|| vec![copy], |blob| blob.copies);

    copies.into_iter().any(|one| is_in_cloud(&context.registry, one))
}

fn paid_retry_after(attempts: u32) -> Duration {
    Backoff::new(RETRY_AFTER, PAID_RETRY_AFTER_MAX).nth(attempts)
}

/// Replaces a copy if it is damaged.
async fn replace(
    context: &DataContext,
    throttle: &Throttle,
    (fetcher, sources): (Option<&Fetcher>, &MoveSources),
    copy: Location,
    attempts: u32,
) -> Result<RepairOutcome, Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    let shard = copy.key.shard;
    let rows = queries::shard_backends(catalog, Consistency::Stale, shard).await?;
    let states = backend_states(&rows);

    // A copy that has to leave its backend is replaced from a good copy anyway. Only a source of
    // its move adds a way to repair it.
    let is_leaving = states.leaving.contains(&copy.backend);
    if states.gone.contains(&copy.backend)
        || is_leaving && sources_of(catalog, copy).await?.is_empty()
    {
        return Ok(RepairOutcome::NothingToDo);
    }

    let Some(blob) = queries::blob_of(catalog, fresh, shard, copy).await? else {
        return Ok(RepairOutcome::Superseded);
    };
    let why = match inspect(context, throttle, &blob, copy).await {
        CopyCondition::Good => {
            note_condition(&context.proposer, copy, false).await?;
            return Ok(RepairOutcome::NothingToDo);
        }
        CopyCondition::Archived => {
            // Its size cannot refute what a read has found during a restore.
            let sources = sources_of(catalog, copy).await?;
            if !sources.iter().any(|source| source.corrupt_copies.contains(&copy)) {
                return Ok(RepairOutcome::NothingToDo);
            }
            "it was reported as corrupt, and cannot be read again".to_owned()
        }
        CopyCondition::Damaged(why) => why,
        CopyCondition::Unreadable(why) if attempts >= UNREADABLE_MIN => why,
        CopyCondition::Unreadable(why) | CopyCondition::Unknown(why) => {
            return Err(Error::Found(why));
        }
    };
    note_condition(&context.proposer, copy, true).await?;

    // It may have been replaced and collected while its bytes were looked at.
    let row = queries::blob_row(catalog, fresh, copy).await?;
    let Some(BlobState::Live(owner)) = row.map(|row| row.state) else {
        return Ok(RepairOutcome::Superseded);
    };
    let repair = BlobRepair {
        context,
        throttle,
        fetcher,
        paid_drops: None,
        shard,
        copy,
        owner,
        states: &states,
    };

    let outcome =
        if is_leaving { Ok(RepairOutcome::NothingToDo) } else { repair.replace(blob, &why).await };
    if matches!(outcome, Ok(RepairOutcome::Moved | RepairOutcome::Superseded)) {
        return outcome;
    }
    sources.repair(&repair).await.map_or(outcome, Ok)
}

impl BlobRepair<'_> {
    /// Puts a new copy in the place of this damaged one.
    pub async fn replace(&self, blob: Blob, why: &str) -> Result<RepairOutcome, Error> {
        let Self { context, throttle, shard, copy, .. } = *self;
        let is_left =
            |other: &Location| *other != copy && !self.states.gone.contains(&other.backend);
        let left: Vec<Location> = blob.copies.iter().copied().filter(is_left).collect();
        let bucket = queries::bucket_by_id(
            context.proposer.catalog(),
            Consistency::Stale,
            self.owner.bucket(),
        );
        let attributes = blob_copy::attributes(&self.owner, bucket.await?.as_ref());
        let put = PutCopy { blob: blob.clone(), beside: copy, replaces: true };
        let left = Blob { copies: left, ..blob };
        let source = CopySource { context, throttle, shard, blob: &left, attributes: &attributes };
        if !left.copies.is_empty()
            && let Some(lease) = source.copy(copy.backend).await?
        {
            tracing::warn!(?copy, why, "a corrupt or missing copy is replaced by an intact one");
            return self.commit(put, copy.backend, lease).await;
        }
        match self.fetch_damaged(&left, copy.backend).await? {
            Holding::Has(lease) => {
                tracing::warn!(
                    ?copy,
                    why,
                    "a corrupt or missing copy is replaced from another region"
                );
                self.commit(put, copy.backend, lease).await
            }
            Holding::Lacks if left.copies.is_empty() => {
                tracing::error!(?copy, owner = ?self.owner, why,
                    "the only copy of this blob is corrupt or missing; it is kept unless an intact source is found");
                Ok(RepairOutcome::Unreadable)
            }
            Holding::Unknown(hindrance) if left.copies.is_empty() => {
                tracing::error!(?copy, owner = ?self.owner, why, hindrance,
                    "the only copy of this blob is corrupt or missing; other regions are asked again later");
                Ok(RepairOutcome::Failed)
            }
            Holding::Lacks | Holding::Unknown(_) => Ok(RepairOutcome::Failed),
        }
    }
}
