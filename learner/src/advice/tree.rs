//! The tree of a bucket's folders (key prefixes) with their usage, for which lifecycle rules are chosen. Folders that
//! are each written for a short time, one after the other, are merged into one *series*, because a rule for one of them
//! would not cover future objects.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::folders::Folders;
use crate::advice::habits::OldReads;
use crate::advice::usage::{FolderUsage, initial};
use crate::lifecycle::Lifecycle;

/// A folder is short-lived if it is written for at most its parent's write period divided by this number.
const PASSING_PART: u64 = 3;

/// How many short-lived folders, begun on different days, make a series: with numbers in their names, and with any
/// names.
const NUMBERED_MIN: usize = 3;
const NAMED_MIN: usize = 8;

/// A series without numbers is over when the next folder is this many times as late as usual.
const OVERDUE: u64 = 3;

#[derive(Debug, Default)]
pub struct Folder {
    pub prefix: String,
    /// The numbers of the folders that are summed in `usage`.
    pub numbers: Vec<usize>,
    /// The usage of the objects that are in none of its children.
    pub usage: FolderUsage,
    pub children: Vec<Folder>,
    /// A series that shares its prefix with other objects can have no rule of its own.
    pub is_unnamed: bool,
    /// How much the read rate of similarly named folders varies over the log, in reads per object and day.
    pub read_rate_variation: f64,
}

impl Folder {
    /// Builds the folder with a number and its descendants, and moves their usage into the tree.
    pub fn new(
        (folders, number): (&Folders, usize),
        usages: &mut [FolderUsage],
        (rules, now_s): (&Lifecycle, u64),
    ) -> Self {
        let children = folders.all[number].children.values();
        let children = children.map(|child| Self::new((folders, *child), usages, (rules, now_s)));
        let mut children: Vec<Self> = children.collect();
        children.sort_by(|one, other| one.prefix.cmp(&other.prefix));
        let (prefix, usage) =
            (folders.all[number].prefix.clone(), std::mem::take(&mut usages[number]));
        let mut folder = Self { prefix, numbers: vec![number], usage, children, ..Self::default() };
        if !folder.prefix.is_empty() && !folder.prefix.ends_with('/') {
            folder.forget_past_rules(rules);
        }
        if let Some(mut series) = folder.take_series(now_s) {
            series.forget_past_rules(rules);
            folder.children.push(series);
        }
        folder.share_unrest();
        folder
    }

    /// Sets `read_rate_variation`. Folders whose names differ only in numbers hold the same kind of data. If some of them change
    /// between idle and active, an idle one may become active too.
    fn share_unrest(&mut self) {
        let mut alike: BTreeMap<String, Vec<&mut Self>> = BTreeMap::new();
        for child in &mut self.children {
            let name = child.prefix.replace(|letter: char| letter.is_ascii_digit(), "");
            alike.entry(name).or_default().push(child);
        }
        for folders in alike.into_values().filter(|folders| folders.len() > 1) {
            let each =
                folders.iter().map(|folder| OldReads::of(folder.all().map(|one| &one.usage)));
            let (changed, stored) = each.fold((0.0, 0.0), |(changed, stored), reads| {
                (changed + reads.change() * reads.stored(), stored + reads.stored())
            });
            folders.into_iter().for_each(|folder| folder.raise_unrest(changed / stored.max(1.0)));
        }
    }

    fn raise_unrest(&mut self, read_rate_variation: f64) {
        self.read_rate_variation = self.read_rate_variation.max(read_rate_variation);
        self.children.iter_mut().for_each(|child| child.raise_unrest(read_rate_variation));
    }

    /// This folder and all within it.
    pub fn all(&self) -> Box<dyn Iterator<Item = &Self> + '_> {
        Box::new(std::iter::once(self).chain(self.children.iter().flat_map(Self::all)))
    }

    /// When its first and its last object were written.
    pub fn written_s(&self) -> (u64, u64) {
        let times = self.all().filter_map(|folder| folder.usage.written_s);
        times.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1))).unwrap_or_default()
    }

    fn take_series(&mut self, now_s: u64) -> Option<Self> {
        let length_s = |(first_s, last_s): (u64, u64)| last_s - first_s;
        let (own_s, named_from) = (length_s(self.written_s()), self.prefix.len());
        let is_passing = |child: &Self| {
            child.prefix.ends_with('/') && length_s(child.written_s()) * PASSING_PART <= own_s
        };
        let is_numbered = |child: &Self| {
            is_passing(child)
                && child.prefix[named_from..].contains(|letter: char| letter.is_ascii_digit())
        };
        let begun = |is_member: &dyn Fn(&Self) -> bool| -> BTreeSet<u64> {
            let members = self.children.iter().filter(|child| is_member(child));
            members.map(|child| child.written_s().0 / DAY_S).collect()
        };
        let (numbered, named) = (begun(&is_numbered), begun(&is_passing));
        let (first, last) = (*named.first()?, *named.last()?);
        let continues = (now_s / DAY_S).saturating_sub(last)
            <= OVERDUE * (last - first).div_ceil(named.len() as u64);
        let is_member: &dyn Fn(&Self) -> bool = match numbered.len() {
            count if named.len() >= count + NAMED_MIN && continues => &is_passing,
            NUMBERED_MIN.. => &is_numbered,
            _ => return None,
        };
        let (members, others): (Vec<Self>, Vec<Self>) =
            std::mem::take(&mut self.children).into_iter().partition(is_member);
        // The number 20 in a series of days or runs looks like the start of a year.
        let stem = |child: &Self| before_number(&child.prefix[named_from..]).to_owned();
        let is_twentieth = |child: &Self| {
            !child.prefix.ends_with('/') && members.first().map(stem) == Some(stem(child))
        };
        let (twentieth, others): (Vec<Self>, _) = others.into_iter().partition(is_twentieth);
        let members: Vec<Self> = members.into_iter().chain(twentieth).collect();
        self.children = others;
        let prefix = self.stem_of(&members);
        let mut series = Self {
            is_unnamed: prefix.is_none(),
            prefix: prefix.unwrap_or_else(|| self.prefix.clone()),
            ..Self::default()
        };
        members.into_iter().for_each(|member| series.absorb(member));
        Some(series)
    }

    /// The prefix that the names of a series share before their numbers, unless another key here has it too.
    fn stem_of(&self, members: &[Self]) -> Option<String> {
        let names = || members.iter().map(|member| &member.prefix[self.prefix.len()..]);
        let stem = before_number(names().next()?);
        let prefix = self.prefix.clone() + stem;
        let overlaps =
            |other: &Self| other.prefix.starts_with(&prefix) || prefix.starts_with(&other.prefix);
        let is_own =
            !self.children.iter().any(overlaps) && self.usage.initials & initial(stem) == 0;
        (!stem.is_empty() && is_own && names().all(|name| name.starts_with(stem))).then_some(prefix)
    }

    fn absorb(&mut self, other: Self) {
        self.numbers.extend(other.numbers);
        self.usage.merge(other.usage);
        other.children.into_iter().for_each(|child| self.absorb(child));
    }

    /// Ignores current rules for single folders of a series, because they will not cover future folders.
    fn forget_past_rules(&mut self, rules: &Lifecycle) {
        for (mut group, usage) in std::mem::take(&mut self.usage.groups) {
            group.rules.retain(|place| rules.rules[*place].prefix.len() <= self.prefix.len());
            self.usage.groups.entry(group).or_default().merge(usage);
        }
    }
}

fn before_number(name: &str) -> &str {
    name.split(|letter: char| letter.is_ascii_digit() || letter == '/').next().unwrap_or_default()
}
