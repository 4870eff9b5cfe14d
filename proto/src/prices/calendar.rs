//! Days and months in UTC, and how a price per month becomes one per second, exactly.
//!
//! Every month has the same number of ticks, chosen so that a second is a whole number of ticks in
//! months of 28, 29, 30 and 31 days. So the cost of storage for some ticks is a product of
//! integers.

use chrono::{Datelike, NaiveDate};
use serde::Deserialize;

pub const DAY_S: u64 = 86_400;

/// The least common multiple of 28, 29, 30 and 31.
const MONTH_PARTS: u64 = 377_580;

pub const MONTH_TICKS: u64 = MONTH_PARTS * DAY_S;

/// The first year that books and logs can name.
const EPOCH_YEAR: u32 = 1970;

/// The calendar repeats after 400 years. chrono's dates end with the year 262,142, and times in logs
/// may be any number, so chrono is asked only about one such cycle.
const CYCLE_YEARS: u32 = 400;
const CYCLE_DAYS: u32 = 146_097;

/// What a provider's price per month refers to.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum Month {
    /// A calendar month in UTC, so a day of February costs more than one of March.
    Calendar,
    /// Always 30 days.
    ThirtyDays,
}

/// Counts ticks with a table of days, which is faster than computing them.
#[derive(Clone, Debug)]
pub struct Ticks {
    month: Month,
    first_day: u64,
    /// For each day, the ticks until its midnight and in one of its seconds.
    days: Vec<(i128, i128)>,
}

impl Ticks {
    /// Fast for times within `days`, and correct for all others.
    pub fn new(month: Month, days: std::ops::Range<u64>) -> Self {
        let of_day = |day: u64| {
            let until = month.ticks_until(day * DAY_S);
            (until, month.ticks_until(day * DAY_S + 1) - until)
        };
        Self { month, first_day: days.start, days: days.map(of_day).collect() }
    }

    /// The ticks between two times, in seconds since 1970.
    pub fn between(&self, from_s: u64, to_s: u64) -> i128 {
        (self.until(to_s) - self.until(from_s)).max(0)
    }

    /// The midnights within a span at which the price of a day changes: the first of a month that
    /// is longer or shorter than the one before.
    pub fn months(&self, from_s: u64, to_s: u64) -> impl Iterator<Item = u64> + '_ {
        let of_day = move |day| self.of_day(day).map(|(_, in_a_second)| in_a_second);
        let days = from_s.div_ceil(DAY_S)..=to_s / DAY_S;
        days.filter(move |day| of_day(*day) != of_day(day.saturating_sub(1))).map(|day| day * DAY_S)
    }

    fn of_day(&self, day: u64) -> Option<(i128, i128)> {
        let place = usize::try_from(day.checked_sub(self.first_day)?).ok()?;
        self.days.get(place).copied()
    }

    fn until(&self, at_s: u64) -> i128 {
        match self.of_day(at_s / DAY_S) {
            Some((until, in_a_second)) => until + in_a_second * i128::from(at_s % DAY_S),
            None => self.month.ticks_until(at_s),
        }
    }
}

/// A day of the calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Date {
    pub year: u32,
    pub month: u8,
    pub day: u8,
}

impl Month {
    /// The ticks from 1970 until a second.
    pub fn ticks_until(self, at_s: u64) -> i128 {
        match self {
            Self::ThirtyDays => i128::from(at_s) * i128::from(MONTH_PARTS / 30),
            Self::Calendar => {
                let date = Date::of_day(at_s / DAY_S);
                let into_s = u64::from(date.day - 1) * DAY_S + at_s % DAY_S;
                let months = u64::from(date.year - EPOCH_YEAR) * 12 + u64::from(date.month - 1);
                let each = MONTH_PARTS / u64::from(date.days_of_month());
                i128::from(months) * i128::from(MONTH_TICKS) + i128::from(into_s * each)
            }
        }
    }
}

impl Date {
    /// The date of a day, counted from 1970-01-01.
    pub fn of_day(day: u64) -> Self {
        let cycles = day / u64::from(CYCLE_DAYS);
        let day_in_cycle = i32::try_from(day % u64::from(CYCLE_DAYS)).ok();
        let date = day_in_cycle.and_then(NaiveDate::from_epoch_days);
        let date = date.expect("chrono knows the 400 years from 1970");

        let year = cycles * u64::from(CYCLE_YEARS) + u64::from(date.year().unsigned_abs());
        Self {
            year: u32::try_from(year).unwrap_or(u32::MAX),
            month: u8::try_from(date.month()).unwrap_or(12),
            day: u8::try_from(date.day()).unwrap_or(31),
        }
    }

    /// Reads `2026-11-29`. None: there is no such day.
    pub fn parse(text: &str) -> Option<Self> {
        let parsed = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok()?;
        let date = Self::of_day(u64::try_from(parsed.to_epoch_days()).ok()?);

        // chrono also accepts signs, blanks and missing zeros.
        (date.year <= 9_999 && date.to_string() == text).then_some(date)
    }

    /// The day, counted from 1970-01-01. A day beyond the end of its month counts into the next.
    pub fn day_number(self) -> u64 {
        let cycles = i64::from(self.year / CYCLE_YEARS);
        let first = i64::from(self.month_in_cycle().to_epoch_days());
        let number = cycles * i64::from(CYCLE_DAYS) + first + i64::from(self.day) - 1;
        u64::try_from(number).unwrap_or(0)
    }

    fn days_of_month(self) -> u8 {
        self.month_in_cycle().num_days_in_month()
    }

    /// The first day of the same month in the cycle that begins with the year 0.
    fn month_in_cycle(self) -> NaiveDate {
        let year = (self.year % CYCLE_YEARS).cast_signed();
        let month = u32::from(self.month.clamp(1, 12));
        NaiveDate::from_ymd_opt(year, month, 1).expect("every month has a first day")
    }
}

impl std::fmt::Display for Date {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn every_day_of_eight_hundred_years_has_its_date() {
        let mut expected = Date { year: 1970, month: 1, day: 1 };
        for day in 0..292_194 {
            assert_eq!(Date::of_day(day), expected);
            assert_eq!(expected.day_number(), day);
            expected = match expected {
                Date { year, month: 12, day: 31 } => Date { year: year + 1, month: 1, day: 1 },
                Date { year, month, day } if day == expected.days_of_month() => {
                    Date { year, month: month + 1, day: 1 }
                }
                Date { year, month, day } => Date { year, month, day: day + 1 },
            };
        }
    }

    #[test]
    fn days_beyond_the_range_of_chrono_have_dates() {
        for (day, text) in [
            (100_000_000, "275760-09-13"),
            (730_496_016, "2002000-02-29"),
            (1_000_000_000_000, "2737908976-12-27"),
        ] {
            let date = Date::of_day(day);
            assert_eq!(date.to_string(), text);
            assert_eq!(date.day_number(), day);
        }
        assert_eq!(Date::of_day(u64::MAX / DAY_S).year, u32::MAX);
    }

    #[test]
    fn every_month_has_as_many_ticks_and_every_second_a_whole_number_of_them() {
        let at = |text: &str| Date::parse(text).unwrap().day_number() * DAY_S;
        for (from, to, seconds) in [
            ("2026-02-01", "2026-03-01", 28 * DAY_S),
            ("2028-02-01", "2028-03-01", 29 * DAY_S),
            ("2026-04-01", "2026-05-01", 30 * DAY_S),
            ("2026-12-01", "2027-01-01", 31 * DAY_S),
        ] {
            let ticks = |at| Month::Calendar.ticks_until(at);
            assert_eq!(ticks(at(to)) - ticks(at(from)), i128::from(MONTH_TICKS));
            let second = ticks(at(from) + 1) - ticks(at(from));
            assert_eq!(second * i128::from(seconds), i128::from(MONTH_TICKS));
        }
        let thirty = Month::ThirtyDays.ticks_until(30 * DAY_S);
        assert_eq!(thirty, i128::from(MONTH_TICKS));
    }

    #[test]
    fn what_is_looked_up_is_what_is_worked_out() {
        for month in [Month::Calendar, Month::ThirtyDays] {
            let ticks = Ticks::new(month, 20_000..20_100);
            for at_s in (19_999 * DAY_S..20_102 * DAY_S).step_by(12_345) {
                let worked_out = month.ticks_until(at_s + 777_777) - month.ticks_until(at_s);
                assert_eq!(ticks.between(at_s, at_s + 777_777), worked_out);
            }
        }
    }

    #[test]
    fn what_is_no_day_is_refused() {
        assert!(Date::parse("2024-02-29").is_some());
        for bad in ["2026-02-29", "2026-13-01", "2026-1-01", "26-01-01", "2026-01-01-", ""] {
            assert_eq!(Date::parse(bad), None, "{bad}");
        }
        for bad in ["2100-02-29", "1969-12-31", "10000-01-01", "+2026-01-01", " 2026-01-01"] {
            assert_eq!(Date::parse(bad), None, "{bad}");
        }
    }
}
