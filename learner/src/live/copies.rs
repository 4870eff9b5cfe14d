//! How many copies a bucket's objects had on past days. Disks are not metered, so without this record a
//! change of the replication factor would change past savings, and with them the risk budget.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// One change for each day of the longest access log.
const CHANGES_MAX: usize = 540;

/// By the name of the tier. Tiers that are not named keep one copy.
pub type Copies = BTreeMap<String, u32>;

/// The copies from each day of a change on. Days are counted from 1970, and the first entry is for day 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHistory(BTreeMap<u64, Copies>);

impl CopyHistory {
    /// Sets the copies from `day` on. The first record also holds for all days before.
    pub fn record(&mut self, day: u64, copies: &Copies) {
        self.0.retain(|first_day, _| *first_day < day);

        match self.0.last_key_value() {
            Some((_, last)) if last == copies => {}
            Some(_) => drop(self.0.insert(day, copies.clone())),
            None => drop(self.0.insert(0, copies.clone())),
        }

        if self.0.len() > CHANGES_MAX {
            self.0.pop_first();
            let oldest = self.0.pop_first().map(|(_, copies)| (0, copies));
            self.0.extend(oldest);
        }
    }

    pub fn on(&self, day: u64, tier: &str) -> u32 {
        self.0.range(..=day).next_back().map_or(1, |(_, copies)| in_tier(copies, tier))
    }

    /// The days between two changes, each with the number of copies in a tier.
    pub fn periods(&self, tier: &str) -> Vec<(Range<u64>, u32)> {
        let ends = self.0.keys().skip(1).copied().chain([u64::MAX]);
        let periods = self.0.iter().zip(ends);
        periods.map(|((first_day, copies), end)| (*first_day..end, in_tier(copies, tier))).collect()
    }
}

pub fn in_tier(copies: &Copies, tier: &str) -> u32 {
    copies.get(tier).copied().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(changes: impl IntoIterator<Item = (u64, u32)>) -> CopyHistory {
        let mut history = CopyHistory::default();
        for (day, count) in changes {
            history.record(day, &Copies::from([("hot".to_owned(), count)]));
        }
        history
    }

    #[test]
    fn a_change_holds_from_its_day_on() {
        let history = history([(10, 2), (11, 2), (20, 1), (20, 3)]);

        assert_eq!(history.periods("hot"), [(0..20, 2), (20..u64::MAX, 3)]);
        assert_eq!([5, 19, 20].map(|day| history.on(day, "hot")), [2, 2, 3]);
        assert_eq!(history.on(20, "cold"), 1);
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
