//! The adversarial scenario for synthetic logs: reads come just after the midnight at which policies move an idle
//! object. The idle ages change every two months between short and long ones, which misleads policies that learn.

use crate::traces::calendar::{DAY, HOUR};
use crate::traces::draft::Draft;
use crate::traces::random::RandomStream;

/// Ages in days at which lifecycle rules and other policies usually move objects.
const SHORT_DAYS: [i64; 5] = [1, 3, 7, 14, 30];
const LONG_DAYS: [i64; 5] = [31, 45, 60, 90, 91];

/// How long an age is used.
const PERIOD_DAYS: i64 = 60;

/// After this many reads an object is left alone for the rest of the period.
const READS_MAX: i64 = 5;

/// No policy moves objects that exist for a shorter time.
const SHORTEST_S: i64 = 2 * DAY;

/// Replaces the reads of all versions that exist long enough.
pub fn replace_reads(draft: &mut Draft, stream: &mut RandomStream) {
    let length_s = draft.calendar.length_s();
    let starts_short = stream.below(2) as i64;
    let ages: Vec<i64> = (0..=draft.calendar.days / PERIOD_DAYS)
        .map(|period| match (period + starts_short) % 2 {
            0 => stream.pick(&SHORT_DAYS),
            _ => stream.pick(&LONG_DAYS),
        })
        .collect();
    let is_long: Vec<bool> = (0..draft.lives.len() as u32)
        .map(|life| {
            let (from_s, to_s) = draft.readable(life);
            to_s - from_s >= SHORTEST_S
        })
        .collect();
    draft.reads.retain(|read| !is_long[read.life as usize]);
    for life in (0..draft.lives.len() as u32).filter(|life| is_long[*life as usize]) {
        let (from_s, to_s) = draft.readable(life);
        // Objects from before the log were last read at some time before it.
        let was_there = draft.lives[life as usize].born_s < 0;
        let mut idle_since_s =
            if was_there { -(stream.below(91 * DAY as u64) as i64) } else { from_s };
        let (mut period, mut reads) = (-1, 0);
        while idle_since_s < to_s.min(length_s) {
            let now = idle_since_s.max(0) / (PERIOD_DAYS * DAY);
            if now != period {
                (period, reads) = (now, 0);
            }
            if reads == READS_MAX {
                idle_since_s = (period + 1) * PERIOD_DAYS * DAY;
                continue;
            }
            // Policies decide at midnight.
            let ready_s = (idle_since_s + ages[period as usize] * DAY).div_euclid(DAY) * DAY + DAY;
            idle_since_s = ready_s + stream.whole(600, 6 * HOUR as u64) as i64;
            draft.read(life, idle_since_s);
            reads += 1;
        }
    }
}
