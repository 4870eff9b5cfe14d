//! Determines when a noncurrent version is permanently deleted today. The log decides if it records the deletion, and
//! otherwise the rules, the locks and the inventories do.

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::lifecycle::noncurrent::VersionTimes;
use crate::lifecycle::{Lifecycle, due_s};
use crate::logs::versions::LAG_S;
use crate::logs::versions::buckets::BucketVersions;
use crate::logs::versions::history::{KeyVersions, KnownVersion};
use crate::logs::{Log, TIME_MAX_S};
use crate::objects::points::end_of_day;

/// The most versions that one version of the log stands for.
const PREDECESSORS_MAX: usize = 32;

/// A rule that keeps more of the newest versions counts as keeping all. Amazon allows no more.
const NEWER_VERSIONS_MAX: u32 = 100;

/// What the versions of each bucket show about deletions that no input records.
#[derive(Debug)]
pub struct Retention<'a> {
    log: &'a Log,
    buckets: BTreeMap<u32, Observed>,
}

/// A noncurrent version, and the current rules of its bucket.
#[derive(Clone, Copy, Debug)]
pub struct Noncurrent<'a> {
    pub bucket: u32,
    pub key: &'a str,
    pub size_bytes: u64,
    pub times: VersionTimes<'a>,
    /// None: a rule made it noncurrent, and no input has it.
    pub known: Option<&'a KnownVersion>,
    pub rules: &'a Lifecycle,
}

#[derive(Debug, Default)]
struct Observed {
    /// The bytes of the dated versions, and the time for which each byte was current.
    dated_bytes: u128,
    current_byte_seconds: u128,
    /// The longest time for which a listed version had been noncurrent.
    oldest_s: u64,
    /// The bytes that are missing from an inventory although no known rule expires them, and the shortest time for
    /// which one of them had been noncurrent by then.
    missing_bytes: u128,
    missing_after_s: Option<u64>,
    /// The listed bytes that no known rule expires, by the days for which they had been noncurrent.
    listed_bytes_by_days: BTreeMap<u64, u128>,
    /// The days after which versions are deleted, if the missing and the listed ones agree on that.
    usual_days: Option<u32>,
}

impl<'a> Retention<'a> {
    /// `rules` has those of each bucket.
    pub fn observe(log: &'a Log, rules: &[Lifecycle]) -> Result<Self, Error> {
        let mut retention = Self { log, buckets: BTreeMap::new() };

        for key in log.versions.of_accessed_keys().chain(log.versions.of_other_keys()) {
            let key = key?;
            retention.observe_key(&key, &rules[key.bucket as usize]);
        }

        for (bucket, observed) in &mut retention.buckets {
            observed.conclude(rules[*bucket as usize].selected_versions_days);
        }
        Ok(retention)
    }

    fn observe_key(&mut self, key: &KeyVersions, rules: &Lifecycle) {
        let replaced_s = key.replaced_times_s();

        for (index, (known, noncurrent_s)) in key.versions.iter().zip(&replaced_s).enumerate() {
            let times = VersionTimes {
                created_s: known.written_s,
                noncurrent_s: *noncurrent_s,
                newer_s: &replaced_s[index + 1..],
            };
            let version = Noncurrent {
                bucket: key.bucket,
                key: &key.key,
                size_bytes: known.size_bytes.unwrap_or(0),
                times,
                known: Some(known),
                rules,
            };

            if !known.is_undated {
                let observed = self.buckets.entry(key.bucket).or_default();
                let bytes = u128::from(version.size_bytes);
                let byte_seconds = bytes * u128::from(noncurrent_s - known.written_s);

                observed.dated_bytes += bytes;
                observed.current_byte_seconds =
                    observed.current_byte_seconds.saturating_add(byte_seconds);
            }

            let is_dated = !known.is_undated || known.has_accesses;
            if is_dated && known.deleted_s.is_none() {
                self.observe_version(version);
            }
        }
    }

    fn observe_version(&mut self, version: Noncurrent<'_>) {
        let by_rule_s = self.expiry_s(version, version.rules);
        let missing_s = self.missing_s(version);
        let noncurrent_s = version.times.noncurrent_s;
        let bytes = u128::from(version.size_bytes);
        let observed = self.buckets.entry(version.bucket).or_default();

        if let Some(at_s) = missing_s {
            if by_rule_s.is_none_or(|by_rule_s| by_rule_s > at_s + LAG_S) {
                let age_s = at_s - noncurrent_s;
                observed.missing_bytes += bytes;
                observed.missing_after_s =
                    observed.missing_after_s.into_iter().chain([age_s]).min();
            }
        } else if let Some(age_s) =
            version.listed_s().and_then(|at_s| at_s.checked_sub(noncurrent_s))
        {
            observed.oldest_s = observed.oldest_s.max(age_s);
            if by_rule_s.is_none() {
                *observed.listed_bytes_by_days.entry(age_s / DAY_S).or_default() += bytes;
            }
        }
    }

    /// How long the average version of a bucket was current before it was replaced.
    pub fn usual_current_s(&self, bucket: u32) -> u64 {
        let Some(observed) = self.buckets.get(&bucket) else { return 0 };
        observed.current_byte_seconds.checked_div(observed.dated_bytes).unwrap_or(0) as u64
    }

    /// The buckets in which something other than the known rules deletes versions, each with the days after which it
    /// usually does.
    pub fn unexplained_days(&self) -> impl Iterator<Item = (u32, u64)> {
        let missing = self.buckets.iter().filter(|(_, one)| one.missing_after_s.is_some());
        missing.filter_map(|(bucket, one)| Some((*bucket, one.usual_days?.into())))
    }

    /// When a version is deleted if nothing changes, which may be after the log. None: never, as far as is known.
    pub fn end_s(&self, version: Noncurrent<'_>) -> Option<u64> {
        let noncurrent_s = version.times.noncurrent_s;
        if let Some(deleted_s) = version.known.and_then(|known| known.deleted_s) {
            return Some(deleted_s.max(noncurrent_s));
        }

        let observed = self.buckets.get(&version.bucket);
        let by_rule_s = self.expiry_s(version, version.rules);
        let listed_s = version.listed_s();

        let end_s = match self.missing_s(version) {
            // Versions without a date are taken to be the usual stock of their bucket.
            None if version.is_undated() => None,
            Some(at_s) if by_rule_s.is_some_and(|by_rule_s| by_rule_s <= at_s + LAG_S) => by_rule_s,
            Some(at_s) => {
                let kept_days = observed.and_then(Observed::missing_after_days);
                Some(kept_days.map_or(at_s, |days| at_s.min(due_s(noncurrent_s, days))))
            }
            None => by_rule_s.or_else(|| {
                let usual_s = due_s(noncurrent_s, observed?.usual_days?);
                let is_overdue = listed_s.is_some_and(|at_s| at_s > usual_s + LAG_S);
                self.unlocked_s(version, usual_s).filter(|_| !is_overdue)
            }),
        };

        // A version exists at least until its last listing.
        end_s.map(|end_s| end_s.max(listed_s.map_or(0, end_of_day)).max(noncurrent_s))
    }

    /// When the current rules will delete a version that they keep for now as one of the newest, if its key goes on
    /// being replaced at the same interval.
    pub fn expected_end_s(&self, version: Noncurrent<'_>) -> Option<u64> {
        let times = version.times;
        let kept = version.rules.noncurrent.iter().map(|rule| rule.newer_versions).max()?;
        let interval_s = times.noncurrent_s.saturating_sub(times.created_s);
        if kept == 0 || kept > NEWER_VERSIONS_MAX || interval_s == 0 {
            return None;
        }

        let last_s = times.newer_s.last().copied().unwrap_or(times.noncurrent_s);
        let coming_s = (1..).map(|count| last_s + count * interval_s);
        let newer_s: Vec<u64> =
            times.newer_s.iter().copied().chain(coming_s).take(kept as usize).collect();

        let times = VersionTimes { newer_s: &newer_s, ..times };
        self.expiry_s(Noncurrent { times, ..version }, version.rules)
    }

    /// When some rules delete a version, after its lock. None: never.
    pub fn expiry_s(&self, version: Noncurrent<'_>, rules: &Lifecycle) -> Option<u64> {
        let at_s = rules.noncurrent_expiry_s(version.key, version.size_bytes, version.times)?;
        self.unlocked_s(version, at_s)
    }

    /// The first time from `at_s` on at which a version has no lock. None: it has a legal hold.
    pub fn unlocked_s(&self, version: Noncurrent<'_>, at_s: u64) -> Option<u64> {
        match self.locked_until_s(version) {
            Some(TIME_MAX_S..) => None,
            until_s => Some(at_s.max(until_s.map_or(0, end_of_day))),
        }
    }

    /// A version that no inventory lists is taken to have the usual retention of its bucket.
    pub fn locked_until_s(&self, version: Noncurrent<'_>) -> Option<u64> {
        match version.known.and_then(|known| known.listed) {
            Some(listed) => listed.locked_until_s,
            None => Some(version.times.created_s + self.facts(version.bucket)?.retention_s()?),
        }
    }

    /// The first inventory that should have listed a version, and does not.
    fn missing_s(&self, version: Noncurrent<'_>) -> Option<u64> {
        let since_s = version.listed_s().unwrap_or(0).max(version.times.noncurrent_s);
        self.facts(version.bucket)?.inventory_after(version.times.created_s, since_s)
    }

    /// How much earlier each version was that a version of the log stands for.
    ///
    /// Versions from before the log that expired before the inventory are in no input, unless the log records
    /// expirations. They are estimated as if the log had also recurred before its beginning. `accessed_s` is the upload
    /// or the last read of the version.
    pub fn predecessor_shifts_s(
        &self,
        version: Noncurrent<'_>,
        accessed_s: u64,
        end_s: u64,
    ) -> Vec<u64> {
        let log = self.log;
        let VersionTimes { created_s, noncurrent_s, .. } = version.times;
        let Some(facts) = self.facts(version.bucket) else { return Vec::new() };
        let Some(listed_s) = facts.inventories_s.first() else { return Vec::new() };

        // A bucket whose versions are all much younger has not yet expired any.
        let oldest_s = self.buckets.get(&version.bucket).map_or(0, |observed| observed.oldest_s);
        let has_expired_some = has_reached(oldest_s, end_s - noncurrent_s);

        // If a rule has made the version noncurrent, the log shows only its upload.
        let expires_days = version.rules.expires_days(version.key, version.size_bytes);
        let is_hidden_by_rule =
            expires_days.is_some_and(|days| due_s(created_s, days) <= noncurrent_s);
        let (logged_s, last_seen_s) = if is_hidden_by_rule && !facts.logs_expirations {
            (created_s, accessed_s)
        } else {
            (noncurrent_s, noncurrent_s)
        };

        let is_deleted_in_log = version.known.is_some_and(|known| known.deleted_s.is_some());
        let is_of_log = (log.first_s..=log.last_s).contains(&logged_s);
        if is_deleted_in_log || !is_of_log || !has_expired_some || version.is_undated() {
            return Vec::new();
        }

        let period_s = end_of_day(log.last_s) - log.first_s / DAY_S * DAY_S;
        let recorded_until_s = if facts.logs_expirations { log.last_s } else { log.first_s };
        let first = end_s.saturating_sub(*listed_s).div_ceil(period_s).max(1);

        let shifts_s = (first..).map(|periods| periods * period_s).take(PREDECESSORS_MAX);
        let shifts_s =
            shifts_s.take_while(|shift_s| end_s.saturating_sub(*shift_s) > recorded_until_s);
        shifts_s.filter(|shift_s| last_seen_s < log.first_s + shift_s).collect()
    }

    fn facts(&self, bucket: u32) -> Option<&BucketVersions> {
        self.log.versions.versioned(bucket)
    }
}

impl Noncurrent<'_> {
    /// Whether it is unknown since when the version is noncurrent.
    pub fn is_undated(&self) -> bool {
        self.known.is_some_and(|known| known.is_undated && !known.has_accesses)
    }

    fn listed_s(&self) -> Option<u64> {
        Some(self.known?.listed?.at_s)
    }
}

impl Observed {
    /// `selected_days` are those of a rule that may apply to any share of the versions, as by their tags.
    fn conclude(&mut self, selected_days: Option<u32>) {
        // A few missing versions, as after gaps in the log, say nothing about a bucket that keeps older ones.
        let by_missing = self
            .missing_after_days()
            .filter(|days| self.bytes_older_than(*days) < self.missing_bytes);

        // The listed versions end at the age of the rule, although it has deleted none of the log's yet.
        let by_rule = selected_days.filter(|days| {
            self.bytes_older_than(*days) == 0
                && has_reached(self.oldest_s, u64::from(*days) * DAY_S)
        });

        self.usual_days = by_missing.or(by_rule);
    }

    /// A provider's rule counts whole days, and acts at the next midnight.
    fn missing_after_days(&self) -> Option<u32> {
        u32::try_from(self.missing_after_s? / DAY_S).ok()
    }

    /// The listed bytes that an expiration after some days would have deleted by now.
    fn bytes_older_than(&self, days: u32) -> u128 {
        let older = self.listed_bytes_by_days.range(u64::from(days) + LAG_S / DAY_S + 1..);
        older.map(|(_, bytes)| bytes).sum()
    }
}

/// Whether the oldest listed version is close enough to a lifetime that earlier ones have probably expired.
fn has_reached(oldest_s: u64, lifetime_s: u64) -> bool {
    oldest_s + LAG_S >= lifetime_s / 5 * 4
}
