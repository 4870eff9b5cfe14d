//! A synthetic workload of team documents, read in bursts soon after they were written and rarely later.
//!
//! The number of reads per file and the file sizes that go with it are those of CERN's EOS (`eos`).
//! Its data does not contain times, so these are assumptions: bursts at ages spread evenly over the
//! orders of magnitude from minutes to months, mostly in office hours. CERN's files are physics
//! data, so each team scales the sizes down. The share of files that are never read is an
//! assumption too, as CERN's table lacks them.

use crate::traces::calendar::DAY;
use crate::traces::classes::{Workload, eos};
use crate::traces::draft::Draft;
use crate::traces::random::RandomStream;

/// Files from this long before the log may still exist.
const HISTORY_DAYS: i64 = 730;

const SIZES: (u64, u64) = (500, 5_000_000_000);

/// The shortest time between writing and reading.
const YOUNGEST_S: f64 = 120.0;

/// Longer bursts are split.
const BURST_MAX: u64 = 64;

/// The fractional part of the golden ratio. Repeated steps of this size cover the range from 0 to 1
/// more evenly than random numbers.
const EVEN_STEP: f64 = 0.618_033_988_749_894_9;

/// A team.
#[derive(Debug)]
pub struct Documents {
    /// Relative to the sizes of CERN's files.
    scale: f64,
    size_sigma: f64,
    never_read_share: f64,
    /// The share of files that their authors save again.
    saved_share: f64,
    /// The share of files deleted each year.
    deleted_share: f64,
    burst_mean: f64,
    ending: &'static str,
}

impl Documents {
    pub fn draw(stream: &mut RandomStream) -> Self {
        Self {
            scale: stream.log_between(0.01, 0.5),
            size_sigma: stream.between(1.0, 2.0),
            never_read_share: stream.between(0.15, 0.5),
            saved_share: stream.between(0.03, 0.2),
            deleted_share: stream.between(0.0, 0.06),
            burst_mean: stream.between(1.5, 4.0),
            ending: stream.pick(&["docx", "pdf", "xlsx", "pptx", "root", "zip"]),
        }
    }

    /// Adds `count` reads of a file, each to the version that exists then.
    fn reads(&self, draft: &mut Draft, versions: &[u32], count: u64, stream: &mut RandomStream) {
        let first = versions[0];
        let born_s = draft.lives[first as usize].born_s;
        let (from_s, _) = draft.readable(first);
        let (_, to_s) = draft.readable(versions[versions.len() - 1]);
        if from_s >= to_s {
            return;
        }
        let youngest = ((from_s - born_s) as f64).max(YOUNGEST_S);
        let oldest = ((to_s - born_s) as f64).max(youngest + 1.0);
        let mut left = count;
        while left > 0 {
            // Files that are read more often are read by more people at once.
            let mean = self.burst_mean.max(count as f64 / 40.0);
            let burst = stream.geometric(mean, BURST_MAX).min(left);
            left -= burst;
            let at_s = born_s + stream.log_between(youngest, oldest) as i64;
            let at_office_s = draft.calendar.office(at_s.div_euclid(DAY), stream);
            let is_same_day = at_s - born_s < DAY;
            let at_s = if is_same_day || at_office_s <= born_s { at_s } else { at_office_s };
            let first_s = at_s.clamp(from_s, to_s - 1);
            let mut at_s = first_s;
            for _ in 0..burst {
                // A burst near the end of the file's time is squeezed into it.
                if at_s >= to_s {
                    at_s = first_s + stream.below((to_s - first_s) as u64) as i64;
                }
                draft.read_version(versions, at_s);
                at_s += stream.log_between(5.0, 7_200.0) as i64;
            }
        }
    }

    /// Writes a file, and perhaps saves it again and deletes it. Returns its versions.
    fn file(&self, draft: &mut Draft, name: u64, size: u64, stream: &mut RandomStream) -> Vec<u32> {
        let days = draft.calendar.days;
        let day = stream.below((days + HISTORY_DAYS) as u64) as i64 - HISTORY_DAYS;
        let born_s = draft.calendar.office(day, stream);
        let mut versions = vec![draft.put(name, born_s, size)];
        if stream.chance(self.saved_share) {
            let mut at_s = born_s;
            for _ in 0..stream.geometric(2.0, 8) {
                at_s += stream.log_between(1_800.0, 20.0 * DAY as f64) as i64;
                let size = (size as f64 * stream.between(0.9, 1.2)) as u64;
                versions.push(draft.overwrite(versions[versions.len() - 1], at_s, size));
            }
        }
        let end_days = stream.exponential(365.0 / self.deleted_share.max(1e-3));
        if end_days < (HISTORY_DAYS + days) as f64 {
            let last = versions[versions.len() - 1];
            draft.delete(last, born_s + (end_days * DAY as f64) as i64);
        }
        versions
    }
}

impl Workload for Documents {
    fn fill(&self, draft: &mut Draft, objects: u64, stream: &mut RandomStream) {
        let days = draft.calendar.days as f64;
        let history = HISTORY_DAYS as f64;
        // Old files that are never read do not appear in the log.
        let seen = (days + history * (1.0 - self.never_read_share)) / (days + history);
        let mut place = stream.unit();
        for name in 0..(objects as f64 / seen) as u64 {
            place = (place + EVEN_STEP).fract();
            let usage = eos::usage(place, stream);
            // The mean of a lognormal distribution is larger than its median.
            let factor = self.scale * stream.around_one(self.size_sigma);
            let size = ((usage.mean_bytes as f64 * factor) as u64).clamp(SIZES.0, SIZES.1);
            let versions = self.file(draft, name, size, stream);
            if !stream.chance(self.never_read_share) {
                self.reads(draft, &versions, usage.reads, stream);
            }
        }
    }

    fn key(&self, name: u64) -> String {
        format!("files/{name:07}.{}", self.ending)
    }
}
