//! Models lifecycle rules, which a provider applies by itself: objects of some age, counted from their creation, move
//! to a colder tier or expire, whether they are read or not.
//!
//! The rules are those of S3 (Amazon S3 User Guide, "Transitioning objects using Amazon S3
//! Lifecycle" and "How S3 Lifecycle interacts with other bucket configurations"): an age is rounded
//! up to a midnight (UTC), objects below 128 KiB stay where they are unless a rule names sizes, no
//! object moves back, and where several rules move an object at once, the coldest tier wins.
//!
//! ```text
//! mod       rules, and their effect on a version
//! file      parses the buckets' current rules            commands   the shell commands that get and set them
//! change    the rules to add and to drop                 json, terraform   write a change as a file
//! tags      the rules that move objects that a plan has tagged
//! noncurrent   the actions on noncurrent versions
//! ```

pub mod change;
pub mod commands;
pub mod file;
pub mod json;
pub mod noncurrent;
pub mod tags;
pub mod terraform;

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::{Book, Tier};

use crate::default_tiers;
use crate::lifecycle::noncurrent::NoncurrentRule;
use crate::objects::history::{Life, TierStep};
use crate::objects::points::end_of_day;
use crate::one_zone;
use crate::pricing::{idle_price, is_colder};
use crate::provider::Provider;

/// The most common rule: to a cheaper tier after 30 days, to the cheapest after 90.
pub const NAME: &str = "lifecycle-30-90";

/// The name of the rules that the buckets have now, among the policies.
pub const PRESENT: &str = "present-rules";

/// Objects move to a tier at some age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Transition {
    pub days: u32,
    pub tier: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// The rule applies to objects whose keys begin with this prefix.
    pub prefix: String,
    /// The size limits of those objects. None: the provider's minimum applies.
    pub larger_than: Option<u64>,
    pub smaller_than: Option<u64>,
    pub transitions: Vec<Transition>,
    /// The age at which objects are deleted.
    pub expires_days: Option<u32>,
    /// Its index among the rules of its file.
    pub origin: usize,
}

/// All rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lifecycle {
    pub rules: Vec<Rule>,
    pub noncurrent: Vec<NoncurrentRule>,
    /// Objects below the provider's minimum move to archives all the same. Amazon does so where the
    /// rules were not changed since September 2024.
    pub archives_small: bool,
    /// The fewest days after which a rule deletes noncurrent versions that it selects by something that logs do not show.
    pub selected_versions_days: Option<u32>,
}

impl Rule {
    /// Whether an object matches the rule's prefix and explicit size limits.
    pub fn admits(&self, key: &str, size_bytes: u64) -> bool {
        key.starts_with(&self.prefix)
            && self.larger_than.is_none_or(|limit| size_bytes > limit)
            && self.smaller_than.is_none_or(|limit| size_bytes < limit)
    }

    pub fn has_filter(&self) -> bool {
        !self.prefix.is_empty() || self.larger_than.is_some() || self.smaller_than.is_some()
    }

    /// The rule's transitions for an object that matches it.
    pub fn transitions_for(
        &self,
        book: &Book,
        size_bytes: u64,
        archives_small: bool,
    ) -> impl Iterator<Item = Transition> {
        let names_sizes = self.larger_than.is_some() || self.smaller_than.is_some();
        let moves = names_sizes || size_bytes >= bytes_min(book);
        let is_made = move |transition: &Transition| {
            moves || (archives_small && book.tiers[transition.tier].restore.is_some())
        };
        self.transitions.iter().copied().filter(is_made)
    }
}

impl Lifecycle {
    /// The same transitions for all objects.
    pub fn of_all(transitions: Vec<Transition>) -> Self {
        Self { rules: vec![Rule { transitions, ..Rule::default() }], ..Self::default() }
    }

    /// The rule called [`NAME`], with the tiers that objects may use.
    pub fn common(book: &Book, allowed: &[usize]) -> Self {
        let tiers = [
            (30, default_tiers::warm_tier(book, allowed)),
            (90, default_tiers::cold_tier(book, allowed)),
        ];
        let transitions = tiers.into_iter().filter_map(|(days, tier)| Some((days, tier?)));
        Self::of_all(transitions.map(|(days, tier)| Transition { days, tier }).collect())
    }

    /// The indexes of the rules that match an object.
    pub fn admitting(&self, key: &str, size_bytes: u64) -> impl Iterator<Item = usize> {
        (0..self.rules.len()).filter(move |place| self.rules[*place].admits(key, size_bytes))
    }

    /// All transitions that the rules have for an object, by age.
    pub fn transitions(&self, book: &Book, key: &str, size_bytes: u64) -> Vec<Transition> {
        let rules = self.rules.iter().filter(|rule| rule.admits(key, size_bytes));
        let all =
            rules.flat_map(|rule| rule.transitions_for(book, size_bytes, self.archives_small));
        let mut all: Vec<Transition> = all.collect();
        all.sort_unstable();
        all
    }

    pub fn expires_days(&self, key: &str, size_bytes: u64) -> Option<u32> {
        let rules = self.rules.iter().filter(|rule| rule.admits(key, size_bytes));
        rules.filter_map(|rule| rule.expires_days).min()
    }

    /// When each transition of a current object is due.
    pub fn due_steps(
        &self,
        book: &Book,
        key: &str,
        size_bytes: u64,
        created_s: u64,
    ) -> Vec<TierStep> {
        let step = |Transition { days, tier }| TierStep { at_s: due_s(created_s, days), tier };
        self.transitions(book, key, size_bytes).into_iter().map(step).collect()
    }

    /// The moves of a current object if the rules take effect at the start of `life`.
    pub fn steps(&self, book: &Book, life: &Life, key: &str) -> Vec<TierStep> {
        steps_from_start(book, life, self.due_steps(book, key, life.size_bytes, life.created_s))
    }
}

/// The moves of a version under rules that take effect at the start of `life`. It starts in the hot tier or in its
/// current one. Steps that are already due happen at the first midnight.
pub fn steps_from_start(book: &Book, life: &Life, due: Vec<TierStep>) -> Vec<TierStep> {
    let tier = life.present.unwrap_or(book.hot);
    let due = due
        .into_iter()
        .map(|step| TierStep { at_s: step.at_s.max(end_of_day(life.from_s)), ..step });

    let put = life.is_new.then_some(TierStep { at_s: life.from_s, tier });
    let moves = descent(book, tier, due.filter(|step| step.at_s < life.until_s));
    put.into_iter().chain(moves).collect()
}

/// Filters the `due` steps, which are in time order, to those that move an object in `tier` to ever colder tiers.
pub fn descent(book: &Book, tier: usize, due: impl Iterator<Item = TierStep>) -> Vec<TierStep> {
    let mut steps: Vec<TierStep> = Vec::new();
    for step in due.filter(|step| step.tier != book.hot) {
        let rival = steps.pop_if(|last| last.at_s == step.at_s);
        let from = &book.tiers[steps.last().map_or(tier, |last| last.tier)];
        let to = &book.tiers[step.tier];

        // Of the steps that are due at once, the one to the coldest tier is taken.
        let is_coldest = rival.is_none_or(|rival| is_cheaper(&book.tiers[rival.tier], to));
        steps.extend(if is_coldest && has_transition(from, to) { Some(step) } else { rival });
    }
    steps
}

/// Whether a provider's rule can move an object from one tier to another.
pub fn has_transition(from: &Tier, to: &Tier) -> bool {
    if from.name == one_zone::CLASS {
        return to.restore.is_some();
    }

    let leaves_automatic_tier = to.name == one_zone::CLASS && from.native.is_some();
    leaves_automatic_tier || is_cheaper(from, to)
}

/// Both at once and after any idle time. So Amazon has no transition from Intelligent-Tiering to Standard-IA.
fn is_cheaper(from: &Tier, to: &Tier) -> bool {
    is_colder(from, to) && idle_price(to) <= idle_price(from)
}

/// The minimum size for transitions. For a provider without lifecycle rules, it is the most common minimum.
pub fn bytes_min(book: &Book) -> u64 {
    Provider::of(book).unwrap_or(Provider::Amazon).bytes_min()
}

/// The midnight at which an object has reached an age.
pub fn due_s(created_s: u64, days: u32) -> u64 {
    (created_s + u64::from(days) * DAY_S).next_multiple_of(DAY_S).max(end_of_day(created_s))
}

#[cfg(test)]
mod tests;
