//! Computes the expected saving of the recommended lifecycle rules over the next year, with a range. The range widens
//! with the difference between the estimates from the three parts of the access log.

use serde::Serialize;

use crate::advice::appraisal::Evidence;
use crate::advice::forecast::{MONTHS, Year};
use crate::advice::habits::ForecastBasis;
use crate::advice::plan::{Bucket, Plan};
use crate::advice::table::FolderCosts;

/// Widens the range. A fourth estimate would lie within the range of three others only half of the time. It does so
/// nine times in ten if both ends move out by about this multiple of their distance.
const SPREAD_TIMES: f64 = 1.25;

/// The upper and lower margins of a saving even if all parts agree. Sums by age are coarse, months are uneven, and
/// unexpected reads can only lower the saving.
const MARGIN_SHARES: [f64; 2] = [0.05, 0.15];

/// The assumptions to estimate with. The first one gives the expected saving.
const WITH_LOG: [ForecastBasis; 4] =
    [ForecastBasis::Log, ForecastBasis::Part(0), ForecastBasis::Part(1), ForecastBasis::Part(2)];
const WITHOUT_LOG: [ForecastBasis; 2] = [ForecastBasis::Unread, ForecastBasis::ReadMonthly];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Outlook {
    /// Cumulative figures, from the day on which the rules take effect to the end of each of twelve months.
    pub months: Vec<Promise>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Promise {
    /// The cost of the objects if nothing changes.
    pub cost_nanousd: i128,
    pub saving_nanousd: i128,
    /// Without a log, the low end assumes that every object is read once a month.
    pub saving_low_nanousd: i128,
    pub saving_high_nanousd: i128,
}

/// One month of another forecast.
#[derive(Clone, Copy, Debug)]
pub struct MonthLimit {
    pub cost_nanousd: i128,
    pub saving_nanousd: i128,
}

impl Outlook {
    /// Also adds the year of each folder to its costs.
    pub fn of(
        evidence: Evidence<'_>,
        buckets: &[Bucket],
        plan: &Plan<'_>,
        folders: &mut [FolderCosts],
    ) -> Self {
        let likes = if evidence.has_log() { &WITH_LOG[..] } else { &WITHOUT_LOG };
        let (mut costs, mut savings) = (Year::default(), vec![Year::default(); likes.len()]);
        for bucket in buckets {
            for (folder, pick) in plan.covered(bucket) {
                for subject in evidence.subjects(&bucket.rules, folder) {
                    let pick = pick.filter(|pick| subject.group.sizes >= pick.sizes);
                    let fate = subject.fate(&plan.dropped, pick.map_or(&[], |pick| pick.schedule));
                    let present = subject.year(likes[0], subject.present());
                    add(&mut costs, present, 1.0);
                    let own = &mut folders[folder.numbers[0]];
                    own.coming_cost += present[MONTHS - 1].paid;
                    for (like, savings) in
                        likes.iter().zip(&mut savings).filter(|_| fate != *subject.present())
                    {
                        let mut saved = subject.year(*like, subject.present());
                        add(&mut saved, subject.year(*like, &fate), -1.0);
                        add(savings, saved, 1.0);
                        own.coming_saving +=
                            if *like == likes[0] { saved[MONTHS - 1].paid } else { 0.0 };
                    }
                }
            }
        }
        let promise = |month: usize| {
            let (each, saved) = (|| savings.iter().map(|year| year[month].paid), savings[0][month]);
            let (low, high) =
                (each().fold(saved.paid, f64::min), each().fold(saved.paid, f64::max));
            let [above, below] = MARGIN_SHARES.map(|share| {
                if evidence.has_log() {
                    share * saved.paid.abs() + SPREAD_TIMES * (high - low)
                } else {
                    0.0
                }
            });
            Promise {
                cost_nanousd: costs[month].paid as i128,
                saving_nanousd: saved.paid as i128,
                saving_low_nanousd: (low - below) as i128,
                saving_high_nanousd: (high + above).min(costs[month].paid).max(saved.paid) as i128,
            }
        };
        Self { months: (0..MONTHS).map(promise).collect() }
    }

    /// Lowers the figures to those of another forecast, if its saving is below the range. The range shrinks in
    /// proportion.
    pub fn limit_to(&mut self, limits: &[MonthLimit]) {
        let Some(year) = self.months.last().copied() else { return };
        let year_limit: i128 = limits.iter().take(MONTHS).map(|limit| limit.saving_nanousd).sum();
        if year_limit >= year.saving_low_nanousd || year.saving_nanousd <= 0 {
            return;
        }

        let share = year_limit as f64 / year.saving_nanousd as f64;
        let lowered = |saving: i128| saving.min((saving as f64 * share.max(0.0)) as i128);

        let mut cost = 0;
        let mut saving = 0;
        for (promise, limit) in self.months.iter_mut().zip(limits) {
            cost += limit.cost_nanousd;
            saving += limit.saving_nanousd;

            let expected = promise.saving_nanousd.min(saving);
            *promise = Promise {
                cost_nanousd: promise.cost_nanousd.min(cost),
                saving_nanousd: expected,
                saving_low_nanousd: lowered(promise.saving_low_nanousd).min(expected),
                saving_high_nanousd: lowered(promise.saving_high_nanousd).max(expected),
            };
        }
    }

    /// The expected figures for an average month of the year.
    pub fn month(&self) -> Promise {
        let (year, months) = (self.months.last().copied().unwrap_or_default(), MONTHS as i128);
        Promise {
            cost_nanousd: year.cost_nanousd / months,
            saving_nanousd: year.saving_nanousd / months,
            saving_low_nanousd: year.saving_low_nanousd / months,
            saving_high_nanousd: year.saving_high_nanousd / months,
        }
    }

    /// The number of months after which the cumulative saving stays non-negative.
    pub fn pays_back_months(&self) -> usize {
        self.months
            .iter()
            .rposition(|promise| promise.saving_nanousd < 0)
            .map_or(1, |last| last + 2)
    }
}

fn add(sum: &mut Year, year: Year, times: f64) {
    sum.iter_mut().zip(year).for_each(|(sum, costs)| sum.add(costs, times));
}
