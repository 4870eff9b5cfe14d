//! Evaluates a bucket's lifecycle rules: which versions and uploads expire or move to another tier, and when. Actions
//! are due at midnight UTC, as at AWS. The state machine checks each one again against the group's time.

#[cfg(test)]
mod tests;

use crate::catalog::{ListedUpload, ListedVersion};
use crate::command::Expiring;
use crate::name::ObjectKey;
use crate::object::{Version, VersionEntry};
use crate::row::archive_class;
use crate::row::lifecycle::{LifecycleFilter, LifecycleRule, LifecycleTransition};
use crate::state::guard;
use crate::time::TimeMs;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Smaller objects stay where they are, unless a rule asks for a size. So does AWS, since moving
/// them costs more than it saves.
const TRANSITION_BYTES_MIN: u64 = 128 * 1024;

/// Something that the rules expire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    pub key: ObjectKey,
    pub what: Expiring,
    /// From when on.
    pub due: TimeMs,
    /// The tags in the rule's filter. The object expires only if it still has them then.
    pub tags: Vec<(String, String)>,
    pub size_bytes: u64,
    /// The tier that the object was last sent to. Empty: none.
    pub tier: String,
}

/// A transition that is due.
#[derive(Clone, Copy, Debug)]
pub struct DueTransition<'a> {
    pub due: TimeMs,
    pub transition: &'a LifecycleTransition,
    /// The tags that the rule asks for.
    pub tags: &'a [(String, String)],
}

/// The day that a time is in. Nothing new expires before the next one.
pub fn day(time: TimeMs) -> u64 {
    time.0 / DAY_MS
}

/// AWS rounds up to the next midnight UTC.
fn midnight_after(start: TimeMs, days: u32) -> TimeMs {
    let end = day(start.plus_ms(u64::from(days).saturating_mul(DAY_MS)));
    TimeMs(end.saturating_add(1).saturating_mul(DAY_MS))
}

impl LifecycleFilter {
    fn has_key(&self, key: &ObjectKey) -> bool {
        self.prefix.as_ref().is_none_or(|prefix| key.as_str().starts_with(prefix))
    }

    /// Whether only the key counts. Markers and uploads have neither tags nor a size.
    fn is_of_keys(&self) -> bool {
        self.tags.is_empty() && self.larger_than.is_none() && self.smaller_than.is_none()
    }

    fn has_entry(&self, key: &ObjectKey, entry: &VersionEntry) -> bool {
        match entry {
            VersionEntry::DeleteMarker(_) => self.has_key(key) && self.is_of_keys(),
            VersionEntry::Object(version) => self.has_object(key, version),
        }
    }

    fn has_object(&self, key: &ObjectKey, version: &Version) -> bool {
        let size = version.size_bytes;
        self.has_key(key)
            && self.tags.iter().all(|tag| version.attributes.tags.contains(tag))
            && self.larger_than.is_none_or(|than| size > than)
            && self.smaller_than.is_none_or(|than| size < than)
    }
}

impl LifecycleTransition {
    /// When it applies to something that was written or replaced at a time.
    fn due(&self, start: TimeMs) -> Option<TimeMs> {
        self.days.map(|days| midnight_after(start, days)).or(self.at)
    }
}

fn enabled(rules: &[LifecycleRule]) -> impl Iterator<Item = &LifecycleRule> {
    rules.iter().filter(|rule| rule.is_enabled)
}

/// When a current object expires, and by which rule: the first one to come.
pub fn expiry<'a>(
    rules: &'a [LifecycleRule],
    key: &ObjectKey,
    version: &Version,
) -> Option<(TimeMs, &'a LifecycleRule)> {
    enabled(rules)
        .filter(|rule| rule.filter.has_object(key, version))
        .filter_map(|rule| {
            let after = rule.expire_days.map(|days| midnight_after(version.modified, days));
            Some((after.or(rule.expire_at)?, rule))
        })
        .min_by_key(|(due, _)| *due)
}

/// An unfinished upload, if it is old enough.
pub fn expired_upload(
    rules: &[LifecycleRule],
    listed: &ListedUpload,
    now: TimeMs,
) -> Option<Expired> {
    let of_key = enabled(rules).filter(|rule| rule.filter.has_key(&listed.key));
    let due = of_key
        .filter_map(|rule| Some(midnight_after(listed.upload.created, rule.upload_days?)))
        .min()?;
    let (key, what) = (listed.key.clone(), Expiring::Upload(listed.id));
    (due <= now).then_some(Expired {
        key,
        what,
        due,
        tags: Vec::new(),
        size_bytes: 0,
        tier: String::new(),
    })
}

/// Finds expired versions in a list of all versions, in the order of ListObjectVersions.
#[derive(Debug)]
pub struct VersionScan<'a> {
    rules: &'a [LifecycleRule],
    now: TimeMs,
    key: Option<ObjectKey>,
    /// When the next newer version of the key was written, which made this one noncurrent.
    replaced: TimeMs,
    /// How many newer versions of the key are noncurrent too.
    noncurrent: u32,
    /// A delete marker that expires, unless an older version of its key follows.
    lone_marker: Option<Expired>,
    /// See [`Self::looking_ahead_from`].
    hides_from: Option<TimeMs>,
}

impl<'a> VersionScan<'a> {
    pub fn new(rules: &'a [LifecycleRule], now: TimeMs) -> Self {
        let (key, replaced, noncurrent) = (None, TimeMs(0), 0);
        Self { rules, now, key, replaced, noncurrent, lone_marker: None, hides_from: None }
    }

    /// For a preview of a versioned bucket whose rules run daily from `start` on. An expired object then becomes
    /// noncurrent, so it and the older versions of its key may expire permanently before the time of the scan.
    pub fn looking_ahead_from(self, start: TimeMs) -> Self {
        Self { hides_from: Some(start), ..self }
    }

    /// Takes the next line of the list, and adds what has expired to `found`.
    pub fn add(&mut self, listed: &ListedVersion, found: &mut Vec<Expired>) {
        let ListedVersion { key, entry, latest } = listed;
        if self.key.as_ref() == Some(key) {
            self.lone_marker = None;
        } else {
            found.extend(self.lone_marker.take());
            self.key = Some(key.clone());
            self.noncurrent = 0;
        }
        match (latest, entry) {
            (true, VersionEntry::Object(version)) => {
                let due = expiry(self.rules, key, version);
                let expired = self.expired(listed, Expiring::Current(version.id), due);
                found.extend(expired.map(|expired| self.after_hiding(listed, expired)));
            }
            (true, VersionEntry::DeleteMarker(marker)) => {
                let due = enabled(self.rules)
                    .filter(|rule| rule.filter.has_entry(key, entry))
                    .filter_map(|rule| match rule.expires_markers {
                        true => Some((marker.modified, rule)),
                        false => Some((midnight_after(marker.modified, rule.expire_days?), rule)),
                    });
                let due = due.min_by_key(|(due, _)| *due);
                self.lone_marker = self.expired(listed, Expiring::Marker(marker.id), due);
            }
            (false, _) => {
                let due = self.noncurrent_until(key, entry);
                found.extend(self.expired(listed, Expiring::Noncurrent(entry.id()), due));
                self.noncurrent = self.noncurrent.saturating_add(1);
            }
        }
        self.replaced = entry.modified();
    }

    /// What has become of an expired current object by the time of the scan.
    fn after_hiding(&mut self, listed: &ListedVersion, expired: Expired) -> Expired {
        let Some(start) = self.hides_from else { return expired };

        self.replaced = expired.due.max(start);
        let due = self.noncurrent_until(&listed.key, &listed.entry);
        self.noncurrent = self.noncurrent.saturating_add(1);

        self.expired(listed, Expiring::Noncurrent(listed.entry.id()), due).unwrap_or(expired)
    }

    /// Ends the list.
    pub fn finish(self, found: &mut Vec<Expired>) {
        found.extend(self.lone_marker);
    }

    /// The tier that the rules require for the next listed version, with the due time and the rule's tags. The last
    /// transition that is due wins. Call this before `add`.
    pub fn destination(&self, listed: &ListedVersion) -> Option<DueTransition<'a>> {
        let VersionEntry::Object(version) = &listed.entry else { return None };
        let is_meant = |rule: &&LifecycleRule| rule.filter.has_object(&listed.key, version);
        let is_large = |rule: &LifecycleRule, transition: &LifecycleTransition| {
            let LifecycleFilter { larger_than, smaller_than, .. } = rule.filter;
            larger_than.is_some()
                || smaller_than.is_some()
                || version.size_bytes >= TRANSITION_BYTES_MIN
                || rule.archives_small && archive_class(&transition.storage_class).is_some()
        };
        let transitions = enabled(self.rules).filter(is_meant).flat_map(|rule| {
            let of_rule = match listed.latest {
                true => &rule.transitions,
                false => &rule.noncurrent_transitions,
            };
            let large = of_rule.iter().filter(move |transition| is_large(rule, transition));
            large.map(|transition| (transition, rule.filter.tags.as_slice()))
        });
        let start = if listed.latest { version.modified } else { self.replaced };
        transitions
            .filter(|(transition, _)| listed.latest || self.noncurrent >= transition.kept_versions)
            .filter_map(|(transition, tags)| {
                Some(DueTransition { due: transition.due(start)?, transition, tags })
            })
            .filter(|found| found.due <= self.now)
            .max_by_key(|found| found.due)
    }

    fn noncurrent_until(
        &self,
        key: &ObjectKey,
        entry: &VersionEntry,
    ) -> Option<(TimeMs, &'a LifecycleRule)> {
        if let VersionEntry::Object(version) = entry
            && guard::check_removal(version, self.now, false).is_err()
        {
            return None;
        }
        enabled(self.rules)
            .filter(|rule| self.noncurrent >= rule.kept_versions)
            .filter(|rule| rule.filter.has_entry(key, entry))
            .filter_map(|rule| Some((midnight_after(self.replaced, rule.noncurrent_days?), rule)))
            .min_by_key(|(due, _)| *due)
    }

    fn expired(
        &self,
        listed: &ListedVersion,
        what: Expiring,
        due: Option<(TimeMs, &LifecycleRule)>,
    ) -> Option<Expired> {
        let (due, rule) = due.filter(|(due, _)| *due <= self.now)?;
        let sent = match &listed.entry {
            VersionEntry::Object(version) => version.tiered.as_ref(),
            VersionEntry::DeleteMarker(_) => None,
        };
        Some(Expired {
            key: listed.key.clone(),
            what,
            due,
            tags: rule.filter.tags.clone(),
            size_bytes: listed.entry.size_bytes(),
            tier: sent.map(|sent| sent.tier.clone()).unwrap_or_default(),
        })
    }
}
