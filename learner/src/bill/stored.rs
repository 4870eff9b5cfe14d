//! Follows each version from its upload to its permanent deletion. In a versioned bucket, that includes its time as a
//! noncurrent version, so that one replay prices its transitions, minimum storage durations and expiration.

use std::borrow::Cow;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::bill::present::{Course, Present};
use crate::bill::retention::{Noncurrent, Retention};
use crate::lifecycle::noncurrent::VersionTimes;
use crate::lifecycle::{Lifecycle, due_s, steps_from_start};
use crate::logs::versions::history::{KeyVersions, KnownVersion};
use crate::logs::{Log, ObjectFacts};
use crate::objects::history::{Life, TierStep, Window};
use crate::pricing::Itinerary;

/// A version under the current rules.
#[derive(Debug)]
pub struct StoredVersion<'a> {
    pub bucket: u32,
    pub key: &'a str,
    /// It ends with the permanent deletion, or with the window.
    pub life: Cow<'a, Life>,
    pub course: Cow<'a, Course>,
    /// Its part in the bill of the current objects. None: that bill lacks it.
    pub current: Option<(&'a Life, &'a Course)>,
    /// None: no input or rule makes it noncurrent.
    pub noncurrent: Option<Noncurrent<'a>>,
    /// When it is permanently deleted, which may be after the window. None: never, as far as is known.
    pub end_s: Option<u64>,
}

/// The charged part of a version under some rules.
#[derive(Debug)]
pub struct Replayed {
    pub life: Life,
    pub itinerary: Itinerary,
    /// As in [`StoredVersion`].
    pub end_s: Option<u64>,
}

/// The inputs that all versions share.
#[derive(Clone, Copy, Debug)]
pub struct Replay<'a> {
    pub log: &'a Log,
    pub book: &'a Book,
    pub present: &'a Present<'a>,
    pub retention: &'a Retention<'a>,
    pub window: Window,
}

/// The current versions of one key, in order.
#[derive(Clone, Copy, Debug)]
pub struct CurrentVersions<'a> {
    pub facts: &'a ObjectFacts<'a>,
    pub lives: &'a [Life],
    pub courses: &'a [Course],
}

impl Replay<'_> {
    /// Calls `each` with every version of a key that has current ones.
    pub fn versions(
        &self,
        current: CurrentVersions<'_>,
        known: Option<&KeyVersions>,
        each: &mut impl FnMut(&StoredVersion<'_>),
    ) {
        let versions = known.map_or(&[][..], |known| &known.versions);
        let replaced_s = known.map(KeyVersions::replaced_times_s).unwrap_or_default();
        let newer_s = |index: usize| replaced_s.get(index + 1..).unwrap_or_default();

        let mut is_linked = vec![false; versions.len()];
        let mut accessed =
            (0..versions.len()).filter(|index| versions[*index].has_accesses).peekable();

        for (life, course) in current.lives.iter().zip(current.courses) {
            while accessed.next_if(|index| versions[*index].written_s < life.from_s).is_some() {}
            let index = accessed.next_if(|index| versions[*index].written_s == life.from_s);
            index.inspect(|index| is_linked[*index] = true);

            let known = index.map(|index| &versions[index]);
            let newer_s = index.map_or(&[][..], newer_s);
            self.continue_current(current.facts, (life, course), (known, newer_s), each);
        }

        if let Some(known) = known {
            for index in (0..versions.len()).filter(|index| !is_linked[*index]) {
                self.known_only(known, &versions[index], newer_s(index), each);
            }
        }
    }

    /// Calls `each` with every noncurrent version of a key without accesses.
    pub fn noncurrent_versions(
        &self,
        key: &KeyVersions,
        each: &mut impl FnMut(&StoredVersion<'_>),
    ) {
        let replaced_s = key.replaced_times_s();

        for (index, known) in key.versions.iter().enumerate() {
            self.known_only(key, known, replaced_s.get(index + 1..).unwrap_or_default(), each);
        }
    }

    fn continue_current(
        &self,
        facts: &ObjectFacts<'_>,
        (life, course): (&Life, &Course),
        (known, newer_s): (Option<&KnownVersion>, &[u64]),
        each: &mut impl FnMut(&StoredVersion<'_>),
    ) {
        let ObjectFacts { bucket, key, .. } = *facts;
        let rules = &self.present.rules[bucket as usize];
        let current = Some((life, course));

        let expires_s =
            rules.expires_days(key, life.size_bytes).map(|days| due_s(life.created_s, days));
        let later_s = known.and_then(|known| known.replaced_s).into_iter().chain(expires_s).min();
        let replaced_s = if life.has_ended {
            Some(life.until_s)
        } else {
            later_s.map(|at_s| at_s.max(life.until_s))
        };

        let is_removed =
            known.and_then(|known| known.deleted_s).is_some_and(|at_s| at_s <= life.until_s);
        let is_kept = self.log.versions.versioned(bucket).is_some() && !is_removed;
        let Some(noncurrent_s) = replaced_s.filter(|_| is_kept) else {
            let life = Cow::Borrowed(life);
            let course = Cow::Borrowed(course);
            return each(&StoredVersion {
                bucket,
                key,
                life,
                course,
                current,
                noncurrent: None,
                end_s: replaced_s,
            });
        };

        let times = VersionTimes { created_s: life.created_s, noncurrent_s, newer_s };
        let version = Noncurrent { bucket, key, size_bytes: life.size_bytes, times, known, rules };

        // The class that an inventory lists for the key is that of a later version.
        let uploaded = &self.book.tiers[course.uploaded].name;
        let mut moves = facts.moves.clone();
        moves.retain(|(at_s, _)| *at_s < noncurrent_s);
        let facts = ObjectFacts { class: Some(uploaded), moves, ..*facts };

        self.replay(version, &facts, life.clone(), current, each);
    }

    /// A version of which the accesses show nothing.
    fn known_only(
        &self,
        key: &KeyVersions,
        known: &KnownVersion,
        newer_s: &[u64],
        each: &mut impl FnMut(&StoredVersion<'_>),
    ) {
        let Some((size_bytes, noncurrent_s)) = known.size_bytes.zip(known.replaced_s) else {
            return;
        };
        if known.written_s > self.log.last_s {
            return;
        }

        let bucket = key.bucket;
        let rules = &self.present.rules[bucket as usize];
        let mut times = VersionTimes { created_s: known.written_s, noncurrent_s, newer_s };

        // If the log has nothing but its deletion, the rule that deleted it and the other versions tell its age.
        if let Some(deleted_s) = known.deleted_s.filter(|_| known.is_undated) {
            if let Some(days) = rules.noncurrent_expiry_days(&key.key, size_bytes) {
                times.noncurrent_s = deleted_s.saturating_sub(u64::from(days) * DAY_S + DAY_S / 2);
            }

            let usual_s = times.noncurrent_s.saturating_sub(self.retention.usual_current_s(bucket));
            times.created_s = times.created_s.min(usual_s);
        }

        let key = key.key.as_str();
        let version = Noncurrent { bucket, key, size_bytes, times, known: Some(known), rules };
        let facts = ObjectFacts {
            bucket,
            key,
            class: None,
            idle_days_max: None,
            moves: Vec::new(),
            renewals: &[],
        };

        let mut life = self.unread_life(size_bytes, times.created_s);
        if let Some(listed) = known.listed {
            life.idle_since_s = listed.idle_since_s(times.created_s);
        }
        self.replay(version, &facts, life, None, each);
    }

    fn replay(
        &self,
        version: Noncurrent<'_>,
        facts: &ObjectFacts<'_>,
        life: Life,
        current: Option<(&Life, &Course)>,
        each: &mut impl FnMut(&StoredVersion<'_>),
    ) {
        let classes = &self.log.classes;
        let listed = version.known.and_then(|known| known.listed);
        let class = listed.and_then(|listed| classes.name(listed.class)).or(facts.class);

        let logged_moves = version.known.iter().flat_map(|known| &known.moves);
        let mut moves = facts.moves.clone();
        moves.extend(logged_moves.filter_map(|(at_s, class)| Some((*at_s, classes.name(*class)?))));
        moves.sort_by_key(|(at_s, _)| *at_s);

        let facts = ObjectFacts { class, moves, ..*facts };
        let end_s = self.retention.end_s(version);
        let listed_s = listed.map(|listed| listed.at_s);
        let accessed_s = life.reads.last().map_or(life.created_s, |read| read.at_s);
        each(&StoredVersion { current, ..self.place(version, &facts, life, listed_s, end_s) });

        let Some(end_s) = end_s.or_else(|| self.retention.expected_end_s(version)) else { return };
        for shift_s in self.retention.predecessor_shifts_s(version, accessed_s, end_s) {
            let times = VersionTimes {
                created_s: version.times.created_s.saturating_sub(shift_s),
                noncurrent_s: version.times.noncurrent_s.saturating_sub(shift_s),
                newer_s: &[],
            };
            let earlier = Noncurrent { times, known: None, ..version };
            let facts = ObjectFacts { moves: Vec::new(), renewals: &[], ..facts };

            let life = self.unread_life(version.size_bytes, times.created_s);
            each(&self.place(earlier, &facts, life, None, Some(end_s - shift_s)));
        }
    }

    fn unread_life(&self, size_bytes: u64, created_s: u64) -> Life {
        Life {
            object: u32::MAX,
            seen_s: created_s.max(self.log.first_s),
            is_new: created_s > self.log.first_s,
            ..Life::lasting(size_bytes, (created_s, created_s), Vec::new())
        }
    }

    /// Extends a life to `end_s`, and finds its tiers under the current rules.
    fn place<'v>(
        &self,
        version: Noncurrent<'v>,
        facts: &ObjectFacts<'_>,
        life: Life,
        listed_s: Option<u64>,
        end_s: Option<u64>,
    ) -> StoredVersion<'v> {
        let Noncurrent { bucket, key, size_bytes, times, rules, .. } = version;
        let mut life = self.until(life, end_s);

        let due = rules.version_steps(self.book, key, size_bytes, times);
        let course = self.present.course(facts, &life, due, listed_s);
        life.present = self.present.starting_tier(&course, &life, self.window.from_s);

        StoredVersion {
            bucket,
            key,
            life: Cow::Owned(life),
            course: Cow::Owned(course),
            current: None,
            noncurrent: Some(version),
            end_s,
        }
    }

    fn until(&self, life: Life, end_s: Option<u64>) -> Life {
        let until_s = self.window.until_s;
        let has_ended = end_s.is_some_and(|end_s| end_s < until_s || end_s <= self.log.last_s);

        Life { until_s: end_s.map_or(until_s, |end_s| end_s.min(until_s)), has_ended, ..life }
    }

    /// A version under the current rules. None: nothing of it is charged.
    pub fn today(&self, version: &StoredVersion<'_>) -> Option<Replayed> {
        let life = version.life.within(self.window)?;
        Some(Replayed { itinerary: version.course.itinerary(&life), life, end_s: version.end_s })
    }

    /// A version if `rules` had replaced those of its bucket when charging began.
    pub fn under(&self, version: &StoredVersion<'_>, rules: &Lifecycle) -> Option<Replayed> {
        let mut replayed = self.today(version)?;

        if let Some(end_s) = self.earlier_end_s(version, rules) {
            let life = self.until(version.life.clone().into_owned(), Some(end_s));
            replayed.life = life.within(self.window)?;
            replayed.itinerary.steps.retain(|step| step.at_s < end_s || step.at_s <= life.from_s);
            replayed.end_s = Some(end_s);
        }

        let since_s = replayed.life.from_s;
        let due = self.due_steps(version, rules, since_s);
        if due != self.due_steps(version, &self.present.rules[version.bucket as usize], since_s) {
            let steps = &mut replayed.itinerary.steps;
            steps.retain(|step| step.at_s < replayed.life.from_s);
            steps.extend(steps_from_start(self.book, &replayed.life, due));
        }
        Some(replayed)
    }

    /// When other rules delete a version, if they do so before the current ones.
    pub fn earlier_end_s(&self, version: &StoredVersion<'_>, rules: &Lifecycle) -> Option<u64> {
        let noncurrent = version.noncurrent?;
        let end_s = self.retention.expiry_s(noncurrent, rules)?;

        let present_s = self.retention.expiry_s(noncurrent, noncurrent.rules);
        let is_earlier = present_s.into_iter().chain(version.end_s).all(|at_s| end_s < at_s);
        is_earlier.then_some(end_s)
    }

    /// When each transition of a version is due under rules that take effect at `since_s`, also after the window.
    pub fn due_steps(
        &self,
        version: &StoredVersion<'_>,
        rules: &Lifecycle,
        since_s: u64,
    ) -> Vec<TierStep> {
        let Life { size_bytes, created_s, .. } = *version.life;

        match version.noncurrent {
            Some(noncurrent) => rules.version_steps_since(
                self.book,
                version.key,
                size_bytes,
                noncurrent.times,
                since_s,
            ),
            None => rules.due_steps(self.book, version.key, size_bytes, created_s),
        }
    }
}
