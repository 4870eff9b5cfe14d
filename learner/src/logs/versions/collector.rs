//! Collects what logs and inventories tell about versions, and sorts it by key.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::error::Error;
use crate::logs::TIME_MAX_S;
use crate::logs::classes::{ClassNumber, StorageClasses};
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::listings::Listing;
use crate::logs::versions::buckets::BucketVersions;
use crate::logs::versions::evidence::{Evidence, KeyId, Row, RowKind, Source, VersionAction};
use crate::logs::versions::history::VersionHistory;
use crate::logs::versions::link::LogTimes;
use crate::logs::versions::resolver::VersionResolver;
use crate::spill::sorter::Sorter;

/// How much evidence is sorted in memory: some 35 MB, and 300 with the longest keys.
const IN_MEMORY_MAX: usize = 1 << 18;

#[derive(Debug)]
pub struct VersionCollector {
    evidence: Sorter<Evidence>,
    buckets: BTreeMap<u32, BucketVersions>,
    /// When each table of the inventories was listed, if that is known.
    tables_s: Vec<Option<u64>>,
}

/// Where a row of an inventory belongs.
#[derive(Clone, Copy, Debug)]
pub struct RowPlace {
    pub bucket: u32,
    /// None: the log does not name the key.
    pub object: Option<u32>,
    pub class: ClassNumber,
}

impl VersionCollector {
    pub fn new(in_memory_max: usize) -> Self {
        Self {
            evidence: Sorter::new(in_memory_max.min(IN_MEMORY_MAX)),
            buckets: BTreeMap::new(),
            tables_s: Vec::new(),
        }
    }

    pub fn mark_versioned(&mut self, bucket: u32) {
        self.buckets.entry(bucket).or_default().is_versioned = true;
    }

    /// Adds a line of the log. All lines come before the first table.
    pub fn add_logged(&mut self, bucket: u32, evidence: Evidence) -> Result<(), Error> {
        let facts = self.buckets.entry(bucket).or_default();

        if let Source::Log { action, .. } = evidence.source {
            facts.has_actions |= action != VersionAction::Created;
            facts.logs_expirations |= action == VersionAction::Expired;
        }
        self.evidence.push(evidence)
    }

    pub fn begin_table(&mut self, listed_s: Option<u64>) {
        self.tables_s.push(listed_s);
    }

    pub fn add_listed(
        &mut self,
        kind: RowKind,
        listing: Listing<'_>,
        place: RowPlace,
    ) -> Result<(), Error> {
        // A list of current objects matters only if it can show that a deletion meant an older version.
        let has_actions = self.buckets.get(&place.bucket).is_some_and(|facts| facts.has_actions);
        let has_all_versions = listing.version.is_some() || kind != RowKind::Current;
        if !has_all_versions && !has_actions {
            return Ok(());
        }

        let facts = self.buckets.entry(place.bucket).or_default();
        match self.tables_s.last().copied().flatten() {
            Some(listed_s) => facts.inventories_s.extend(has_all_versions.then_some(listed_s)),
            None => {
                facts.has_undated_inventory |= has_all_versions;
                facts.newest_undated_s = facts.newest_undated_s.max(listing.written_s);
            }
        }
        if !has_all_versions && place.object.is_none() {
            return Ok(());
        }

        let fields = listing.version.unwrap_or_default();
        facts.is_versioned |= kind != RowKind::Current || fields.proves_versioning;
        facts.count_retention(listing, fields);

        let unlogged = || KeyId::Unlogged(place.bucket, xxh3_64(listing.key.as_bytes()));
        let needs_key = place.object.is_none() && kind == RowKind::Noncurrent;
        let row = Row {
            kind,
            table: self.tables_s.len() as u64,
            class: place.class,
            noncurrent_s: fields.noncurrent_s,
            locked_until_s: fields.locked_until_s.map(|until_s| until_s.min(TIME_MAX_S)),
            idle_days_max: listing.idle_days_max,
            key: if needs_key { listing.key.into() } else { Box::default() },
        };

        self.evidence.push(Evidence {
            key: place.object.map_or_else(unlogged, KeyId::Logged),
            at_s: listing.written_s,
            id: fields.id,
            size_bytes: Some(listing.size_bytes),
            source: Source::Inventory(row),
        })
    }

    /// Tables without a date are taken to be of the time of their newest version, or else of the end of the log.
    pub fn into_resolver(mut self, first_s: u64, last_s: u64) -> Result<VersionResolver, Error> {
        for facts in self.buckets.values_mut() {
            let listed_s = *facts.newest_undated_s.get_or_insert(last_s);
            facts.inventories_s.extend(facts.has_undated_inventory.then_some(listed_s));
        }

        VersionResolver::new(
            self.evidence.finish()?,
            self.buckets,
            self.tables_s,
            LogTimes { first_s, last_s },
        )
    }

    /// Resolves inventories without a log. Tables without a date are taken to be of `today_s`.
    pub fn finish_without_log(
        mut self,
        today_s: u64,
        classes: &StorageClasses,
        stats: &mut InventoryStats,
    ) -> Result<VersionHistory, Error> {
        self.buckets.values_mut().for_each(|facts| facts.newest_undated_s = None);
        self.into_resolver(today_s, today_s)?.finish(classes, stats)
    }
}
