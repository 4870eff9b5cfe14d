//! Records how many copies a bucket's objects had on past days. Without this record, a change of the replication
//! factor would change the estimated savings of the past. Scans of the stored bytes limit the savings independently.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// One change for each day of the longest access log.
const CHANGES_MAX: usize = 540;

/// By the name of the tier. Tiers that are not named keep one copy.
pub type Copies = BTreeMap<String, u32>;

/// Days are counted from 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHistory {
    /// The copies from each day of a change on. The first entry is for day 0.
    changes: BTreeMap<u64, Copies>,
    last_recorded_day: u64,
}

impl CopyHistory {
    /// Sets the copies from `day` on. The first record also holds for all days before. After days without
    /// a record, the day of a change is unknown, so those days get the copies that save least.
    pub fn record(&mut self, day: u64, copies: &Copies, hot_tier: &str) {
        self.changes.retain(|first_day, _| *first_day < day);
        let first_unrecorded_day = self.last_recorded_day + 1;
        self.last_recorded_day = day;

        let Some(last) = self.changes.values().next_back() else {
            self.changes.insert(0, copies.clone());
            return;
        };
        if first_unrecorded_day < day {
            self.change(first_unrecorded_day, &least_saving(last, copies, hot_tier));
        }
        self.change(day, copies);
    }

    fn change(&mut self, day: u64, copies: &Copies) {
        if self.changes.values().next_back() != Some(copies) {
            self.changes.insert(day, copies.clone());
        }

        if self.changes.len() > CHANGES_MAX {
            self.changes.pop_first();
            let oldest = self.changes.pop_first().map(|(_, copies)| (0, copies));
            self.changes.extend(oldest);
        }
    }

    pub fn on(&self, day: u64, tier: &str) -> u32 {
        self.changes.range(..=day).next_back().map_or(1, |(_, copies)| in_tier(copies, tier))
    }

    /// The days between two changes, each with the number of copies in a tier.
    pub fn periods(&self, tier: &str) -> Vec<(Range<u64>, u32)> {
        let ends = self.changes.keys().skip(1).copied().chain([u64::MAX]);
        let periods = self.changes.iter().zip(ends);
        periods.map(|((first_day, copies), end)| (*first_day..end, in_tier(copies, tier))).collect()
    }
}

pub fn in_tier(copies: &Copies, tier: &str) -> u32 {
    copies.get(tier).copied().unwrap_or(1)
}

/// The combination that saves least: the lower count in the hot tier, and the higher one in all others.
fn least_saving(one: &Copies, other: &Copies, hot_tier: &str) -> Copies {
    let count = |tier: &String| {
        let counts = [in_tier(one, tier), in_tier(other, tier)];
        if tier == hot_tier { counts[0].min(counts[1]) } else { counts[0].max(counts[1]) }
    };

    let tiers = one.keys().chain(other.keys());
    tiers.map(|tier| (tier.clone(), count(tier))).filter(|(_, count)| *count > 1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(changes: impl IntoIterator<Item = (u64, u32)>) -> CopyHistory {
        let mut history = CopyHistory::default();
        for (day, count) in changes {
            history.record(day, &Copies::from([("hot".to_owned(), count)]), "hot");
        }
        history
    }

    #[test]
    fn a_change_holds_from_its_day_on() {
        let history = history([(10, 2), (19, 2), (20, 4), (20, 3)]);

        assert_eq!(history.periods("hot"), [(0..20, 2), (20..u64::MAX, 3)]);
        assert_eq!([5, 19, 20].map(|day| history.on(day, "hot")), [2, 2, 3]);
        assert_eq!(history.on(20, "cold"), 1);
    }

    #[test]
    fn days_without_a_record_get_the_copies_that_save_least() {
        let everywhere = |count| Copies::from(["hot", "cold"].map(|tier| (tier.to_owned(), count)));

        for (before, after) in [(3, 2), (2, 3)] {
            let mut history = CopyHistory::default();
            history.record(10, &everywhere(before), "hot");
            history.record(100, &everywhere(after), "hot");

            assert_eq!([10, 11, 99, 100].map(|day| history.on(day, "hot")), [before, 2, 2, after]);
            assert_eq!([10, 11, 99, 100].map(|day| history.on(day, "cold")), [before, 3, 3, after]);
        }
    }

    #[test]
    fn a_change_from_a_wrong_clock_is_replaced() {
        let history = history([(10, 2), (9000, 3), (12, 3)]);
        assert_eq!(history.periods("hot"), [(0..12, 2), (12..u64::MAX, 3)]);
    }

    #[test]
    fn the_oldest_changes_are_forgotten() {
        let periods = history((1..=600).map(|day| (u64::from(day), day))).periods("hot");
        assert_eq!((periods.len(), &periods[0]), (CHANGES_MAX, &(0..62, 61)));
    }
}
