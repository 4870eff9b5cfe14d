//! Distinguishes isolated damage from a disk that has lost many copies.
//!
//! Reads, moves and repair find damage on any node, but only in the copies that they happen to need.
//! After a report, the disk's own node therefore checks a random sample of all its copies.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use tokio::time::Instant;
use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::BlobRow;
use vaultaire_proto::{BackendId, Consistency, GroupId, TimeMs};

use super::pages::{CheckedCopy, check_copies, needed_rows, rows_after};
use crate::data::DataContext;
use crate::repair::damage_records;
use crate::repair::damaged_packs::file_of;

/// With this size, a sample finds damage to 3% of the copies in 98% of the cases.
pub const COPIES: usize = 256;

/// Files are counted, because one lost pack says nothing about the rest of its disk.
pub const DAMAGED_FILES_MIN: usize = 3;

const ROWS_PER_PAGE: usize = 1000;
const PAGES_PER_STEP: usize = 100;

/// Clients can report the same copy endlessly, so the next sample of a disk waits this many times as long as the last
/// took.
const REST_FACTOR: u32 = 10;
const REST_MIN: Duration = Duration::from_secs(10);
const REST_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Pending,
    /// The sample began after the report of this time.
    Isolated {
        reported_at: TimeMs,
    },
    Widespread,
}

#[derive(Debug)]
pub struct Samples {
    throttle: Throttle,
    running: BTreeMap<BackendId, Sample>,
    resting_until: BTreeMap<BackendId, Instant>,
}

#[derive(Debug)]
struct Sample {
    reported_at: TimeMs,
    began: Instant,
    /// Where the selection continues. `None`: all rows of the disk were read.
    position: Option<(GroupId, Location)>,
    /// The unchecked copies with the lowest hashes.
    selected: BTreeMap<u64, Location>,
    damaged_files: BTreeSet<Location>,
}

impl Samples {
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            throttle: Throttle::new(bytes_per_second),
            running: BTreeMap::new(),
            resting_until: BTreeMap::new(),
        }
    }

    /// Begins or continues the sample of a disk.
    pub async fn step(
        &mut self,
        context: &DataContext,
        disk: BackendId,
        reported_at: TimeMs,
    ) -> Verdict {
        if self.resting_until.get(&disk).is_some_and(|until| *until > Instant::now()) {
            return Verdict::Pending;
        }

        let sample = self.running.entry(disk).or_insert_with(|| Sample::new(disk, reported_at));
        let verdict = sample.step(context, disk, &self.throttle).await.unwrap_or_else(|error| {
            tracing::debug!(%disk, %error, "the check of a sample was interrupted and resumes later");
            Verdict::Pending
        });

        if verdict != Verdict::Pending {
            let rest = sample.began.elapsed().saturating_mul(REST_FACTOR).clamp(REST_MIN, REST_MAX);
            self.resting_until.insert(disk, Instant::now() + rest);
            self.running.remove(&disk);
        }
        verdict
    }
}

impl Sample {
    fn new(disk: BackendId, reported_at: TimeMs) -> Self {
        Self {
            reported_at,
            began: Instant::now(),
            position: Some((GroupId(1), first_location(disk))),
            selected: BTreeMap::new(),
            damaged_files: BTreeSet::new(),
        }
    }

    async fn step(
        &mut self,
        context: &DataContext,
        disk: BackendId,
        throttle: &Throttle,
    ) -> Result<Verdict, Error> {
        self.select(context).await?;
        if self.position.is_some() {
            return Ok(Verdict::Pending);
        }

        // A disk that is not mounted must not look as if all copies were gone.
        context.registry.get(disk)?.identify().await?;
        self.check(context, throttle).await
    }

    async fn select(&mut self, context: &DataContext) -> Result<(), Error> {
        let shards = context.proposer.catalog().cluster().shards;

        for _ in 0..PAGES_PER_STEP {
            let Some((shard, start)) = self.position else { break };
            let rows = rows_after(context, (shard, start), ROWS_PER_PAGE).await?;
            let last = rows.last().map(|(copy, _)| *copy);

            for (copy, _) in needed_rows(context, rows).await? {
                self.selected.insert(self.hash(copy), copy);
                if self.selected.len() > COPIES {
                    self.selected.pop_last();
                }
            }

            self.position = match last {
                Some(last) => Some((shard, last)),
                None if shard.0 < shards => {
                    Some((GroupId(shard.0 + 1), first_location(start.backend)))
                }
                None => None,
            };
        }
        Ok(())
    }

    async fn check(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
    ) -> Result<Verdict, Error> {
        let rows =
            unrecorded_rows(context, Vec::from_iter(self.selected.values().copied())).await?;
        self.selected = rows.iter().map(|(copy, _)| (self.hash(*copy), *copy)).collect();

        let mut checks = pin!(check_copies(context, rows, throttle));
        while let Some(CheckedCopy { location, size_bytes, is_damaged }) = checks.next().await {
            self.selected.remove(&self.hash(location));
            if is_damaged {
                context.targets.damaged.request_repair(location);
                self.damaged_files.insert(file_of(location, size_bytes));
            }

            if self.damaged_files.len() >= DAMAGED_FILES_MIN {
                return Ok(Verdict::Widespread);
            }
        }

        if self.selected.is_empty() {
            Ok(Verdict::Isolated { reported_at: self.reported_at })
        } else {
            Ok(Verdict::Pending)
        }
    }

    /// Each sample selects other copies, and a simulation still repeats exactly.
    fn hash(&self, copy: Location) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one((self.reported_at.0, copy))
    }
}

/// The current rows of the copies that are still needed. A copy that repair could not replace is left out: health
/// already reports it, and it would trigger endless checks of the whole disk.
async fn unrecorded_rows(
    context: &DataContext,
    copies: Vec<Location>,
) -> Result<Vec<(Location, BlobRow)>, Error> {
    let catalog = context.proposer.catalog();

    let mut rows = Vec::new();
    for copy in copies {
        if !damage_records::is_recorded(catalog, copy).await? {
            let row = queries::blob_row(catalog, Consistency::Stale, copy).await?;
            rows.extend(row.map(|row| (copy, row)));
        }
    }
    needed_rows(context, rows).await
}
