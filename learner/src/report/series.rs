//! A cumulative daily series of costs or savings, for plots and for payback times.

use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::report::{Bill, Report};

/// More points in one line could not be told apart.
const POINTS_MAX: usize = 400;

/// The total up to the end of each day, in nano-dollars.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series(Vec<i128>);

impl Series {
    pub fn of(report: &Report, bill: &Bill) -> Self {
        let of_day = |day: &str| bill.by_day.get(day).copied().unwrap_or_default();
        Self::over(report.charge_from, report.until, of_day)
    }

    /// `of_day` returns the amount of a day such as `2026-12-20`.
    pub fn over(from_s: u64, until_s: u64, of_day: impl Fn(&str) -> i128) -> Self {
        let (first, end) = (from_s / DAY_S, until_s.div_ceil(DAY_S));
        let mut sum = 0;
        let until = (first..end.max(first + 1)).map(|day| {
            sum += of_day(&Date::of_day(day).to_string());
            sum
        });
        Self(until.collect())
    }

    pub fn minus(&self, other: &Self) -> Self {
        Self(self.0.iter().zip(&other.0).map(|(own, theirs)| own - theirs).collect())
    }

    /// For savings: the day from which on the total is never negative. None: it ends below zero.
    pub fn pays_back_after(&self) -> Option<usize> {
        let last_loss = self.0.iter().rposition(|saved| *saved < 0);
        last_loss.map_or(Some(0), |day| (day + 1 < self.0.len()).then_some(day + 1))
    }

    /// For savings: the most that they were below zero after any day.
    pub fn behind_most(&self) -> i128 {
        self.0.iter().min().map_or(0, |least| -least.min(&0))
    }

    /// Days and dollars for a plot, with a limited number of points.
    pub fn points(&self) -> Vec<(f64, f64)> {
        let step = self.0.len().div_ceil(POINTS_MAX).max(1);
        let last = self.0.len() - 1;
        let drawn = (0..=last).filter(|day| day % step == 0 || *day == last);
        let at = |day: usize| ((day + 1) as f64, self.0[day] as f64 / 1e9);
        [(0.0, 0.0)].into_iter().chain(drawn.map(at)).collect()
    }
}
