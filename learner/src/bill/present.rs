//! Reconstructs the tier that each object is actually in, and its earlier moves, as the baseline of a simulation. It
//! combines the transitions in the access log, the bucket's current lifecycle rules, and a dated inventory.

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::lifecycle::file::LifecycleFile;
use crate::lifecycle::{Lifecycle, descent, due_s};
use crate::logs::listings::idle_since_s;
use crate::logs::{Log, ObjectFacts, Renewal};
use crate::objects::history::{Life, TierStep};
use crate::objects::points::end_of_day;
use crate::pricing::{Itinerary, is_colder};

/// Providers apply a rule up to this long after it is due, and inventories can lag as much.
const RULES_LATE_S: u64 = 2 * DAY_S;

/// A storage class that the price book lacks.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct UnpricedClass {
    pub name: String,
    pub objects: u64,
    /// The tier that is priced instead.
    pub priced_as: String,
}

#[derive(Clone, Debug)]
pub struct Present<'a> {
    log: &'a Log,
    book: &'a Book,
    /// The rules of each bucket of the log.
    pub rules: Vec<Lifecycle>,
}

/// The tier that a version was written to, and its moves since, also those before the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Course {
    pub uploaded: usize,
    moves: Vec<TierStep>,
    renewals: Vec<Renewal>,
}

impl Course {
    pub fn tier_at(&self, at_s: u64) -> usize {
        self.moves.iter().rfind(|step| step.at_s <= at_s).map_or(self.uploaded, |step| step.tier)
    }

    /// When the version made its last move. None: it has made none.
    pub fn entered_s(&self) -> Option<u64> {
        self.moves.last().map(|step| step.at_s)
    }

    /// The tier steps by which a part of the version's life is charged. If the version is older than that part, they
    /// begin with its last earlier move or its upload to a colder tier, from which a minimum storage duration counts.
    pub fn itinerary(&self, life: &Life) -> Itinerary {
        // A move in the second of the upload is a move, too.
        let is_before = |step: &TierStep| !life.is_new && step.at_s <= life.from_s;
        let (before, after) = self.moves.split_at(self.moves.partition_point(is_before));
        let cold_upload =
            life.present.map(|_| TierStep { at_s: life.created_s, tier: self.uploaded });
        let first = match life.is_new {
            true => Some(TierStep { at_s: life.from_s, tier: self.uploaded }),
            false => before.last().copied().or(cold_upload).filter(|step| step.at_s < life.from_s),
        };
        let renewals = self.renewals.iter().copied().filter(|renewal| renewal.at_s >= life.from_s);
        Itinerary {
            steps: first.into_iter().chain(after.iter().copied()).collect(),
            renewals: renewals.collect(),
        }
    }
}

impl<'a> Present<'a> {
    pub fn new(log: &'a Log, book: &'a Book, file: &LifecycleFile) -> Self {
        let rules = log.names.buckets.iter().map(|bucket| file.of_bucket(bucket)).collect();
        Self { log, book, rules }
    }

    /// Ends the versions of an object that expire, sets the tier of each at `from_s`, when billing begins, and returns
    /// the tier history of each.
    pub fn place(&self, facts: &ObjectFacts<'_>, lives: &mut [Life], from_s: u64) -> Vec<Course> {
        let listed_s = self.log.classes.listed_s.unwrap_or(self.log.classes.written_last_s);
        self.complete_first(facts, lives, listed_s);

        let listed = lives.iter().rposition(|life| life.created_s <= listed_s);
        let listed = listed.unwrap_or(lives.len().saturating_sub(1));
        let place = |(version, life): (usize, &mut Life)| {
            let is_listed = version == listed && facts.class.is_some();
            let listed_s = is_listed.then_some(listed_s);

            // Of several inventories, the later ones need not have listed it.
            let first_s = self.log.classes.first_listed_s.get(&facts.bucket).copied();
            let first_s = first_s.filter(|at_s| is_listed && life.created_s <= *at_s);
            self.expire(facts, life, first_s.or(listed_s));

            let rules = &self.rules[facts.bucket as usize];
            let due = rules.due_steps(self.book, facts.key, life.size_bytes, life.created_s);
            let course = self.course(facts, life, due, listed_s);
            life.present = self.starting_tier(&course, life, from_s);
            course
        };
        lives.iter_mut().enumerate().map(place).collect()
    }

    /// Infers what the log cannot show of a version from before it: its age, and since when it is idle.
    fn complete_first(&self, facts: &ObjectFacts<'_>, lives: &mut [Life], listed_s: u64) {
        let first_s = self.log.first_s;
        let next_s = lives.get(1).map(|next| next.from_s);
        let Some(life) = lives.first_mut().filter(|life| !life.is_new) else { return };

        let is_undated = life.created_s == first_s && facts.class.is_none();
        if is_undated && let Some(created_s) = self.inferred_upload_s(facts, life, next_s) {
            life.created_s = created_s;
            life.idle_since_s = created_s;
        }

        // A longer log has the reads that explain the access tier.
        let idle_since_s = idle_since_s(life.created_s, listed_s, facts.idle_days_max);
        if next_s.is_none() && idle_since_s < first_s {
            life.idle_since_s = life.idle_since_s.max(idle_since_s);
        }
    }

    /// When an undated version was written, by what the current rules did or did not do to it during the log. `next_s`
    /// is when the next version begins.
    fn inferred_upload_s(
        &self,
        facts: &ObjectFacts<'_>,
        life: &Life,
        next_s: Option<u64>,
    ) -> Option<u64> {
        let stats = &self.log.stats;
        let rules = &self.rules[facts.bucket as usize];
        let before = |at_s: u64, days: u32| at_s.checked_sub(u64::from(days) * DAY_S + DAY_S / 2);

        let is_deleted = life.has_ended && next_s != Some(life.until_s);
        let expires_days = rules.expires_days(facts.key, life.size_bytes);
        let expires_days = expires_days.filter(|_| is_deleted && stats.expirations > 0);
        let by_expiration = expires_days.and_then(|days| before(life.until_s, days));

        // A transition that was overdue, and is not in the log, came before it.
        let transitions = rules.transitions(self.book, facts.key, life.size_bytes);
        let is_overdue = |days: &u32| due_s(life.created_s, *days) + RULES_LATE_S < life.until_s;
        let overdue_days = transitions.iter().map(|transition| transition.days).rfind(is_overdue);
        let overdue_days = overdue_days.filter(|_| stats.transitions > 0 && facts.moves.is_empty());
        let by_transition = overdue_days.and_then(|days| before(life.created_s, days + 1));

        by_expiration.or(by_transition).filter(|at_s| *at_s < life.created_s)
    }

    /// Applies expiration rules, whose deletions most logs omit. A version lives at least until its last read or
    /// listing.
    fn expire(&self, facts: &ObjectFacts<'_>, life: &mut Life, listed_s: Option<u64>) {
        let Some(days) = self.rules[facts.bucket as usize].expires_days(facts.key, life.size_bytes)
        else {
            return;
        };
        let read_s = life.reads.last().map(|read| read.at_s);
        let seen_s = read_s.max(listed_s).unwrap_or(0).max(self.log.first_s);
        let ends_s = due_s(life.created_s, days).max(end_of_day(seen_s));
        if ends_s < life.until_s {
            (life.until_s, life.has_ended) = (ends_s, true);
        }
    }

    /// The tier of a version when billing begins at `from_s`. None: the hot tier.
    pub fn starting_tier(&self, course: &Course, life: &Life, from_s: u64) -> Option<usize> {
        let is_new = life.is_new && life.from_s >= from_s;
        let tier = if is_new { course.uploaded } else { course.tier_at(life.from_s.max(from_s)) };

        (tier != self.book.hot).then_some(tier)
    }

    /// The tier in which the listed objects beside a version were written. `due` has its transitions.
    fn usual_upload_tier(
        &self,
        facts: &ObjectFacts<'_>,
        life: &Life,
        due: &[TierStep],
    ) -> Option<usize> {
        let book = self.book;
        let classes = &self.log.classes;
        let usual = classes.uploads.of(facts.bucket, facts.key, life.size_bytes)?;
        let tier = tier_of(book, classes.name(usual.class)?);

        let listed_s = classes.listed_s.unwrap_or(classes.written_last_s);
        let youngest_s = listed_s.saturating_sub(usual.newest_s);
        let moved_by_s = life.created_s + youngest_s + RULES_LATE_S;
        let is_by_rule = due.iter().any(|step| step.tier == tier && step.at_s <= moved_by_s);

        // A short-lived object may be a temporary file, and its minimum storage duration would inflate every saving.
        let class = &book.tiers[tier];
        let minimum = class.storage.0 * i128::from(u64::from(class.min_duration_days) * DAY_S);
        let if_hot =
            book.hot_tier().storage.0 * i128::from(life.until_s.saturating_sub(life.created_s));
        let is_short_lived = life.is_new && life.has_ended && if_hot < minimum;

        (!is_by_rule && !is_short_lived).then_some(tier)
    }

    /// `due` has the transitions of the current rules. `listed_s` is when an inventory listed this version, at the
    /// earliest.
    pub fn course(
        &self,
        facts: &ObjectFacts<'_>,
        life: &Life,
        due: Vec<TierStep>,
        listed_s: Option<u64>,
    ) -> Course {
        let (book, log) = (self.book, self.log);
        let told = || {
            facts
                .moves
                .iter()
                .map(|(at_s, class)| TierStep { at_s: *at_s, tier: tier_of(book, class) })
        };
        let listed = facts.class.map(|class| tier_of(book, class));
        let is_moved_there = |tier: usize| {
            let dated_s = log.classes.listed_s.filter(|_| listed_s.is_some());
            let is_in_time =
                |step: &TierStep| dated_s.is_none_or(|at_s| step.at_s <= at_s + RULES_LATE_S);
            told().any(|step| step.tier == tier)
                || due.iter().any(|step| step.tier == tier && is_in_time(step))
        };
        // If nothing moves objects to the class of the inventory, they are written there.
        let usual = self.usual_upload_tier(facts, life, &due);
        let usual = usual.filter(|tier| told().all(|step| step.tier != *tier));
        let uploaded = match listed {
            Some(tier) => Some(tier).filter(|tier| usual == Some(*tier) || !is_moved_there(*tier)),
            None => usual,
        };
        let uploaded = uploaded.unwrap_or(book.hot);
        // An object that no inventory dates may have moved before the log.
        let is_first = !life.is_new;
        let is_own =
            |step: &TierStep| (is_first || step.at_s >= life.created_s) && step.at_s < life.until_s;
        let told: Vec<TierStep> = told().filter(is_own).collect();
        // A rule has not moved the version beyond where it is known to have been later.
        let is_beyond =
            |step: &TierStep, tier: usize| is_colder(&book.tiers[tier], &book.tiers[step.tier]);
        let waits = |step: TierStep| match listed.zip(listed_s) {
            Some((tier, at_s)) if is_beyond(&step, tier) => {
                TierStep { at_s: step.at_s.max(end_of_day(at_s)), ..step }
            }
            _ => step,
        };
        // A log that has any transitions is assumed to have all of them.
        let ruled_until_s = if log.stats.transitions > 0 { log.first_s } else { life.until_s };
        let is_open = |step: &TierStep| {
            let is_overtaken = |next: &TierStep| {
                step.at_s >= next.at_s || step.tier == next.tier || is_beyond(step, next.tier)
            };
            let is_later =
                told.last().is_some_and(|last| step.at_s > last.at_s && is_beyond(step, last.tier));
            step.at_s < ruled_until_s && (is_later || !told.first().is_some_and(is_overtaken))
        };
        let mut ruled: Vec<TierStep> = due.into_iter().map(waits).filter(is_open).collect();
        ruled.sort_by_key(|step| step.at_s);
        let mut moves = descent(book, uploaded, ruled.into_iter());
        moves.extend(told);
        moves.sort_by_key(|step| step.at_s);
        let mut tier = uploaded;
        moves.retain(|step| std::mem::replace(&mut tier, step.tier) != step.tier);
        Course { uploaded, moves, renewals: facts.renewals_in(life.from_s..life.until_s) }
    }
}

/// The tier of a class, or the hot tier if the book lacks the class.
pub fn tier_of(book: &Book, class: &str) -> usize {
    known_tier(book, class).unwrap_or(book.hot)
}

fn known_tier(book: &Book, class: &str) -> Option<usize> {
    let in_any_case = || book.tiers.iter().position(|tier| tier.name.eq_ignore_ascii_case(class));
    book.tier(class).or_else(in_any_case)
}

/// Returns the classes that the price book lacks, with their numbers of objects.
pub fn unpriced<'a>(
    book: &Book,
    classes: impl Iterator<Item = (&'a str, u64)>,
) -> Vec<UnpricedClass> {
    let lacking = classes.filter(|(name, _)| known_tier(book, name).is_none());
    let unpriced = lacking.map(|(name, objects)| UnpricedClass {
        name: name.to_owned(),
        objects,
        priced_as: book.tiers[tier_of(book, name)].name.clone(),
    });
    unpriced.collect()
}
