//! Computes decision points: the times at which a tiering policy may move an object. They are its creation, and later
//! midnights (UTC) that are the same for every policy: the end of the first billed day and of each day with a read, and
//! the first midnight after the object has been idle for one of `IDLE_DAYS`.
//!
//! Objects that are older than the log have passed most idle ages when it begins, and nothing was
//! known of their neighbours then. So their ages are also counted from the beginning of the log.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::objects::history::Life;

/// Idle ages at which a decision is made.
pub const IDLE_DAYS: [u64; 13] = [1, 3, 7, 14, 30, 45, 60, 90, 120, 180, 270, 365, 540];

/// After the last idle age, a decision is made each time that this many days have passed.
const LATER_DAYS: u64 = 180;

/// A decision about an existing object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    pub at_s: u64,
    /// The last read or write before.
    pub idle_since_s: u64,
    /// How many of the life's reads were before.
    pub reads: usize,
}

/// All points of a life after its creation, in order.
pub fn of(life: &Life) -> Vec<Point> {
    let mut points: Vec<Point> = Vec::new();
    let first_day = (!life.is_new).then(|| end_of_day(life.from_s));
    let mut idle_since_s = life.idle_since_s;
    // Between each read and the next one, and after the last.
    for reads in 0..=life.reads.len() {
        let next_s = life.reads.get(reads).map_or(life.until_s, |read| read.at_s);
        let is_last = reads == life.reads.len();
        // There is no decision at the midnight at which the object ends.
        let counts =
            |at_s: u64| at_s > life.from_s && if is_last { at_s < next_s } else { at_s <= next_s };
        let begins = if reads == 0 { first_day } else { Some(end_of_day(idle_since_s)) };
        let since_log = (idle_since_s < life.seen_s).then_some(life.seen_s);
        let idle = [idle_since_s].into_iter().chain(since_log);
        let idle = idle.flat_map(|since_s| idle_ages(since_s, (life.from_s, next_s)));
        let mut here: Vec<u64> =
            begins.into_iter().chain(idle).filter(|at_s| counts(*at_s)).collect();
        here.sort_unstable();
        here.dedup();
        points.extend(here.into_iter().map(|at_s| Point { at_s, idle_since_s, reads }));
        if let Some(read) = life.reads.get(reads) {
            idle_since_s = read.at_s;
        }
    }
    points
}

/// The midnights within a period after which an object that is idle since `since_s` has reached an
/// idle age, and perhaps some before it.
fn idle_ages(since_s: u64, (from_s, to_s): (u64, u64)) -> impl Iterator<Item = u64> {
    let last_s = since_s + IDLE_DAYS[IDLE_DAYS.len() - 1] * DAY_S;
    let passed = from_s.saturating_sub(last_s) / (LATER_DAYS * DAY_S);
    let later = (passed.max(1)..).map(move |times| last_s + times * LATER_DAYS * DAY_S);
    let ages = IDLE_DAYS.iter().map(move |days| since_s + days * DAY_S);
    ages.chain(later.take_while(move |at_s| *at_s <= to_s)).map(|at_s| at_s.next_multiple_of(DAY_S))
}

/// The midnight after this time.
pub fn end_of_day(at_s: u64) -> u64 {
    (at_s / DAY_S + 1) * DAY_S
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::history::Read;

    fn days(life: &Life) -> Vec<u64> {
        of(life).iter().map(|point| point.at_s / DAY_S).collect()
    }

    #[test]
    fn points_are_the_ends_of_days_with_reads_and_idle_ages() {
        let read = |day: u64| Read::download(day * DAY_S + 100, 1, 1);
        let mut life =
            Life::lasting(1, (10 * DAY_S + 50, 60 * DAY_S), vec![read(15), read(15), read(50)]);
        assert_eq!(days(&life), [12, 14, 16, 17, 19, 23, 30, 46, 51, 52, 54, 58]);
        life.is_new = false;
        (life.idle_since_s, life.seen_s) = (0, 0);
        life.reads.clear();
        // The day on which the window begins, and ages of 14, 30 and 45 days.
        assert_eq!(days(&life), [11, 14, 30, 45]);
    }

    #[test]
    fn old_objects_are_decided_about_as_often_as_new_ones_and_without_end() {
        let (began, ended) = (2_000, 3_300);
        let mut life = Life::lasting(1, (began * DAY_S, ended * DAY_S), Vec::new());
        life.is_new = false;
        life.idle_since_s = 0;
        let since_log: Vec<u64> = days(&life).into_iter().map(|day| day - began).collect();
        for age in IDLE_DAYS.into_iter().chain([720, 900, 1_080, 1_260]) {
            assert!(since_log.contains(&age), "{age} is not in {since_log:?}");
        }
        // Ages of 2,160 days and more since the last access.
        assert!(since_log.contains(&160) && since_log.contains(&340), "{since_log:?}");
        assert!(since_log.len() < 30, "{since_log:?}");
    }
}
