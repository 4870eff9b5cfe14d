//! Chooses the lifecycle rules to recommend, within the provider's limits. Each folder (key prefix) gets either one
//! schedule of transitions or separate rules for its children. It also decides which of the current rules to keep.

use std::collections::BTreeSet;

use crate::advice::appraisal::{Evidence, Subject, Worth};
use crate::advice::plan::{Bucket, Pick, Plan};
use crate::advice::schedules::Schedule;
use crate::advice::tree::Folder;
use crate::advice::usage::SIZES_BYTES;
use crate::lifecycle::change::Change;
use crate::lifecycle::{Transition, json};
use crate::logs::read_stats::ReadStats;
use crate::pricing::idle_price;
use crate::provider::Provider;

/// The minimum saving of a new rule, and of a change to current rules, as a share of the objects' cost without any
/// rule. The second limit keeps the advice from changing with each new log.
const NEW_SHARE: f64 = 0.02;
const CHANGE_SHARE: f64 = 0.04;

/// The additional saving required to prefer rules for a folder's children to one rule for the folder, and to prefer a
/// schedule to a simpler one.
const SPLIT_SHARE: f64 = 0.03;
const SCHEDULE_SHARE: f64 = 0.005;

/// If a folder's rule raises a child's cost by this share, only the other children get rules, provided that costs
/// nothing.
const HARM_SHARE: f64 = 0.5;

/// A shorter log cannot show how many objects reach the coldest access tier of Intelligent-Tiering, so it justifies
/// replacing only a harmful rule.
const REPLACING_DAYS_MIN: f64 = 90.0;

#[derive(Clone, Copy)]
pub struct Chooser<'a, 'b> {
    pub evidence: Evidence<'a>,
    pub provider: Provider,
    pub schedules: &'a [Schedule],
    /// The change to the rule file before any new transition rules are added.
    pub base: &'b Change,
    pub stats: &'b ReadStats,
}

/// The saving of each schedule in a folder and its descendants, and the best rules for them.
struct Appraised<'a> {
    /// By schedule and range of sizes.
    gains: Vec<[Worth; SIZES_BYTES.len()]>,
    /// The cost without any rule.
    unruled: f64,
    /// Whether a current rule that is kept moves some of the objects.
    is_ruled: bool,
    picks: Vec<Pick<'a>>,
}

impl<'a> Chooser<'a, '_> {
    pub fn plan(self, buckets: &'a [Bucket]) -> Plan<'a> {
        let sharing = if self.provider == Provider::Azure { buckets.len().max(1) } else { 1 };
        let mut whole = Plan::default();
        for plan in buckets.chunks(sharing).map(|of_file| self.plan_file(of_file)) {
            whole.picks.extend(plan.picks);
            whole.dropped.extend(plan.dropped);
        }
        whole.picks.sort_by(|one, other| other.worth.total_cmp(&one.worth));
        whole
    }

    /// Plans one rule file. It either adds to the harmless current rules, or replaces those that better ones would
    /// cover.
    fn plan_file(self, buckets: &'a [Bucket]) -> Plan<'a> {
        let droppable = self.droppable(buckets);
        let adding = self.plan_without(buckets, self.harmful(buckets, &droppable));
        if adding.dropped == droppable || self.evidence.period.days() < REPLACING_DAYS_MIN {
            return adding;
        }
        // Drop only the rules that a new one covers. A rule whose objects have all moved appears to save nothing, but
        // is still needed for new objects.
        let mut replaced = adding.dropped.clone();
        for pick in self.plan_without(buckets, droppable.clone()).picks {
            let subjects = pick
                .folder
                .all()
                .flat_map(|folder| self.evidence.subjects(&pick.bucket.rules, folder));
            let movers = subjects.flat_map(|subject| subject.movers().collect::<Vec<_>>());
            let movers = movers.filter(|origin| !self.ends_colder(*origin, pick.schedule));
            replaced.extend(movers.filter(|origin| droppable.contains(origin)));
        }
        if replaced == adding.dropped {
            return adding;
        }
        let replacing = self.plan_without(buckets, replaced);
        let unruled: f64 = self.subjects(buckets).map(|subject| subject.unruled()).sum();
        let overlaps = |pick: &Pick<'_>| {
            pick.folder.all().any(|folder| self.is_ruled(pick.bucket, folder, &adding.dropped))
        };
        // If a new rule overlaps a current one anyway, prefer replacing it: fewer rules are easier to read.
        let margin = if adding.picks.iter().any(overlaps) { -SCHEDULE_SHARE } else { CHANGE_SHARE };
        let is_better = replacing.worth > adding.worth + margin * unruled;

        // The worth includes the safety margin, which speaks against any rule with retrieval fees.
        let cost = self.logged_cost(buckets, &replacing);
        let saves = (self.logged_cost(buckets, &Plan::default()) - cost).proved() > 0.0
            && (self.logged_cost(buckets, &adding) - cost).proved() > -SCHEDULE_SHARE * unruled;

        if is_better && saves && !replacing.picks.is_empty() { replacing } else { adding }
    }

    /// The cost of a plan with only the reads that the log shows.
    fn logged_cost(self, buckets: &'a [Bucket], plan: &Plan<'a>) -> Worth {
        let mut cost = Worth::default();

        for bucket in buckets {
            for (folder, pick) in plan.covered(bucket) {
                for subject in self.evidence.subjects(&bucket.rules, folder) {
                    let pick = pick.filter(|pick| subject.group.sizes >= pick.sizes);
                    let schedule = pick.map_or(&[][..], |pick| pick.schedule);
                    cost = cost + subject.logged_cost(&subject.fate(&plan.dropped, schedule));
                }
            }
        }
        cost
    }

    /// Whether a current rule reaches a colder class than a schedule. Its saving may come after the year that is forecast.
    fn ends_colder(self, origin: usize, schedule: &[Transition]) -> bool {
        let price = |tier: usize| idle_price(&self.evidence.book.tiers[tier]);
        let new_price = schedule.iter().map(|transition| price(transition.tier)).min();

        self.base.present.rules[origin].tiers().any(|tier| Some(price(tier)) < new_price)
    }

    fn subjects(self, buckets: &'a [Bucket]) -> impl Iterator<Item = Subject<'a>> {
        buckets.iter().flat_map(move |bucket| {
            bucket.root.all().flat_map(move |folder| self.evidence.subjects(&bucket.rules, folder))
        })
    }

    /// Whether a current rule that is kept applies to a folder, even if only to objects of other sizes.
    fn is_ruled(self, bucket: &Bucket, folder: &Folder, dropped: &BTreeSet<usize>) -> bool {
        let admits =
            |place: &usize| folder.usage.groups.keys().any(|group| group.rules.contains(place));
        bucket.rules.rules.iter().enumerate().any(|(place, rule)| {
            let moves = !rule.transitions.is_empty() && !dropped.contains(&rule.origin);
            moves && (folder.prefix.starts_with(&rule.prefix) || admits(&place))
        })
    }

    /// The current rules that may be dropped, because their effect and all their objects are known. Without a log there
    /// is no evidence against any rule.
    fn droppable(self, buckets: &'a [Bucket]) -> BTreeSet<usize> {
        let is_seen = |name: &str| buckets.iter().any(|bucket| bucket.name == name);
        let is_known = |origin: &usize| {
            let rule = &self.base.present.rules[*origin];
            rule.unpriced.is_empty() && rule.is_only_for(self.provider, is_seen)
        };
        let movers =
            self.subjects(buckets).flat_map(|subject| subject.movers().collect::<Vec<_>>());
        let mut droppable: BTreeSet<usize> =
            movers.filter(|origin| self.evidence.has_log() && is_known(origin)).collect();

        // Each of Google's files is for one bucket.
        let hot = self.evidence.book.hot;
        if buckets.iter().any(|bucket| self.base.present.depends_on_transitions(&bucket.name, hot))
        {
            droppable.clear();
        }

        // A noncurrent version keeps its class, so a rule saves more than the forecast of current objects shows.
        for bucket in buckets.iter().filter(|bucket| bucket.is_versioned) {
            for subject in self.subjects(std::slice::from_ref(bucket)).filter(Subject::has_turnover)
            {
                subject.movers().for_each(|origin| _ = droppable.remove(&origin));
            }
        }
        droppable
    }

    /// The current rules that cost more than they save, even if no object had moved yet. Without that second test, a
    /// rule would be dropped just because it has already moved its objects.
    fn harmful(self, buckets: &'a [Bucket], droppable: &BTreeSet<usize>) -> BTreeSet<usize> {
        let ruled = self.subjects(buckets).filter(|subject| subject.movers().next().is_some());
        let (ruled, mut dropped): (Vec<Subject<'_>>, _) = (ruled.collect(), BTreeSet::new());
        for origin in droppable.iter().copied() {
            let without: BTreeSet<usize> = dropped.iter().copied().chain([origin]).collect();
            let moved = ruled.iter().filter(|subject| subject.movers().any(|own| own == origin));
            let (mut gain, mut afresh, mut whole) = (Worth::default(), Worth::default(), 0.0);
            for subject in moved {
                let [with, without] =
                    [&dropped, &without].map(|dropped| subject.fate(dropped, &[]));
                gain = gain + subject.logged_cost(&with) - subject.logged_cost(&without);
                afresh = afresh + subject.cost_afresh(&with) - subject.cost_afresh(&without);
                whole += subject.unruled();
            }
            if gain.proved() > CHANGE_SHARE * whole && afresh.proved() > 0.0 {
                dropped = without;
            }
        }
        dropped
    }

    /// The best new rules if some present ones are dropped.
    fn plan_without(self, buckets: &'a [Bucket], dropped: BTreeSet<usize>) -> Plan<'a> {
        let (mut split, mut whole, mut rest) = (Vec::new(), Vec::new(), Worth::default());
        for bucket in buckets {
            let mut of_bucket = 0.0;
            for subject in self.subjects(std::slice::from_ref(bucket)) {
                of_bucket += subject.unruled();
                rest = rest - subject.cost(&subject.fate(&dropped, &[]));
            }
            let appraised = self.appraise((bucket, &bucket.root), &dropped, of_bucket);
            whole.extend(self.pick((bucket, &bucket.root), &appraised, of_bucket));
            split.extend(appraised.picks);
        }
        let worth = |picks: &[Pick<'_>]| picks.iter().map(|pick| pick.worth).sum::<f64>();
        let wanted = split.len();
        let [split, whole] = [split, whole].map(|picks| self.fitting(buckets, &dropped, picks));
        let picks =
            if split.len() < wanted && worth(&whole) > worth(&split) { whole } else { split };
        Plan { worth: rest.proved() + worth(&picks), picks, dropped }
    }

    /// Selects the rules that save most, up to the provider's limit.
    fn fitting(
        self,
        buckets: &[Bucket],
        dropped: &BTreeSet<usize>,
        mut picks: Vec<Pick<'a>>,
    ) -> Vec<Pick<'a>> {
        picks.sort_by(|one, other| other.worth.total_cmp(&one.worth));
        let mut change = Change { dropped: dropped.clone(), ..self.base.clone() };
        let mut fits = |picks: &[Pick<'_>]| {
            change.rules = picks.iter().map(|pick| pick.rule(self.evidence.book)).collect();
            buckets.first().is_none_or(|bucket| json::fits(self.provider, &change, &bucket.name))
        };
        let counts: Vec<usize> = (1..=picks.len()).collect();
        let left = picks.split_off(counts.partition_point(|count| fits(&picks[..*count])));
        // A simpler rule, or one that shares another's schedule, may still have room.
        for pick in left
            .into_iter()
            .take(self.provider.rules_max())
            .filter(|_| self.provider != Provider::Amazon)
        {
            picks.push(pick);
            if !fits(&picks) {
                picks.pop();
            }
        }
        picks
    }

    fn appraise(
        self,
        (bucket, folder): (&'a Bucket, &'a Folder),
        dropped: &BTreeSet<usize>,
        of_bucket: f64,
    ) -> Appraised<'a> {
        let gains = vec![[Worth::default(); SIZES_BYTES.len()]; self.schedules.len()];
        let is_ruled = self.is_ruled(bucket, folder, dropped);
        let mut own = Appraised { gains, unruled: 0.0, is_ruled, picks: Vec::new() };
        let is_allowed = |schedule: &Schedule| {
            let is_kept = |origin| !dropped.contains(&origin);
            let has_fee = |step: &Transition| self.evidence.book.tiers[step.tier].retrieval.0 > 0;
            let is_risky =
                self.stats.may_lack_reads_of(&bucket.name) && schedule.iter().any(has_fee);

            !is_risky && self.base.present.takes_transitions(&bucket.name, schedule, is_kept)
        };
        let allowed: Vec<bool> = self.schedules.iter().map(is_allowed).collect();

        // At Azure, an overwrite inherits a colder tier, in which its reads pay retrieval, and fails in the archive.
        let inherits_tiers = self.provider == Provider::Azure && folder.usage.has_overwrites;

        for subject in self.evidence.subjects(&bucket.rules, folder) {
            own.unruled += subject.unruled();

            // The forecast ends an object when it is replaced, with an early deletion fee that a noncurrent version
            // does not pay. Another rule would seem to save that fee.
            let is_misjudged =
                bucket.is_versioned && subject.has_turnover() && subject.movers().next().is_some();
            let (sizes, rest) = (subject.group.sizes, subject.cost(&subject.fate(dropped, &[])));
            let each = own.gains.iter_mut().zip(self.schedules).zip(&allowed);
            for ((gains, schedule), _) in
                each.filter(|(_, allowed)| **allowed && sizes >= self.sizes_min())
            {
                let gain = if is_misjudged || inherits_tiers {
                    Worth::BARRED
                } else {
                    subject.gain((dropped, rest), schedule)
                };
                gains[sizes] = gains[sizes] + gain;
            }
        }
        let children =
            folder.children.iter().map(|child| self.appraise((bucket, child), dropped, of_bucket));
        let children: Vec<Appraised<'a>> = children.collect();
        for child in &children {
            own.unruled += child.unruled;
            own.is_ruled |= child.is_ruled;
            own.picks.extend(child.picks.iter().cloned());
            let gains = own.gains.iter_mut().flatten().zip(child.gains.iter().flatten());
            gains.for_each(|(own, theirs)| *own = *own + *theirs);
        }
        if let Some(whole) = self.pick((bucket, folder), &own, of_bucket) {
            let split: f64 = own.picks.iter().map(|pick| pick.worth).sum();
            let place = self.schedules.iter().position(|one| one == whole.schedule).unwrap_or(0);
            let is_harmed = |child: &Appraised<'_>| {
                from_size(&child.gains[place], whole.sizes) < -HARM_SHARE * child.unruled
            };
            let margin = if children.iter().any(is_harmed) { -SCHEDULE_SHARE } else { SPLIT_SHARE };
            if split <= whole.worth * (1.0 + margin) {
                own.picks = vec![whole];
            }
        }
        own
    }

    /// The best single rule for a folder, if one saves enough.
    fn pick(
        self,
        (bucket, folder): (&'a Bucket, &'a Folder),
        appraised: &Appraised<'_>,
        of_bucket: f64,
    ) -> Option<Pick<'a>> {
        let enough = if appraised.is_ruled {
            CHANGE_SHARE * of_bucket
        } else {
            NEW_SHARE * appraised.unruled
        };
        // Only Amazon's rules can name sizes.
        let sizes_max = if self.provider == Provider::Amazon { SIZES_BYTES.len() - 1 } else { 0 };
        let mut best: Option<Pick<'a>> = None;
        for (gains, schedule) in
            appraised.gains.iter().zip(self.schedules).filter(|_| !folder.is_unnamed)
        {
            let each = (self.sizes_min()..=sizes_max).map(|sizes| (sizes, from_size(gains, sizes)));
            let (sizes, worth) =
                each.reduce(|best, next| if next.1 > best.1 { next } else { best })?;
            if worth > best.as_ref().map_or(enough, |best| best.worth * (1.0 + SCHEDULE_SHARE)) {
                best = Some(Pick { bucket, folder: narrowed(folder), schedule, sizes, worth });
            }
        }
        best
    }

    /// The first range of sizes that the provider moves.
    fn sizes_min(self) -> usize {
        SIZES_BYTES.partition_point(|begins| *begins < self.provider.bytes_min())
    }
}

fn from_size(gains: &[Worth], sizes: usize) -> f64 {
    gains[sizes..].iter().fold(Worth::default(), |sum, gain| sum + *gain).proved()
}

/// If a bucket has a single folder, the rule is restricted to it, since nothing is known of future folders. This does
/// not apply if a number in the folder's name may change.
fn narrowed(folder: &Folder) -> &Folder {
    let is_lasting = |only: &Folder| {
        !only.is_unnamed && !only.prefix.contains(|letter: char| letter.is_ascii_digit())
    };
    match &folder.children[..] {
        [only]
            if folder.prefix.is_empty() && folder.usage.groups.is_empty() && is_lasting(only) =>
        {
            only
        }
        _ => folder,
    }
}
