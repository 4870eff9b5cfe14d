//! Finds the ways in which the months after a log may differ much from the expected ones. A change has a price, so it
//! must not lose in any of them.

use std::ops::Range;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::forecast::Forecast;
use crate::hosting::forecast::recurrence::{BytesByDay, burst_days, period_days_min, recent_days};
use crate::objects::history::{Life, Window};
use crate::text::{days, size};

/// Less than this share of an average or a saving is a notable drop.
pub const NOTABLE_SHARE: f64 = 2.0 / 3.0;

/// The data grows if it now has less than this share of its forecast average.
const GROWING_SHARE: f64 = 0.9;

/// The reads of this time stand for those after data has moved to colder classes.
const LAST_DAYS: u64 = 14;

/// Reads fade if each third of a log, of at least these days, has less than this share of the previous one.
const FADING_DAYS_MIN: u64 = 28;
const FADING_SHARE: f64 = 0.95;

/// A day of a scan reads more than this multiple of the median day, and at least this part of the largest.
const SCAN_TIMES: u128 = 3;
const SCAN_DAY_PART: u128 = 4;

/// Scans matter if they read this share of the stored data, and may be this much more frequent than the log's average.
const SCANNED_SHARE_MIN: f64 = 0.1;
const MORE_SCANS_MIN: f64 = 1.1;

#[derive(Clone, Debug)]
pub struct Scenario {
    pub demand: Demand,
    /// The text continues "because".
    pub reason: String,
}

/// What clients do after the log.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The share of the expected uploads.
    pub upload_share: f64,
    /// The share of the expected reads, and the same for those that pay the current provider's egress.
    pub read_share: f64,
    pub outside_read_share: f64,
    /// Whether the reads also change in proportion to the stored bytes.
    pub do_reads_follow_data: bool,
}

/// What the log and the forecast store.
#[derive(Clone, Copy)]
pub struct Storage<'a> {
    pub forecast: &'a Forecast,
    pub average_bytes: f64,
    pub last_bytes: f64,
    /// The storage cost of an average month of the log, under the current rules.
    pub month_nanousd: f64,
}

/// The sums of one thread.
#[derive(Clone, Debug, Default)]
pub struct Downloads {
    all: BytesByDay,
    /// Those that the log does not show to be inside the provider's network.
    outside: BytesByDay,
}

impl Demand {
    /// Reads continue at their average, unless the data that they read goes away.
    pub fn expected(storage: Storage<'_>) -> Self {
        let expected_bytes = storage.forecast.stored_bytes.average(1.0);

        Self {
            upload_share: 1.0,
            read_share: 1.0,
            outside_read_share: 1.0,
            do_reads_follow_data: expected_bytes < storage.average_bytes * NOTABLE_SHARE,
        }
    }

    fn with_read_share(self, share: f64) -> Self {
        Self { read_share: share, outside_read_share: share, ..self }
    }
}

impl Downloads {
    pub fn add(&mut self, life: &Life) {
        for read in &life.reads {
            let day = read.at_s / DAY_S;
            let bytes = u128::from(read.downloaded_bytes());

            *self.all.entry(day).or_default() += bytes;
            if !read.is_inside {
                *self.outside.entry(day).or_default() += bytes;
            }
        }
    }

    pub fn merge(&mut self, other: &Self) {
        for (day, bytes) in &other.all {
            *self.all.entry(*day).or_default() += bytes;
        }
        for (day, bytes) in &other.outside {
            *self.outside.entry(*day).or_default() += bytes;
        }
    }
}

/// The scenarios other than the expected one.
pub fn others(storage: Storage<'_>, downloads: &Downloads, window: Window) -> Vec<Scenario> {
    let expected = Demand::expected(storage);
    let of_storage =
        [no_growth(storage), more_reads(storage), archived(storage, downloads, window)];
    let mut scenarios = Vec::from_iter(of_storage.into_iter().flatten());

    let more_scans = more_scans(&downloads.all, storage.average_bytes, window);
    for (share, reason) in read_drops(&downloads.all, window).chain(more_scans) {
        scenarios.push(Scenario { demand: expected.with_read_share(share), reason });
    }

    let months = storage.forecast.reread_bytes.len();
    if let Some((share, reason)) = fading_reads(&downloads.all, window, months) {
        scenarios.push(Scenario { demand: expected.with_read_share(share), reason });
    }

    // Steady reads inside the provider's network can hide a drop of the egress.
    if downloads.outside != downloads.all {
        for (share, reason) in read_drops(&downloads.outside, window) {
            let reason = format!("for clients with public addresses, {reason}");
            let demand = Demand { outside_read_share: share, ..expected };
            scenarios.push(Scenario { demand, reason });
        }
    }
    scenarios
}

/// Uploads only replace what is deleted. A log may lack the deletions, or growth may end.
fn no_growth(storage: Storage<'_>) -> Option<Scenario> {
    let stored = &storage.forecast.stored_bytes;
    let expected_bytes = stored.average(1.0);
    let existing_bytes = stored.average(0.0);

    (storage.last_bytes < expected_bytes * GROWING_SHARE).then(|| {
        let upload_share =
            (storage.last_bytes - existing_bytes) / (expected_bytes - existing_bytes);
        Scenario {
            demand: Demand {
                upload_share: upload_share.clamp(0.0, 1.0),
                ..Demand::expected(storage)
            },
            reason: "the data may stop growing".to_owned(),
        }
    })
}

fn more_reads(storage: Storage<'_>) -> Option<Scenario> {
    let expected_bytes = storage.forecast.stored_bytes.average(1.0);

    (storage.average_bytes < expected_bytes * NOTABLE_SHARE).then(|| Scenario {
        demand: Demand { do_reads_follow_data: true, ..Demand::expected(storage) },
        reason: "reads may grow with the stored data".to_owned(),
    })
}

/// The current rules move the data to much cheaper classes after the log, and few uploads take its place. Owners do that
/// with data that is read less.
fn archived(storage: Storage<'_>, downloads: &Downloads, window: Window) -> Option<Scenario> {
    let Storage { forecast, average_bytes, month_nanousd, .. } = storage;
    let expected_bytes = forecast.stored_bytes.average(1.0);
    let is_renewed = forecast.stored_bytes.average(0.0) < expected_bytes * NOTABLE_SHARE;

    let price = forecast.staying[0].unread_nanousd.average(1.0) / expected_bytes;
    let price_share = price / (month_nanousd / average_bytes);

    (price_share < NOTABLE_SHARE && !is_renewed).then(|| {
        let read_share = read_share_of_last(&downloads.all, LAST_DAYS.min(window.days()), window);
        let reason = format!(
            "without any change, colder classes lower the price of storage by {:.0} %, and reads may fall as much",
            (1.0 - price_share) * 100.0
        );
        let demand = Demand::expected(storage).with_read_share(read_share.min(price_share));
        Scenario { demand, reason }
    })
}

/// The shares of these downloads that may remain, each with its reason.
fn read_drops(by_day: &BytesByDay, window: Window) -> impl Iterator<Item = (f64, String)> {
    without_burst(by_day, window).into_iter().chain(fewer_reads(by_day, window))
}

/// Reads continue at the rate of the recent part of the log, which is much lower than its average.
fn fewer_reads(by_day: &BytesByDay, window: Window) -> Option<(f64, String)> {
    let recent = recent_days(&window.day_numbers());
    let recent_days = recent.end - recent.start;
    let share = read_share_of_last(by_day, recent_days, window);

    (share < NOTABLE_SHARE).then(|| {
        let reason = format!(
            "reads have fallen to {:.0} % of the log's average in its last {}",
            share * 100.0,
            days(recent_days)
        );
        (share, reason)
    })
}

/// Reads have fallen from each third of the log to the next, and go on falling at that rate.
fn fading_reads(by_day: &BytesByDay, window: Window, months: usize) -> Option<(f64, String)> {
    let third_days = window.days() / 3;
    let [first, second, last] = [3, 2, 1].map(|thirds| {
        let from_day = window.day_numbers().end - thirds * third_days;
        by_day.range(from_day..from_day + third_days).map(|(_, bytes)| *bytes as f64).sum::<f64>()
    });

    let is_fading = second < first * FADING_SHARE && last < second * FADING_SHARE;
    (is_fading && third_days >= FADING_DAYS_MIN).then(|| {
        let monthly_factor = (last / first).powf(MONTH_DAYS / (2 * third_days) as f64);
        let factors = (1..=months).map(|month| monthly_factor.powf(month as f64));
        let share = last * 3.0 / (first + second + last) * factors.sum::<f64>() / months as f64;

        let reason =
            format!("reads may go on falling by {:.0} % a month", (1.0 - monthly_factor) * 100.0);
        (share, reason)
    })
}

/// The rate of reads in the last days, as a share of the average. It is 1 for a log without reads.
fn read_share_of_last(by_day: &BytesByDay, last_days: u64, window: Window) -> f64 {
    let from_day = (window.until_s / DAY_S).saturating_sub(last_days);
    let last_bytes: u128 = by_day.range(from_day..).map(|(_, bytes)| bytes).sum();
    let all_bytes: u128 = by_day.values().sum();
    let usual_bytes = all_bytes as f64 * last_days as f64 / window.days() as f64;

    if usual_bytes > 0.0 { last_bytes as f64 / usual_bytes } else { 1.0 }
}

/// Most bytes were read within a few days, as in a restore, and that does not recur.
fn without_burst(by_day: &BytesByDay, window: Window) -> Option<(f64, String)> {
    let burst_days = burst_days(&window.day_numbers());
    let from_day =
        |day: &u64| by_day.range(*day..day + burst_days).map(|(_, bytes)| bytes).sum::<u128>();

    let all_bytes: u128 = by_day.values().sum();
    let burst_bytes = by_day.keys().map(from_day).max()?;

    (burst_bytes * 2 > all_bytes).then(|| {
        let reason = format!(
            "{} of the {} that the log reads fall within {}, and only a longer log can show whether that recurs",
            size(burst_bytes.cast_signed()),
            size(all_bytes.cast_signed()),
            days(burst_days)
        );
        (1.0 - burst_bytes as f64 / all_bytes as f64, reason)
    })
}

/// A log with few runs of a periodic scan may end just before another, and so understate their rate.
fn more_scans(by_day: &BytesByDay, stored_bytes: f64, window: Window) -> Option<(f64, String)> {
    let log_days = window.day_numbers();
    let mut daily =
        Vec::from_iter(log_days.clone().map(|day| by_day.get(&day).copied().unwrap_or(0)));
    daily.sort_unstable();

    let bytes_min =
        (daily[daily.len() / 2] * SCAN_TIMES).max(daily[daily.len() - 1] / SCAN_DAY_PART);
    let mut scans: Vec<Range<u64>> = Vec::new();
    let mut scanned_bytes = 0.0;
    for (day, bytes) in by_day.iter().filter(|(_, bytes)| **bytes > bytes_min) {
        scanned_bytes += *bytes as f64;
        match scans.last_mut().filter(|scan| *day < scan.end + burst_days(&log_days) / 2) {
            Some(scan) => scan.end = day + 1,
            None => scans.push(*day..day + 1),
        }
    }

    let (first, last) = scans.first().zip(scans.last())?;
    let period_days = match scans.len() as u64 - 1 {
        0 => period_days_min(first, &log_days),
        gaps => (last.start - first.start) / gaps,
    };

    // Scans that began or ended during the log have no period that fits all of it.
    let fits = (first.start.saturating_sub(log_days.start))
        .max(log_days.end.saturating_sub(last.end))
        <= period_days;
    let share = window.days() as f64 / (scans.len() as u64 * period_days) as f64;

    (fits && share >= MORE_SCANS_MIN && scanned_bytes >= stored_bytes * SCANNED_SHARE_MIN).then(
        || (share, format!("the largest reads of the log may recur every {}", days(period_days))),
    )
}
