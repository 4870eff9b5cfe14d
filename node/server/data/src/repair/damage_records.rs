//! Maintains the catalog's records of damaged copies that repair could not replace (`state/damage.rs`). A shard's
//! leader counts them for the cluster's health, removes the records of copies that are no longer referenced, and
//! retries the others. Damaged copies of deleted data that backups retain are handled by the repair scan instead.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, Catalog, Consistency, GroupId, Operation};
use vaultaire_runtime::health::repair::RepairCounts;
use vaultaire_storage::backoff::Backoff;

use super::batch::ShardRepair;
use crate::backends::condition::is_in_cloud;
use crate::data::DataContext;
use crate::repair::retries::{PAID_RETRY_AFTER_MAX, RetryDelay};

const PAGE: usize = 128;

/// Each attempt reads the copies whole.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(60), PAID_RETRY_AFTER_MAX);

/// Reads a page of the recorded copies, starting at this one.
pub async fn page(
    catalog: &dyn Catalog,
    shard: GroupId,
    from: Location,
    limit: usize,
) -> Result<Vec<Location>, Error> {
    if !catalog.supports(PLACEMENT_LEVEL) {
        return Ok(Vec::new());
    }
    Ok(queries::damaged_copies(catalog, Consistency::Stale, shard, from, limit).await?)
}

/// Records whether a copy is damaged. Commits nothing if the record already agrees.
pub async fn set(proposer: &Proposer, copy: Location, is_damaged: bool) -> Result<(), Error> {
    let catalog = proposer.catalog();
    if !catalog.supports(PLACEMENT_LEVEL) || is_recorded(catalog, copy).await? == is_damaged {
        return Ok(());
    }

    let note = Operation::NoteDamage { copies: vec![copy], is_damaged };
    proposer.commit_accepted("a copy", copy.key.shard, note).await.map(drop)
}

pub async fn is_recorded(catalog: &dyn Catalog, copy: Location) -> Result<bool, Error> {
    Ok(page(catalog, copy.key.shard, copy, 1).await? == [copy])
}

/// The repeated pass over the records of one shard.
#[derive(Debug, Default)]
pub struct DamageReview {
    next: Option<Location>,
    current: RepairCounts,
    last: RepairCounts,
    is_retrying: bool,
    retry_rest: Option<RetryDelay>,
    /// A hash of the recorded copies that backups retain, in this pass and in the last. `None`: there are none.
    retained: Option<DefaultHasher>,
    last_retained: Option<u64>,
    has_retained_change: bool,
}

impl DamageReview {
    pub fn problems(&self) -> RepairCounts {
        self.last.max(self.current)
    }

    /// Whether the set of damaged retained copies has changed since the last call.
    pub fn take_retained_change(&mut self) -> bool {
        std::mem::take(&mut self.has_retained_change)
    }

    /// Reviews one page.
    pub(super) async fn advance(&mut self, repair: ShardRepair<'_>) -> Result<(), Error> {
        if self.next.is_none() {
            self.is_retrying = !RetryDelay::lasts(self.retry_rest);
        }

        let from = self.next.unwrap_or(first_location(BackendId(0)));
        let mut copies =
            page(repair.context.proposer.catalog(), repair.shard, from, PAGE + 1).await?;
        let next = if copies.len() > PAGE { copies.pop() } else { None };
        if !copies.is_empty() {
            self.current = self.current + self.review(repair, copies).await?;
        }

        self.next = next;
        if next.is_none() {
            self.end_pass();
        }
        Ok(())
    }

    async fn review(
        &mut self,
        repair: ShardRepair<'_>,
        copies: Vec<Location>,
    ) -> Result<RepairCounts, Error> {
        let DataContext { proposer, targets, registry, .. } = repair.context;
        let blobs = repair.reader().blobs_of(copies.clone()).await?;

        let down = targets.down();
        let mut counts = RepairCounts::default();
        let mut released = Vec::new();
        for (copy, blob) in copies.into_iter().zip(blobs) {
            if blob.is_none() && is_retained(repair, copy).await? {
                (copy.backend.0, copy.key).hash(self.retained.get_or_insert_default());
                if self.is_retrying {
                    targets.damaged.request_repair(copy);
                }
                continue;
            }

            let remaining = repair.states.remaining(&blob.unwrap_or_default());
            if !remaining.contains(&copy) {
                released.push(copy);
                continue;
            }

            let mut damaged = Vec::new();
            let mut others = Vec::new();
            for one in remaining {
                let list = if is_recorded(proposer.catalog(), one).await? {
                    &mut damaged
                } else {
                    &mut others
                };
                list.push(one);
            }

            // A blob that cannot be read counts once, at its first damaged copy.
            let blobs = u64::from(damaged.first() == Some(&copy));
            let has_other_copy = !others.is_empty();
            let is_readable =
                others.iter().any(|other| targets.is_reachable(registry, other.backend));

            // The scan counts such a blob, until the rebuild has added a copy in this one's place.
            if is_readable && down.contains(&copy.backend) {
                continue;
            }

            if is_readable {
                counts.damaged_copies += 1;
            } else if has_other_copy {
                counts.unavailable += blobs;
            } else if !repair.is_internal(copy).await? {
                counts.corrupt += blobs;
            }

            // Without another copy to repair from, reading a copy in a cloud again would only cost money.
            if self.is_retrying && (has_other_copy || !is_in_cloud(registry, copy)) {
                targets.damaged.request_repair(copy);
            }
        }

        if !released.is_empty() {
            let forget = Operation::NoteDamage { copies: released, is_damaged: false };
            proposer.commit_accepted("damaged copies", repair.shard, forget).await?;
        }
        Ok(counts)
    }

    fn end_pass(&mut self) {
        self.last = std::mem::take(&mut self.current);

        let retained = self.retained.take().map(|digest| digest.finish());
        self.has_retained_change |= retained != self.last_retained;
        self.last_retained = retained;

        if self.last == RepairCounts::default() && retained.is_none() {
            self.retry_rest = None;
        } else if self.is_retrying {
            self.retry_rest = Some(RetryDelay::after(self.retry_rest, RETRY_BACKOFF));
        }
    }
}

async fn is_retained(repair: ShardRepair<'_>, copy: Location) -> Result<bool, Error> {
    let Some(retention) = repair.retention else { return Ok(false) };

    let row =
        queries::blob_row(repair.context.proposer.catalog(), Consistency::Stale, copy).await?;
    Ok(row.is_some_and(|row| retention.covers(copy, &row)))
}
