//! Derives from a log which uploads recur after it, and when clients will replace and delete versions.
//!
//! A prefix of up to two levels has its own estimate if it is written throughout the log. The others share that of their
//! parent, because a job may write each run to a new prefix. Objects under different lifecycle rules never share one.
//! Neither do small and large objects, because the number of small ones matters more than their bytes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::GOLDEN_RATIO;
use std::hash::{DefaultHasher, Hash, Hasher};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::survey::Survey;
use crate::bill::retention::Noncurrent;
use crate::bill::stored::StoredVersion;
use crate::error::Error;
use crate::hosting::forecast::lifetimes::{Lifetimes, LogTime, Phase, PhaseEnd, PhaseSums};
use crate::hosting::forecast::recurrence::{Recurrence, SingleBurst, TWO_MONTHS_DAYS};
use crate::lifecycle::due_s;
use crate::lifecycle::noncurrent::VersionTimes;
use crate::logs::TIME_MAX_S;
use crate::provider::Provider;

/// A version is followed through this many equally likely outcomes, if it has at least this part of its group's bytes.
/// For smaller versions, one outcome each averages out.
const OUTCOMES_MAX: u32 = 8;
const LARGE_PART: u128 = 10_000;

/// A second-level prefix with a smaller part of its bucket's bytes has too few objects for an estimate.
const INNER_PART: u128 = 100;

/// A group with a smaller part of all bytes does not make the forecast uncertain.
const NOTABLE_PART: u128 = 10;

pub struct Turnover<'a> {
    survey: &'a Survey<'a>,
    time: LogTime,
    groups: BTreeMap<Group, Habits>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    bucket: u32,
    /// The numbers of its prefix at each level. None: it has all prefixes without an estimate of their own.
    top: Option<usize>,
    inner: Option<usize>,
    /// A hash of the current rules for its prefix.
    rules: u64,
    is_small: bool,
}

/// The sums of one thread.
#[derive(Clone, Debug, Default)]
struct Observed {
    bytes: u128,
    uploads: u128,
    has_expiring_uploads: bool,
    current: PhaseSums,
    noncurrent: PhaseSums,
    /// What clients ended while it was current: permanently, or so that it became noncurrent.
    removed_bytes: u128,
    replaced_bytes: u128,
    /// The noncurrent versions, and those of them that have a newer noncurrent one.
    noncurrent_bytes: u128,
    superseded_bytes: u128,
    /// The objects from before the log of which it has only the deletion, and those of them that have a size.
    vanished: u128,
    vanished_with_size: u128,
}

struct Habits {
    bytes: u128,
    uploads: Option<Recurrence>,
    /// The days with far more uploads than will recur.
    exceptional_days: BTreeSet<u64>,
    current: Option<Lifetimes>,
    noncurrent: Option<Lifetimes>,
    /// Whether clients delete by version ID, which leaves no noncurrent version.
    removes_versions: bool,
    /// Whether keys are replaced again and again, so that no version stays among the newest.
    rewrites_keys: bool,
}

/// When a version stops being current, and when it is permanently deleted.
#[derive(Clone, Copy)]
struct Ends<'v> {
    noncurrent: Option<Noncurrent<'v>>,
    end_s: Option<u64>,
}

impl<'a> Turnover<'a> {
    pub fn observe(survey: &'a Survey<'a>) -> Result<Self, Error> {
        let log = survey.log;
        let time = LogTime { first_s: log.first_s, until_s: survey.window.until_s };
        let mut turnover = Self { survey, time, groups: BTreeMap::new() };

        let shares = survey.each_stored_version(BTreeMap::new, |groups, version| {
            turnover.add(groups.entry(turnover.group_of(version)).or_default(), version);
        })?;

        let mut folders: BTreeMap<Group, Observed> = BTreeMap::new();
        for (group, observed) in shares.iter().flatten() {
            folders.entry(*group).or_default().merge(observed);
        }
        for object in log.vanished.iter().map(|object| log.names.of(*object)) {
            let small = turnover.group(object.bucket, object.key, 0);
            let large = Group { is_small: false, ..small };

            let uploads = |group| folders.get(&group).map_or(0, |observed| observed.uploads);
            let group = if uploads(small) > uploads(large) { small } else { large };
            folders.entry(group).or_default().vanished += 1;
        }

        let mut bucket_bytes: BTreeMap<u32, u128> = BTreeMap::new();
        for (group, observed) in &folders {
            *bucket_bytes.entry(group.bucket).or_default() += observed.bytes;
        }

        let by_top = pooled(&folders, |group, observed| {
            let is_large = observed.bytes * INNER_PART >= bucket_bytes[&group.bucket];
            let is_own = is_large && observed.is_written_throughout(time);
            if is_own { group } else { group.of_top() }
        });
        let groups = pooled(&by_top, |group, observed| {
            if observed.is_written_throughout(time) { group } else { group.of_bucket() }
        });

        turnover.groups = groups.iter().map(|(group, own)| (*group, own.habits(time))).collect();
        Ok(turnover)
    }

    fn group_of(&self, version: &StoredVersion<'_>) -> Group {
        self.group(version.bucket, version.key, version.life.size_bytes)
    }

    fn group(&self, bucket: u32, key: &str, size_bytes: u64) -> Group {
        let (top, inner) = self.survey.folders_of(bucket, key);

        let mut hasher = DefaultHasher::new();
        let rules = self.survey.present.rules[bucket as usize].rules.iter();
        rules
            .filter(|rule| key.starts_with(&rule.prefix))
            .for_each(|rule| rule.origin.hash(&mut hasher));

        Group {
            bucket,
            top: Some(top),
            inner: Some(inner).filter(|inner| *inner != top),
            rules: hasher.finish(),
            is_small: size_bytes < Provider::Amazon.bytes_min(),
        }
    }

    fn habits(&self, version: &StoredVersion<'_>) -> Option<&Habits> {
        let group = self.group_of(version);
        [group, group.of_top(), group.of_bucket()].iter().find_map(|group| self.groups.get(group))
    }

    fn add(&self, observed: &mut Observed, version: &StoredVersion<'_>) {
        let life = &version.life;
        let bytes = u128::from(life.size_bytes.max(1));
        observed.bytes += bytes;
        observed.uploads += u128::from(life.is_new);
        observed.has_expiring_uploads |= life.is_new && version.end_s.is_some();

        let has_vanished = || self.survey.log.vanished.binary_search(&life.object).is_ok();
        observed.vanished_with_size += u128::from(!life.is_new && has_vanished());

        if let Some(phase) = self.current_phase(version) {
            observed.current.add(phase, bytes, life.is_new, self.time);

            if let PhaseEnd::ByClient(_) = phase.end {
                let is_kept = version.noncurrent.is_some();
                observed.replaced_bytes += if is_kept { bytes } else { 0 };
                observed.removed_bytes += if is_kept { 0 } else { bytes };
            }
        }

        let Some(noncurrent) = version.noncurrent else { return };
        if let Some(phase) = self.noncurrent_phase(version, noncurrent) {
            let is_new = phase.start_s.is_some_and(|start_s| start_s > self.time.first_s);
            observed.noncurrent.add(phase, bytes, is_new, self.time);

            observed.noncurrent_bytes += bytes;
            observed.superseded_bytes +=
                if noncurrent.times.newer_s.is_empty() { 0 } else { bytes };
        }
    }

    /// None: the version was not current during the log.
    fn current_phase(&self, version: &StoredVersion<'_>) -> Option<Phase> {
        let life = &version.life;
        let rules = &self.survey.present.rules[version.bucket as usize];
        let until_s = current_until_s(version);
        if !life.is_new && until_s.is_some_and(|at_s| at_s <= self.time.first_s) {
            return None;
        }

        let expires_days = rules.expires_days(version.key, life.size_bytes);
        let expires_s = expires_days.map(|days| due_s(life.created_s, days));
        let is_dated = life.is_new || life.created_s < self.time.first_s;

        Some(Phase {
            start_s: is_dated.then_some(life.created_s),
            end: self.phase_end(until_s, expires_s),
        })
    }

    /// None: the version was not noncurrent during the log.
    fn noncurrent_phase(
        &self,
        version: &StoredVersion<'_>,
        noncurrent: Noncurrent<'_>,
    ) -> Option<Phase> {
        let start_s = noncurrent.times.noncurrent_s;
        let is_over = version.end_s.is_some_and(|at_s| at_s <= self.time.first_s);
        if is_over || start_s > self.survey.log.last_s {
            return None;
        }

        // Deletions that only an inventory shows already have an estimate, which gives later versions their ends.
        let is_logged = noncurrent.known.is_some_and(|known| known.deleted_s.is_some());
        let by_rule_s = self.survey.replay().retention.expiry_s(noncurrent, noncurrent.rules);
        let expires_s = if is_logged { by_rule_s } else { version.end_s };

        Some(Phase {
            start_s: (!noncurrent.is_undated()).then_some(start_s),
            end: self.phase_end(version.end_s, expires_s),
        })
    }

    /// `expires_s` is when a rule would end the phase.
    fn phase_end(&self, until_s: Option<u64>, expires_s: Option<u64>) -> PhaseEnd {
        match until_s.filter(|at_s| *at_s <= self.survey.log.last_s) {
            None => PhaseEnd::AfterLog,
            Some(at_s) if expires_s.is_some_and(|due_s| due_s <= at_s + DAY_S) => {
                PhaseEnd::ByRule(at_s)
            }
            Some(at_s) => PhaseEnd::ByClient(at_s),
        }
    }

    /// How often the upload of a version recurs in each day after the log. None: never.
    pub fn repetitions_per_day(&self, version: &StoredVersion<'_>) -> Option<f64> {
        let uploads = self.habits(version).filter(|_| version.life.is_new)?.uploads.as_ref()?;
        uploads.repetitions_per_day(version.life.created_s / DAY_S)
    }

    /// Whether later uploads will take the place of a version, and be read as it is.
    pub fn is_renewed(&self, version: &StoredVersion<'_>) -> bool {
        let Some(habits) = self.habits(version) else { return false };
        let is_exceptional = habits.exceptional_days.contains(&(version.life.created_s / DAY_S));

        habits.uploads.is_some() && !(version.life.is_new && is_exceptional)
    }

    /// Whether a notable part of the data is taken to be replaced by a job of which the log has one run.
    pub fn has_single_run(&self) -> bool {
        let is_single =
            |habits: &&Habits| habits.uploads.as_ref().is_some_and(Recurrence::has_single_run);
        let single_bytes: u128 =
            self.groups.values().filter(is_single).map(|habits| habits.bytes).sum();

        single_bytes * NOTABLE_PART > self.groups.values().map(|habits| habits.bytes).sum()
    }

    /// Calls `each` with the version as clients may end it, and with the probability of that.
    pub fn each_outcome(
        &self,
        version: &StoredVersion<'_>,
        mut each: impl FnMut(&StoredVersion<'_>, f64),
    ) {
        let habits = self.habits(version).filter(|_| !version.life.has_ended);
        let Some(habits) = habits.filter(|habits| habits.ends_versions()) else {
            return each(version, 1.0);
        };

        let is_large = u128::from(version.life.size_bytes) * LARGE_PART >= habits.bytes;
        let count = if is_large { OUTCOMES_MAX } else { 1 };
        let offset = uniform(version);

        let outcomes = Vec::from_iter((0..count).map(|index| {
            self.ends(version, habits, (f64::from(index) + offset) / f64::from(count))
        }));

        for same in outcomes.chunk_by(|one, other| one.times_s() == other.times_s()) {
            let ended = StoredVersion {
                life: Cow::Borrowed(&version.life),
                course: Cow::Borrowed(&version.course),
                noncurrent: same[0].noncurrent,
                end_s: same[0].end_s,
                ..*version
            };
            each(&ended, same.len() as f64 / f64::from(count));
        }
    }

    fn ends<'v>(&'v self, version: &StoredVersion<'v>, habits: &Habits, quantile: f64) -> Ends<'v> {
        let retention = self.survey.replay().retention;
        let mut ends = Ends { noncurrent: version.noncurrent, end_s: version.end_s };

        let until_s = current_until_s(version);
        let is_current = until_s.is_none_or(|at_s| at_s > self.survey.log.last_s);
        let replaced_s = self.end_s(habits.current.as_ref(), version.life.created_s, quantile);
        let replaced_s =
            replaced_s.filter(|at_s| is_current && until_s.is_none_or(|own_s| *at_s < own_s));

        if let Some(replaced_s) = replaced_s {
            let noncurrent =
                self.replaced(version, replaced_s).filter(|_| !habits.removes_versions);
            let end_s =
                noncurrent.map_or(Some(replaced_s), |noncurrent| retention.end_s(noncurrent));
            ends = Ends { noncurrent, end_s };
        }

        let Some(noncurrent) = ends.noncurrent else { return ends };
        if habits.rewrites_keys {
            ends.end_s = ends.end_s.or_else(|| retention.expected_end_s(noncurrent));
        }

        // An irrational factor makes the second quantile independent of the first.
        let quantile = (quantile * f64::from(OUTCOMES_MAX) * GOLDEN_RATIO).fract();
        let deleted_s =
            self.end_s(habits.noncurrent.as_ref(), noncurrent.times.noncurrent_s, quantile);
        let deleted_s = deleted_s.and_then(|at_s| retention.unlocked_s(noncurrent, at_s));

        ends.end_s = ends.end_s.into_iter().chain(deleted_s).min();
        ends
    }

    /// When a client ends a phase that begins at `start_s`, and that has not ended within the log.
    fn end_s(&self, lifetimes: Option<&Lifetimes>, start_s: u64, quantile: f64) -> Option<u64> {
        let age_s = lifetimes?.end_age_s(self.time.until_s.saturating_sub(start_s), quantile)?;
        start_s.checked_add(age_s).filter(|at_s| *at_s < TIME_MAX_S)
    }

    /// None: the bucket keeps no versions.
    fn replaced<'v>(&'v self, version: &StoredVersion<'v>, at_s: u64) -> Option<Noncurrent<'v>> {
        let StoredVersion { bucket, key, .. } = *version;
        self.survey.log.versions.versioned(bucket)?;

        Some(Noncurrent {
            bucket,
            key,
            size_bytes: version.life.size_bytes,
            times: VersionTimes {
                created_s: version.life.created_s,
                noncurrent_s: at_s,
                newer_s: &[],
            },
            known: version.noncurrent.and_then(|noncurrent| noncurrent.known),
            rules: &self.survey.present.rules[bucket as usize],
        })
    }
}

/// Adds the sums of each group to those of its `pool`.
fn pooled(
    groups: &BTreeMap<Group, Observed>,
    pool: impl Fn(Group, &Observed) -> Group,
) -> BTreeMap<Group, Observed> {
    let mut pools: BTreeMap<Group, Observed> = BTreeMap::new();
    for (group, observed) in groups {
        pools.entry(pool(*group, observed)).or_default().merge(observed);
    }
    pools
}

/// When a version stops being current. None: never, as far as is known.
fn current_until_s(version: &StoredVersion<'_>) -> Option<u64> {
    version.noncurrent.map(|noncurrent| noncurrent.times.noncurrent_s).or(version.end_s)
}

/// A number from 0 to below 1 that is the same in every run.
fn uniform(version: &StoredVersion<'_>) -> f64 {
    let mut hasher = DefaultHasher::new();
    (version.key, version.life.created_s).hash(&mut hasher);

    f64::from(hasher.finish() as u32) / (f64::from(u32::MAX) + 1.0)
}

impl Group {
    fn of_top(self) -> Self {
        Self { inner: None, ..self }
    }

    fn of_bucket(self) -> Self {
        Self { top: None, inner: None, ..self }
    }
}

impl Observed {
    fn merge(&mut self, other: &Self) {
        self.bytes += other.bytes;
        self.uploads += other.uploads;
        self.has_expiring_uploads |= other.has_expiring_uploads;
        self.current.merge(&other.current);
        self.noncurrent.merge(&other.noncurrent);
        self.removed_bytes += other.removed_bytes;
        self.replaced_bytes += other.replaced_bytes;
        self.noncurrent_bytes += other.noncurrent_bytes;
        self.superseded_bytes += other.superseded_bytes;
        self.vanished += other.vanished;
        self.vanished_with_size += other.vanished_with_size;
    }

    /// Whether it has uploads in the first and in the last third of the log.
    fn is_written_throughout(&self, time: LogTime) -> bool {
        let days = time.days();
        let third = time.duration_days().div_ceil(3);
        let has_uploads = |from| self.current.begun.range(from..from + third).next().is_some();

        has_uploads(days.start) && has_uploads(days.end - third)
    }

    fn habits(&self, time: LogTime) -> Habits {
        let uploaded_bytes = self.current.begun.values().sum::<u128>() as f64;
        let mean_bytes = uploaded_bytes / self.uploads.max(1) as f64;
        let vanished_bytes =
            self.vanished.saturating_sub(self.vanished_with_size) as f64 * mean_bytes;
        let ended_bytes = self.current.ended_bytes() as f64 + vanished_bytes;

        // A burst is an initial load unless it replaces other data, or a short log cannot show that it does.
        let has_turnover = self.has_expiring_uploads || ended_bytes > 0.0;
        let may_be_monthly = has_turnover && time.duration_days() < TWO_MONTHS_DAYS;
        let is_job = may_be_monthly || ended_bytes * 2.0 >= uploaded_bytes;
        let single = if is_job { SingleBurst::Recurs } else { SingleBurst::IsUnique };

        let uploads = Recurrence::of(&self.current.begun, &time.days(), single);
        let replacements = Recurrence::of(&self.noncurrent.begun, &time.days(), single);
        let exceptional_days =
            uploads.as_ref().map(|own| own.exceptional_days(&self.current.begun));

        Habits {
            bytes: self.bytes,
            current: self.current.lifetimes(uploads.as_ref(), vanished_bytes, time),
            noncurrent: self.noncurrent.lifetimes(replacements.as_ref(), 0.0, time),
            uploads,
            exceptional_days: exceptional_days.unwrap_or_default(),
            removes_versions: self.removed_bytes as f64 + vanished_bytes
                > self.replaced_bytes as f64,
            rewrites_keys: self.superseded_bytes * 3 > self.noncurrent_bytes,
        }
    }
}

impl Habits {
    fn ends_versions(&self) -> bool {
        self.current.is_some() || self.noncurrent.is_some() || self.rewrites_keys
    }
}

impl Ends<'_> {
    fn times_s(&self) -> (Option<u64>, Option<u64>) {
        (self.noncurrent.map(|noncurrent| noncurrent.times.noncurrent_s), self.end_s)
    }
}
