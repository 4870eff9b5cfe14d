//! Attributes the cloud backend requests in this process's metering journal (an in-memory record) to tiers and buckets.
//! A blob's catalog row names its bucket. Requests without such a row, or whose lookup times out, count as shared
//! usage, so the total of a backend never depends on a lookup.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_learner::metering::quantities::{ByBucket, Restores, SHARED, Usage, billed_bytes};
use vaultaire_learner::metering::write_times::WriteTimes;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BlobKey, Consistency};
use vaultaire_storage::metering::{Event, EventKind, Journal, Traffic};

use super::stores::Stores;

/// The time limit for all lookups of one metering journal.
const LOOKUPS_MAX: Duration = Duration::from_secs(3);

pub struct Attribution<'a> {
    pub objects: &'a InternalBucket,
    pub stores: &'a Stores,
    pub write_times: &'a WriteTimes,
    pub now_s: u64,
}

/// The bucket that a blob is charged to.
pub fn bucket_of(row: &BlobRow) -> u64 {
    match &row.state {
        BlobState::Live(owner) => owner.bucket().0,
        BlobState::Pack(pack) => pack.bucket.0,
        BlobState::Garbage { .. } | BlobState::Spent => SHARED,
    }
}

impl Attribution<'_> {
    pub async fn of(&self, journal: Journal) -> ByBucket<Usage> {
        let deadline = Instant::now() + LOOKUPS_MAX;
        let mut sums = ByBucket::new();

        // Events come first, because the price of a restore depends on its row.
        for event in journal.events {
            let (bucket, usage) = self.of_event(&event, deadline).await;
            self.add(&mut sums, &event.backend, bucket, &usage);
        }

        for ((tier, blob), traffic) in journal.traffic {
            let bucket = match blob {
                Some(blob) => self.bucket(&tier, blob, deadline).await,
                None => None,
            };
            self.add(&mut sums, &tier, bucket.unwrap_or(SHARED), &of_traffic(traffic));
        }
        sums
    }

    async fn of_event(&self, event: &Event, deadline: Instant) -> (u64, Usage) {
        let (speed, from_s, days) = match event.kind {
            EventKind::Deletion { size_bytes } => {
                return (SHARED, self.of_deletion(event, size_bytes));
            }
            EventKind::Restore { speed, days } => (Some(speed), self.now_s, days),
            EventKind::Renewal { expires, days } => (None, expires.0 / 1000, days),
        };
        let Some(row) = self.row(&event.backend, event.blob, deadline).await else {
            return (SHARED, unpriced_event());
        };

        // S3 keeps the copy until the following midnight (UTC).
        let until_s = (self.now_s + u64::from(days) * DAY_S).next_multiple_of(DAY_S);
        let kept_s = until_s.saturating_sub(from_s);

        let restore = Restores { requests: 1, size_bytes: row.size_bytes };
        let usage = Usage {
            restores: speed.map(|speed| (speed.name().to_owned(), restore)).into_iter().collect(),
            restored_byte_seconds: u128::from(row.size_bytes) * u128::from(kept_s),
            ..Usage::default()
        };
        (bucket_of(&row), usage)
    }

    fn of_deletion(&self, event: &Event, size_bytes: u64) -> Usage {
        let Some(class) = self.stores.class(&event.backend) else { return unpriced_event() };
        let Some(remaining_s) = self.write_times.remaining_s(class, event.blob, self.now_s) else {
            return unpriced_event();
        };

        let billed = u128::from(billed_bytes(class, size_bytes));
        Usage { early_byte_seconds: billed * u128::from(remaining_s), ..Usage::default() }
    }

    /// Finds the bucket of a blob. The reads that cause or perform a move are attributed after it, when the old copy is
    /// already garbage. The catalog's record of that move then names the bucket.
    async fn bucket(&self, tier: &str, key: BlobKey, deadline: Instant) -> Option<u64> {
        let row = self.row(tier, key, deadline).await?;
        if !matches!(row.state, BlobState::Garbage { .. }) {
            return Some(bucket_of(&row));
        }

        let stored = Location { backend: *self.stores.backends.get(tier)?, key }.stored();
        let catalog = self.objects.proposer.catalog();
        let lookup = queries::successors(catalog, Consistency::Stale, key.shard, vec![stored]);

        let (_, successors) = timeout_at(deadline, lookup).await.ok()?.ok()?;
        successors.first().map(|one| one.source.bucket.0)
    }

    /// None: there is no row, or it could not be read before the deadline.
    async fn row(&self, tier: &str, key: BlobKey, deadline: Instant) -> Option<BlobRow> {
        let backend = *self.stores.backends.get(tier)?;
        if Instant::now() >= deadline {
            return None;
        }

        let catalog = self.objects.proposer.catalog();
        let lookup = queries::blob_row(catalog, Consistency::Stale, Location { backend, key });
        timeout_at(deadline, lookup).await.ok()?.ok()?
    }

    /// The journal also has the destinations of exports, which are not backends.
    fn add(&self, sums: &mut ByBucket<Usage>, tier: &str, bucket: u64, usage: &Usage) {
        if self.stores.prices.classes.contains_key(tier) && *usage != Usage::default() {
            sums.entry(tier.to_owned()).or_default().entry(bucket).or_default().add(usage);
        }
    }
}

fn unpriced_event() -> Usage {
    Usage { unpriced_events: 1, ..Usage::default() }
}

fn of_traffic(traffic: Traffic) -> Usage {
    Usage {
        puts: traffic.puts,
        copies: traffic.copies,
        parts: traffic.parts,
        gets: traffic.gets,
        lists: traffic.lists,
        bucket_gets: traffic.bucket_gets,
        read_bytes: traffic.read_bytes,
        other_bytes: traffic.other_bytes,
        unpriced_events: traffic.dropped_events,
        ..Usage::default()
    }
}
