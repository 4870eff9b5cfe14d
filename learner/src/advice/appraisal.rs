//! Estimates how much a change of lifecycle rules saves in the next year for one group of similar objects, and rejects
//! unsafe rules. The saving is estimated twice, from the first two thirds of the access log and from its last third,
//! and the lower estimate counts.

use std::collections::BTreeSet;
use std::ops::{Add, Sub};

use vaultaire_proto::prices::Book;

use crate::advice::forecast::{self, MONTHS, RuleEffects, acts_days};
use crate::advice::habits::{ForecastBasis, Habits};
use crate::advice::tree::Folder;
use crate::advice::usage::{Group, PARTS, Period, SIZES_BYTES, Stock, Usage};
use crate::lifecycle::{Lifecycle, Transition};

/// A safety margin, since a log without reads does not prove that none will come. Each rule must still pay if every
/// object is read this many more times per log length. A shorter log counts as two months long.
const DOUBTED_READS: f64 = 1.0;
const DOUBTED_DAYS_MIN: f64 = 61.0;

/// A shorter log proves too little for a tier that needs restores.
const ARCHIVE_LOG_DAYS_MIN: f64 = 90.0;

/// A group has no turnover if the log deletes a smaller part of its bytes.
const TURNOVER_PART: u128 = 100;

/// Two estimates in nano-dollars: from the earlier part of the log, and from the later one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Worth([f64; 2]);

/// The inputs that are the same for all buckets.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    pub book: &'a Book,
    /// The period of the log. It is empty if there is no log.
    pub period: Period,
}

/// A group of objects in one folder that rules cannot distinguish, ready to be priced.
pub struct Subject<'a> {
    evidence: Evidence<'a>,
    rules: &'a Lifecycle,
    pub group: &'a Group,
    usage: &'a Usage,
    /// The highest age that an object of its folder has reached.
    oldest_days: u64,
    /// The additional reads per object and day that are assumed as a safety margin.
    doubted_reads: f64,
    habits: [Habits; 2],
    present: RuleEffects,
}

impl Worth {
    /// The value of a rule that must not be written, whatever it saves elsewhere.
    pub const BARRED: Self = Self([f64::NEG_INFINITY; 2]);

    pub fn proved(self) -> f64 {
        self.0[0].min(self.0[1])
    }

    /// The lower value of each estimate.
    fn lower(self, other: Self) -> Self {
        Self([0, 1].map(|part| self.0[part].min(other.0[part])))
    }
}

impl Add for Worth {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self([self.0[0] + other.0[0], self.0[1] + other.0[1]])
    }
}

impl Sub for Worth {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self([self.0[0] - other.0[0], self.0[1] - other.0[1]])
    }
}

impl<'a> Evidence<'a> {
    pub fn has_log(self) -> bool {
        self.period.until_s > self.period.from_s
    }

    /// The groups of the objects that lie directly in a folder.
    pub fn subjects(
        self,
        rules: &'a Lifecycle,
        folder: &'a Folder,
    ) -> impl Iterator<Item = Subject<'a>> {
        let (oldest_days, retention_days) =
            (folder.usage.oldest_days(), folder.usage.retention_days(self.period));
        let doubted_reads = folder
            .read_rate_variation
            .max(DOUBTED_READS / self.period.days().max(DOUBTED_DAYS_MIN));
        let likes = if self.has_log() {
            [ForecastBasis::Earlier, ForecastBasis::Part(PARTS - 1)]
        } else {
            [ForecastBasis::Unread; 2]
        };
        folder.usage.groups.iter().map(move |(group, usage)| {
            let habits = likes.map(|like| Habits::of(usage, self.period, like));
            let mut present = fate(self.book, (rules, group), |_| true, rules.archives_small);
            present.expires_days = present.expires_days.or(retention_days);
            Subject {
                evidence: self,
                rules,
                group,
                usage,
                oldest_days,
                doubted_reads,
                habits,
                present,
            }
        })
    }
}

/// The transitions and expiry that the current rules apply to a group. Only rules selected by `moves` transition it.
fn fate(
    book: &Book,
    (rules, group): (&Lifecycle, &Group),
    moves: impl Fn(usize) -> bool,
    archives_small: bool,
) -> RuleEffects {
    let rules = || group.rules.iter().map(|place| &rules.rules[*place]);
    let moving = rules().filter(|rule| moves(rule.origin));
    let transitions = moving
        .flat_map(|rule| rule.transitions_for(book, SIZES_BYTES[group.sizes], archives_small));
    let mut transitions: Vec<Transition> = transitions.collect();
    transitions.sort_unstable();
    RuleEffects { transitions, expires_days: rules().filter_map(|rule| rule.expires_days).min() }
}

impl Subject<'_> {
    pub fn present(&self) -> &RuleEffects {
        &self.present
    }

    /// The group's transitions and expiry under a new rule file, which moves small objects only if a rule names their
    /// size.
    pub fn fate(&self, dropped: &BTreeSet<usize>, added: &[Transition]) -> RuleEffects {
        let kept = |origin| !dropped.contains(&origin);
        let mut fate = fate(self.evidence.book, (self.rules, self.group), kept, false);
        fate.transitions.extend(added);
        fate.transitions.sort_unstable();
        RuleEffects { expires_days: self.present.expires_days, ..fate }
    }

    /// Whether more than a few of the objects are replaced, deleted or expired.
    pub fn has_turnover(&self) -> bool {
        let deleted: u128 = self.usage.ages.values().map(|sums| sums.deleted).sum();
        let stored: u128 = self.usage.stock.values().map(|stock| stock.bytes).sum();

        self.present.expires_days.is_some() || deleted * TURNOVER_PART > stored
    }

    /// The indexes, in their file, of the current rules that move the group's objects.
    pub fn movers(&self) -> impl Iterator<Item = usize> {
        let rules = self.group.rules.iter().map(|place| &self.rules.rules[*place]);
        rules.filter(|rule| !rule.transitions.is_empty()).map(|rule| rule.origin)
    }

    pub fn year(&self, like: ForecastBasis, fate: &RuleEffects) -> forecast::Year {
        let habits = Habits::of(self.usage, self.evidence.period, like);
        forecast::year(self.evidence.book, (self.usage, &habits), &self.present, fate)
    }

    /// The cost of a year, including the minimum storage duration that remains at its end. Transition fees count twice,
    /// so that a move must pay for itself in half a year.
    pub fn cost(&self, fate: &RuleEffects) -> Worth {
        self.cost_of(self.usage, fate, self.doubted_reads)
    }

    /// The same with only the reads that the log shows. The safety margin is no reason to give up a current rule.
    pub fn logged_cost(&self, fate: &RuleEffects) -> Worth {
        self.cost_of(self.usage, fate, 0.0)
    }

    /// That cost if no object had moved yet.
    pub fn cost_afresh(&self, fate: &RuleEffects) -> Worth {
        self.cost_of(&self.all_hot(), fate, 0.0)
    }

    /// The cost of a year with everything in the hot tier. It is the same before and after a change.
    pub fn unruled(&self) -> f64 {
        let fate = RuleEffects { transitions: Vec::new(), expires_days: self.present.expires_days };
        forecast::year(self.evidence.book, (&self.all_hot(), &self.habits[1]), &fate, &fate)
            [MONTHS - 1]
            .paid
    }

    fn cost_of(&self, usage: &Usage, fate: &RuleEffects, doubted_reads: f64) -> Worth {
        Worth(self.habits.each_ref().map(|habits| {
            let year = forecast::year(self.evidence.book, (usage, habits), &self.present, fate);
            let costs = year[MONTHS - 1];
            costs.paid + costs.owed + costs.fees + costs.read_daily * doubted_reads
        }))
    }

    /// The group's objects as if they were in the hot tier.
    fn all_hot(&self) -> Usage {
        let mut hot = Usage::default();
        for ((_, ages), stock) in &self.usage.stock {
            hot.stock.entry((self.evidence.book.hot, *ages)).or_default().add(*stock);
        }
        hot
    }

    /// The saving from adding a schedule to the current rules that are kept, under which the group costs `rest`.
    pub fn gain(
        &self,
        (dropped, rest): (&BTreeSet<usize>, Worth),
        schedule: &[Transition],
    ) -> Worth {
        if schedule.iter().any(|transition| self.may_lock_out(*transition)) {
            return Worth::BARRED;
        }
        let fate = self.fate(dropped, schedule);
        let mut gain = rest - self.cost(&fate);

        // The safety margin raises the cost of a current rule with retrieval fees, which is no saving of a new rule.
        if self.movers().any(|origin| !dropped.contains(&origin)) {
            let logged = self.logged_cost(&self.fate(dropped, &[])) - self.logged_cost(&fate);
            gain = gain.lower(logged);
        }

        if !self.evidence.has_log() {
            let if_rotated = self.gain_if_rotated(&self.fate(dropped, &[]), &fate);
            if if_rotated.proved() < 0.0 {
                return gain.lower(if_rotated);
            }
        }

        if schedule.iter().all(|transition| self.is_outlived(*transition)) {
            return gain;
        }
        // Assume the worst case: objects are deleted just beyond the highest observed age.
        let short = |fate| self.cost(&self.until_oldest(&fate));
        let least = short(self.fate(dropped, &[])) - short(fate);
        gain.lower(least)
    }

    /// The saving over the whole life of as many new objects, if clients delete them at the highest observed age. An
    /// inventory of rotating backups looks like that of a young archive.
    fn gain_if_rotated(&self, kept: &RuleEffects, changed: &RuleEffects) -> Worth {
        let youngest = self.usage.stock.keys().min_by_key(|(_, ages)| *ages);
        let Some((upload_tier, _)) = youngest else { return Worth::default() };

        let mut uploads = Usage::default();
        for stock in self.usage.stock.values() {
            uploads.stock.entry((*upload_tier, 0)).or_default().add(Stock { ages_s: 0, ..*stock });
        }

        let cost = |fate: &RuleEffects| self.cost_of(&uploads, &self.until_oldest(fate), 0.0);
        cost(kept) - cost(changed)
    }

    /// The same effects if objects are deleted just beyond the highest observed age.
    fn until_oldest(&self, fate: &RuleEffects) -> RuleEffects {
        let oldest_days = u32::try_from(self.oldest_days).unwrap_or(u32::MAX);
        let expires_days = fate.expires_days.map_or(oldest_days, |days| days.min(oldest_days));

        RuleEffects { expires_days: Some(expires_days), ..fate.clone() }
    }

    /// Whether objects are known to outlive a transition plus the tier's minimum storage duration or first idle period.
    fn is_outlived(&self, transition: Transition) -> bool {
        let tier = &self.evidence.book.tiers[transition.tier];
        let idle_days = tier.native.as_ref().and_then(|native| native.steps.first());
        let days = idle_days.map_or(tier.min_duration_days, |step| step.idle_days);
        self.oldest_days >= u64::from(transition.days + days)
    }

    /// Whether a transition might archive objects that clients still read. It is safe if the log is long enough and has
    /// no reads, or if reads stop before the transition's age and objects have then been idle for as long again.
    fn may_lock_out(&self, transition: Transition) -> bool {
        let has_rested = |read_days: u64| {
            let rested_days = self.usage.oldest_days.saturating_sub(read_days);
            let has_ended = rested_days >= read_days.max(ARCHIVE_LOG_DAYS_MIN as u64);
            has_ended && read_days < acts_days(transition.days) && !self.group.is_undated
        };
        let is_proved = self.evidence.period.days() >= ARCHIVE_LOG_DAYS_MIN
            && self.usage.oldest_read_days.is_none_or(has_rested);
        self.evidence.book.tiers[transition.tier].restore.is_some() && !is_proved
    }
}
