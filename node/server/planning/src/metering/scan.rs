//! Counts what cloud backends hold, from the rows of their blobs: whole packs, garbage that is not
//! deleted yet, and the minimum size of each blob. It sends no request to a store. The leader of the
//! control group scans, and also records the log positions that date blobs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_learner::metering::quantities::{ByBucket, Stored, StoredDay, billed_bytes};
use vaultaire_learner::metering::write_times::{Checkpoint, WriteTimes};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::Tier;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BackendId, BlobKey, Consistency, EpochId, GroupId, NodeId};

use super::StoreMeter;
use super::records::{self, WRITE_TIMES};
use super::stores::Stores;
use super::usage::bucket_of;

const EVERY: Duration = Duration::from_secs(15 * 60);
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// A scan is followed by a pause this many times as long, up to `REST_MAX`.
const REST_FACTOR: u32 = 100;
const REST_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// No blob has this key, since epochs begin at one.
const BEFORE_ALL: BlobKey = BlobKey {
    generation: 0,
    shard: GroupId(0),
    node: NodeId(0),
    epoch: EpochId(0),
    seq: 0,
    form: BlobForm::Single,
};

#[derive(Debug)]
pub struct Scanner {
    meter: Arc<StoreMeter>,
    /// For both, None means at once.
    next_round: Option<Instant>,
    next_scan: Option<Instant>,
}

impl Scanner {
    pub fn new(meter: Arc<StoreMeter>) -> Self {
        Self { meter, next_round: None, next_scan: None }
    }

    pub async fn step(&mut self, groups: &Groups) {
        if !groups.replicas().first().is_some_and(|control| control.leads()) {
            self.meter.metrics.stores_scanned(Vec::new());
            self.next_round = None;
            self.next_scan = None;
            return;
        }
        if self.next_round.is_some_and(|at| Instant::now() < at) {
            return;
        }

        if let Err(error) = self.round(groups).await {
            tracing::warn!(%error, "the bytes in cloud backends could not be counted; will retry");
            self.next_round = Some(Instant::now() + RETRY_AFTER);
        }
    }

    async fn round(&mut self, groups: &Groups) -> Result<(), Error> {
        let objects = &self.meter.objects;
        let Some(stores) = Stores::read(objects).await? else { return Ok(()) };
        add_checkpoint(objects, groups).await?;

        if self.next_scan.is_none_or(|at| Instant::now() >= at) {
            let began = Instant::now();
            let stored = record(objects, &stores).await?;
            self.next_scan = Some(Instant::now() + (began.elapsed() * REST_FACTOR).min(REST_MAX));
            self.meter.metrics.stores_scanned(gauges(stored));
        }
        self.next_round = Some(Instant::now() + EVERY);
        Ok(())
    }
}

/// Scans all stores, and adds the result to the record of the day.
pub(super) async fn record(
    objects: &InternalBucket,
    stores: &Stores,
) -> Result<ByBucket<Stored>, Error> {
    let mut stored = ByBucket::new();
    for (tier, backend) in &stores.backends {
        stored.insert(tier.clone(), count(objects, *backend, stores.class(tier)).await?);
    }

    let now_s = records::now_s(objects);
    let name = records::stored_name(now_s / DAY_S);
    match records::get::<StoredDay>(objects, &name).await? {
        Some(today) if today.latest == stored => {}
        Some(mut today) => {
            today.add_scan(now_s, stored.clone());
            records::put(objects, &name, &today).await?;
        }
        None => {
            records::put(objects, &name, &StoredDay::begin(now_s, stored.clone())).await?;
            records::delete_oldest(objects).await?;
        }
    }
    Ok(stored)
}

async fn add_checkpoint(objects: &InternalBucket, groups: &Groups) -> Result<(), Error> {
    let mut times = records::get::<WriteTimes>(objects, WRITE_TIMES).await?.unwrap_or_default();
    let at_s = records::now_s(objects);
    if !times.is_due(at_s) {
        return Ok(());
    }

    let generation = objects.proposer.catalog().cluster().generation;
    let applied = groups.metrics().iter().map(|group| group.applied).collect();
    times.add(Checkpoint { at_s, generation, applied });
    records::put(objects, WRITE_TIMES, &times).await
}

/// The rows of a shard are ordered by backend, so those of disks are never read.
async fn count(
    objects: &InternalBucket,
    backend: BackendId,
    class: Option<&Tier>,
) -> Result<BTreeMap<u64, Stored>, Error> {
    let catalog = objects.proposer.catalog();
    let mut buckets: BTreeMap<u64, Stored> = BTreeMap::new();

    for shard in objects.proposer.shards() {
        let mut after = Some(Location { backend, key: BEFORE_ALL });
        while after.is_some() {
            let mut page =
                queries::blobs(catalog, Consistency::Stale, shard, after, queries::PAGE).await?;
            page.retain(|(location, _)| location.backend == backend);
            after = page.last().map(|(location, _)| *location);

            for (location, row) in &page {
                if let Some(stored) = of_row(*location, row, class) {
                    buckets.entry(bucket_of(row)).or_default().add_times(&stored, 1);
                }
            }

            // A repair or a drain may put one of several copies into a store. Packs hold whole moves.
            page.retain(|(location, row)| {
                location.in_pack().is_none() && matches!(row.state, BlobState::Live(_))
            });
            let reader =
                BulkReader { proposer: &objects.proposer, shard, consistency: Consistency::Stale };
            let blobs =
                reader.blobs_of(page.iter().map(|(location, _)| *location).collect()).await?;

            for ((_, row), blob) in page.iter().zip(blobs) {
                if blob.is_some_and(|blob| blob.copies.len() > 1) {
                    buckets.entry(bucket_of(row)).or_default().extra_bytes +=
                        u128::from(row.size_bytes);
                }
            }
        }
    }
    Ok(buckets)
}

/// None: the row stands for no object at the store.
fn of_row(location: Location, row: &BlobRow, class: Option<&Tier>) -> Option<Stored> {
    if location.in_pack().is_some() {
        return None;
    }
    let live_bytes = match &row.state {
        BlobState::Live(_) => row.size_bytes,
        BlobState::Pack(pack) => pack.live_bytes,
        BlobState::Garbage { .. } => 0,
        BlobState::Spent => return None,
    };

    let billed = class.map_or(row.size_bytes, |class| billed_bytes(class, row.size_bytes));
    Some(Stored {
        blobs: 1,
        stored_bytes: row.size_bytes.into(),
        billed_bytes: billed.into(),
        live_bytes: live_bytes.into(),
        extra_bytes: 0,
    })
}

/// Each tier with its billed and its live bytes.
pub(super) fn gauges(stored: ByBucket<Stored>) -> Vec<(String, u64, u64)> {
    let size = |bytes: u128| u64::try_from(bytes).unwrap_or(u64::MAX);
    let gauges = stored.into_iter().map(|(tier, buckets)| {
        let mut sum = Stored::default();
        buckets.values().for_each(|one| sum.add_times(one, 1));
        (tier, size(sum.billed_bytes), size(sum.live_bytes))
    });
    gauges.collect()
}
