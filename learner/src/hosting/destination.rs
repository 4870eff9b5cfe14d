//! The storage classes that data could move to, and how a version would use such a class and the own disks in front of
//! it.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::{Book, Tier};

use crate::bill::stored::Replayed;
use crate::hosting::occupancy::Occupancy;
use crate::hosting::quantities::{Quantities, StoreAccess, byte_seconds};
use crate::hosting::{Inputs, providers};
use crate::lifecycle::due_s;
use crate::objects::history::{Life, Window};
use crate::provider::Provider;

/// The ages at which objects may move from own disks to a cloud.
const AGES_DAYS: [u32; 2] = [30, 90];

/// A storage class that objects could move to.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    pub book: &'a Book,
    pub tier: usize,
    /// New objects stay on own disks until this age. None: they are written here directly.
    pub after_days: Option<u32>,
}

/// The use of a destination, and of the own disks in front of it.
#[derive(Clone, Default)]
pub struct Split {
    pub disk_byte_seconds: u128,
    /// The bytes that are deleted before they move.
    pub disk_deleted_bytes: u128,
    /// One copy of what is on the disks, and what backups retain there.
    pub occupancy: Occupancy,
    pub cloud: Quantities,
    /// The reads that reach the cloud once the young objects from before the log are on the disks too.
    pub settled_reads: Quantities,
}

/// A version after a move, with the expirations that it has today.
#[derive(Clone, Copy)]
pub struct MovedVersion<'a> {
    pub replayed: &'a Replayed,
    pub noncurrent_s: Option<u64>,
    /// Whether the log records its end. Otherwise a rule decides it.
    pub is_end_logged: bool,
}

/// The default class of each other provider. Behind own disks, also each instant-access class of the
/// current provider.
pub fn all(inputs: Inputs<'_>) -> Vec<Destination<'_>> {
    let Inputs { book, providers: others, .. } = inputs;
    let mut destinations: Vec<Destination<'_>> =
        others.iter().map(|book| Destination { book, tier: book.hot, after_days: None }).collect();

    let is_plain = |tier: &usize| {
        let tier = &book.tiers[*tier];
        tier.restore.is_none() && tier.native.is_none() && !tier.is_excluded
    };
    let current_classes = (0..book.tiers.len()).filter(is_plain).map(|tier| (book, tier));
    let classes = others.iter().map(|book| (book, book.hot)).chain(current_classes);

    for (book, tier) in classes.filter(|(book, _)| providers::is_cloud(book)) {
        destinations.extend(AGES_DAYS.map(|days| Destination {
            book,
            tier,
            after_days: Some(days),
        }));
    }
    destinations
}

impl<'a> Destination<'a> {
    pub fn class(&self) -> &'a Tier {
        &self.book.tiers[self.tier]
    }

    pub fn billed_bytes(&self, size_bytes: u64) -> u64 {
        let class = self.class();
        size_bytes.max(class.billed_bytes_min).saturating_add(class.overhead_bytes)
    }

    /// When a version that is written after the move arrives here. None: it stays on own disks.
    pub fn due_s(&self, life: &Life, noncurrent_s: Option<u64>) -> Option<u64> {
        let Some(days) = self.after_days else { return Some(life.created_s) };

        // A cluster's lifecycle rules have Amazon's minimum size.
        if life.size_bytes < Provider::Amazon.bytes_min() {
            return None;
        }

        let current_s = due_s(life.created_s, days);
        let replaced_s = noncurrent_s.filter(|at_s| *at_s <= current_s);
        Some(replaced_s.map_or(current_s, |at_s| due_s(at_s, days)))
    }

    /// The time for which a version that is here from `arrival_s` on is billed beyond its storage in the log.
    fn early_deletion_s(&self, version: MovedVersion<'_>, arrival_s: u64) -> u64 {
        let Replayed { life, end_s, .. } = version.replayed;
        let Some((due_s, end_s)) = self.due_s(life, version.noncurrent_s).zip(*end_s) else {
            return 0;
        };
        let Some(stay_s) = end_s.checked_sub(due_s) else { return 0 };
        let missing_s = (u64::from(self.class().min_duration_days) * DAY_S).saturating_sub(stay_s);

        if version.is_end_logged || stay_s == 0 {
            return if life.has_ended { missing_s } else { 0 };
        }

        // A short log contains few of the expirations, so their fees are spread over the time in which they accrue.
        let charged_s = life.until_s.saturating_sub(arrival_s.max(due_s));
        (u128::from(missing_s) * u128::from(charged_s) / u128::from(stay_s)) as u64
    }
}

impl Split {
    /// `retention_s` is how long backups retain deleted data.
    pub fn add(
        &mut self,
        version: MovedVersion<'_>,
        destination: &Destination<'_>,
        retention_s: u64,
        window: Window,
    ) {
        let Replayed { life, end_s, .. } = version.replayed;

        // A migration moves existing objects to the destination directly.
        let starts_on_disks = life.is_new && destination.after_days.is_some();
        let due_s = if starts_on_disks {
            destination.due_s(life, version.noncurrent_s)
        } else {
            Some(life.from_s)
        };
        let arrival_s = due_s.filter(|at_s| !starts_on_disks || *at_s < life.until_s);

        if starts_on_disks {
            let until_s = arrival_s.unwrap_or(life.until_s);
            self.disk_byte_seconds += byte_seconds(life.size_bytes, life.from_s, until_s);

            // The space may be freed after the log.
            let left_s = due_s.map(|at_s| end_s.map_or(at_s, |end_s| end_s.min(at_s)));
            let left_s = left_s.or(life.has_ended.then_some(life.until_s));
            let freed_s = left_s.map_or(life.until_s, |left_s| left_s + retention_s);
            self.occupancy.add(life.size_bytes, life.from_s..freed_s, window);
        }

        let Some(arrival_s) = arrival_s else {
            self.disk_deleted_bytes += u128::from(if life.has_ended { life.size_bytes } else { 0 });
            return;
        };

        let billed_bytes = destination.billed_bytes(life.size_bytes);
        let billed_until_s = life.until_s + destination.early_deletion_s(version, arrival_s);

        self.cloud.byte_seconds += byte_seconds(billed_bytes, arrival_s, billed_until_s);

        let access = match destination.after_days {
            Some(_) => StoreAccess::ThroughCluster,
            None => StoreAccess::Direct,
        };
        self.cloud.add_requests(life, arrival_s, window, access);

        let is_dated = life.created_s < window.from_s;
        let settled_s = destination.due_s(life, version.noncurrent_s).filter(|_| is_dated);
        self.settled_reads.add_requests(life, settled_s.unwrap_or(arrival_s), window, access);
    }

    pub fn merge(&mut self, other: &Self) {
        self.disk_byte_seconds += other.disk_byte_seconds;
        self.disk_deleted_bytes += other.disk_deleted_bytes;
        self.occupancy.merge(&other.occupancy);
        self.cloud.merge(&other.cloud);
        self.settled_reads.merge(&other.settled_reads);
    }
}
