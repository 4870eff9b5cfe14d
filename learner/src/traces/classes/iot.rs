//! A synthetic workload of device data: many small objects, read within minutes and rarely later.
//!
//! Pelkonen et al. found that almost all queries of Facebook's measurements concern the last day
//! ("Gorilla: a fast, scalable, in-memory time series database", VLDB 2015). Sending rates, object
//! sizes (200 bytes to 64 KB), dashboards and retention are assumptions.

use crate::traces::calendar::{Calendar, DAY, HOUR};
use crate::traces::classes::{Workload, date_of, dated};
use crate::traces::draft::Draft;
use crate::traces::random::RandomStream;

const SIZES: (u64, u64) = (200, 64 << 10);

/// How many days a dashboard shows.
const DASHBOARD_DAYS: i64 = 7;

/// Without retention, the log contains only this many days from before its start.
const SEEN_DAYS: i64 = 7;

/// The most objects of a device per day: one every five minutes.
const SENT_MAX: u64 = 288;

/// A site with many devices.
#[derive(Debug)]
pub struct Iot {
    calendar: Calendar,
    size_median: f64,
    size_sigma: f64,
    /// Objects of each device per day.
    sent: u64,
    /// The share of objects that stream processing reads.
    streamed_share: f64,
    /// Whether a nightly job reads each object once more.
    is_batched: bool,
    /// The share of devices that somebody watches on workdays.
    watched_share: f64,
    retention_days: Option<i64>,
}

impl Iot {
    pub fn draw(calendar: Calendar, stream: &mut RandomStream) -> Self {
        let keeps = stream.chance(0.4);
        Self {
            calendar,
            size_median: stream.log_between(400.0, 2e4),
            size_sigma: stream.between(0.2, 0.8),
            sent: stream.log_between(4.0, SENT_MAX as f64) as u64,
            streamed_share: stream.between(0.9, 1.0),
            is_batched: stream.chance(0.5),
            watched_share: stream.between(0.0, 0.05),
            retention_days: if keeps { None } else { Some(stream.pick(&[7, 14, 30, 90])) },
        }
    }

    /// Adds one object and its early reads.
    fn sent(&self, draft: &mut Draft, name: u64, born_s: i64, stream: &mut RandomStream) -> u32 {
        let life = draft.put(name, born_s, stream.size(self.size_median, self.size_sigma, SIZES));
        if let Some(days) = self.retention_days {
            // A daily job applies the retention.
            draft
                .delete(life, (born_s.div_euclid(DAY) + days + 1) * DAY + stream.below(600) as i64);
        }
        if stream.chance(self.streamed_share) {
            draft.read(life, born_s + stream.log_between(2.0, 900.0) as i64);
        }
        if self.is_batched {
            let night_s = (born_s.div_euclid(DAY) + 1) * DAY + HOUR;
            draft.read(life, night_s + stream.below(HOUR as u64) as i64);
        }
        life
    }
}

impl Workload for Iot {
    fn fill(&self, draft: &mut Draft, objects: u64, stream: &mut RandomStream) {
        let days = draft.calendar.days;
        let old_days = self.retention_days.unwrap_or(SEEN_DAYS);
        let a_day = objects as f64 / (days + old_days) as f64;
        let sent = self.sent.min(a_day as u64).max(1);
        let devices = (a_day / sent as f64).round().max(1.0);
        // A small site does not send every object of the day.
        let share = (a_day / (devices * sent as f64)).min(1.0);
        for device in 0..devices as u64 {
            let is_watched = stream.chance(self.watched_share);
            let shift_s = stream.below(DAY as u64 / sent) as i64;
            for day in -old_days..days {
                let first = draft.lives.len() as u32;
                for number in 0..sent {
                    let at_s = day * DAY + shift_s + (number * DAY as u64 / sent) as i64;
                    if stream.chance(share) {
                        let name = dated(day, (device << 16) | number);
                        self.sent(draft, name, at_s + stream.below(20) as i64, stream);
                    }
                }
                let last = draft.lives.len() as u32;
                let looked_at = (day..day + DASHBOARD_DAYS)
                    .filter(|day| is_watched && self.calendar.is_workday(*day));
                for day in looked_at {
                    let at_s = self.calendar.office(day, stream);
                    (first..last)
                        .for_each(|life| draft.read(life, at_s + i64::from(life - first) / 8));
                }
            }
        }
    }

    fn key(&self, name: u64) -> String {
        let (date, number) = (date_of(self.calendar, name >> 32, '-'), name & 0xffff_ffff);
        format!("telemetry/device-{:05}/{date}/{:05}.json", number >> 16, number & 0xffff)
    }
}
