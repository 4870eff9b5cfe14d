//! Counts the inventory rows that were skipped or are not simulated, and turns these counts into warnings.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::Names;
use crate::logs::locks::LockedBytes;
use crate::logs::reasons::SkipReasons;
use crate::provider::Provider;
use crate::text::{days, size};

/// The log of a bucket begins late if it lacks more than this part of the whole log's period.
const LATE_PART: u64 = 4;

/// Snapshots rule out transitions if they exceed this part of the current bytes.
const SNAPSHOTS_PART: u128 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct InventoryStats {
    /// Files that were read. Without any, there is nothing to warn of.
    pub tables: u64,
    /// The provider, as price books name it. None: the format does not identify it.
    pub provider: Option<String>,
    pub rows: u64,
    /// Rows that could not be read and were skipped.
    pub garbage: u64,
    pub garbage_reasons: SkipReasons,
    pub first_garbage: Option<String>,
    /// Files in the folder of the inventory that are no tables of it.
    pub foreign_files: u64,
    pub first_foreign_file: Option<String>,
    /// Caveats of the format, each listed once.
    pub notes: Vec<&'static str>,
    /// Azure's append and page blobs, which no rule moves.
    pub untiered: u64,
    pub untiered_bytes: u64,
    /// The noncurrent versions of the latest inventory of each bucket.
    #[serde(rename = "former_versions")]
    pub noncurrent_versions: u64,
    #[serde(rename = "former_bytes")]
    pub noncurrent_bytes: u64,
    /// The same bytes by storage class, with the name that its provider gives it. The name is empty
    /// if the inventory does not state it.
    #[serde(rename = "former_classes")]
    pub noncurrent_classes: BTreeMap<String, u64>,
    #[serde(skip)]
    pub locked: LockedBytes,
    /// Whether an inventory would list noncurrent versions.
    #[serde(skip)]
    pub shows_versions: bool,
    /// The bytes of Azure's snapshots, and of the current objects in tables.
    #[serde(skip)]
    pub snapshot_bytes: u128,
    #[serde(skip)]
    pub current_bytes: u128,
    /// Whether an inventory has a field for the end of a retention period.
    #[serde(skip)]
    pub shows_locks: bool,
    /// Whether a folder has inventories that were not read, because it also has newer ones.
    #[serde(skip)]
    pub has_older_manifests: bool,
    /// The first Azure storage account that the log or an inventory names.
    #[serde(skip)]
    pub account: Option<String>,
    /// When the table that is being read was listed.
    #[serde(skip)]
    pub table_listed_s: Option<u64>,
    /// Objects written after the end of the log.
    pub later: u64,
    pub later_bytes: u64,
    /// Buckets that the log has too.
    pub buckets_in_log: u64,
    /// Buckets without any request in the log. All their objects count as never read.
    pub buckets_elsewhere: u64,
    pub first_bucket_elsewhere: Option<String>,
    #[serde(skip)]
    pub unlogged_buckets: BTreeSet<String>,
    /// The buckets whose first access is long after the start of the log, with the days between.
    #[serde(skip)]
    pub late_buckets: BTreeMap<String, u64>,
}

impl InventoryStats {
    /// Azure bills a snapshot in full once the tier of its blob is set, so a transition may then add to the cost.
    pub fn has_many_snapshots(&self) -> bool {
        self.snapshot_bytes * SNAPSHOTS_PART > self.current_bytes
    }

    /// Fails if an earlier input is of another Azure storage account. Containers of the same name would count as one.
    pub fn check_account(&mut self, account: &str) -> Result<(), Error> {
        let first = self.account.get_or_insert_with(|| account.to_owned());
        if first.eq_ignore_ascii_case(account) {
            return Ok(());
        }

        Err(Error::TwoAccounts { first: first.clone(), second: account.to_owned() })
    }

    /// Of several inventories, the first one that identifies a provider counts.
    pub(super) fn set_provider(&mut self, provider: Provider) {
        self.provider.get_or_insert_with(|| provider.name().to_owned());
    }

    pub(super) fn note(&mut self, note: &'static str) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    pub(super) fn count_untiered(&mut self, size_bytes: u64) {
        self.untiered += 1;
        self.untiered_bytes = self.untiered_bytes.saturating_add(size_bytes);
    }

    pub(super) fn count_garbage(&mut self, text: &str, why: &'static str) {
        self.rows += 1;
        self.garbage += 1;
        self.garbage_reasons.count(why);
        self.first_garbage.get_or_insert_with(|| text.to_owned());
    }

    pub(super) fn count_later(&mut self, size_bytes: u64) {
        self.later += 1;
        self.later_bytes = self.later_bytes.saturating_add(size_bytes);
    }

    /// `listed` are the buckets of the inventory. The first `logged` buckets are in the log too.
    pub(super) fn count_buckets(&mut self, names: &Names, listed: &BTreeSet<u32>, logged: usize) {
        self.buckets_in_log =
            listed.iter().filter(|bucket| (**bucket as usize) < logged).count() as u64;
        self.buckets_elsewhere = listed.len() as u64 - self.buckets_in_log;
        self.first_bucket_elsewhere = names.buckets.get(logged).cloned();
        self.unlogged_buckets = names.buckets.iter().skip(logged).cloned().collect();
    }

    /// `first_access_s` has the listed buckets that the log accesses.
    pub(super) fn find_late_buckets(
        &mut self,
        names: &Names,
        first_access_s: &BTreeMap<u32, u64>,
        (first_s, last_s): (u64, u64),
    ) {
        for (bucket, at_s) in first_access_s {
            let missing_s = at_s.saturating_sub(first_s);
            let is_late = missing_s >= DAY_S && missing_s * LATE_PART > last_s - first_s;

            if is_late && names.buckets.len() > 1 {
                self.late_buckets
                    .insert(names.buckets[*bucket as usize].clone(), missing_s / DAY_S);
            }
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.tables > 0 && self.rows == 0 {
            warnings.push("the inventory is empty: it lists no object".to_owned());
        }
        if let Some(row) = &self.first_garbage {
            warnings.push(format!(
                "{} of {} rows of the inventory were skipped, {}; the first is {row:?}",
                self.garbage, self.rows, self.garbage_reasons
            ));
        }
        if let Some(path) = &self.first_foreign_file {
            warnings.push(format!(
                "{} files beside the inventory have no columns Bucket, Key and Size and were skipped; the first is {path}",
                self.foreign_files
            ));
        }
        warnings.extend(self.notes.iter().map(|note| (*note).to_owned()));
        if self.untiered > 0 {
            warnings.push(format!(
                "{} blobs ({}) are append or page blobs, which Azure moves to no other tier: they \
                 are not counted unless the log names them",
                self.untiered,
                size(self.untiered_bytes.into())
            ));
        }
        if let Some(bucket) = &self.first_bucket_elsewhere {
            warnings.push(match self.buckets_in_log {
                0 => format!(
                    "the inventory and the log have no bucket in common: the inventory lists {bucket:?}; is it that of another bucket?"
                ),
                _ => format!(
                    "the log has no request to {} of the inventory's buckets, such as {bucket:?}: all that is there counts as never read",
                    self.buckets_elsewhere
                ),
            });
        }
        if let Some((bucket, missing_days)) = self.late_buckets.first_key_value() {
            warnings.push(format!(
                "the log of {} of the buckets begins late, such as that of {bucket:?} after {}: their \
                 reads may be understated, so they get no rule with retrieval fees; simulate them separately",
                self.late_buckets.len(),
                days(*missing_days)
            ));
        }
        if self.later > 0 {
            warnings.push(format!(
                "{} objects ({}) were written after the end of the log and are not counted",
                self.later,
                size(self.later_bytes.into())
            ));
        }
        warnings
    }
}
