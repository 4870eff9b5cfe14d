//! Scenarios disturb a synthetic access log with changes that its past does not predict, such as a crawler, to test
//! tiering policies. Each prefix is changed independently, so that held-out prefixes do not affect the others.

pub mod adversary;
pub mod shuffle;

use crate::traces::calendar::DAY;
use crate::traces::classes::Class;
use crate::traces::draft::Draft;
use crate::traces::options::{Options, Scenario};
use crate::traces::prefixes::Prefix;
use crate::traces::purpose;
use crate::traces::random::RandomStream;

/// The part of the log after which many prefixes change.
const CHANGE_AT: f64 = 0.55;
const CHANGED_SHARE: f64 = 0.6;

/// A prefix with more reads per object and day counts as hot.
const HOT_A_DAY: f64 = 1.0 / 30.0;

/// The share of its reads that a hot prefix keeps.
const QUIET_SHARE: f64 = 0.02;

/// Classes from the coldest to the hottest. The first one in the log turns hot.
const COLDEST: [Class; Class::ALL.len()] = [
    Class::Backup,
    Class::Logs,
    Class::Documents,
    Class::Media,
    Class::Lake,
    Class::MlDatasets,
    Class::Iot,
    Class::Web,
];

/// Changes the draft of a prefix. Reads stay within the time of their version.
pub fn apply(options: &Options, prefix: &Prefix, draft: &mut Draft, stream: &mut RandomStream) {
    let mut world = RandomStream::of(options.seed, &[purpose::WORLD]);
    match options.scenario {
        Scenario::Plain => {}
        Scenario::RegimeChange => change_regime(draft, stream),
        Scenario::Crawler => crawl(draft, &mut world),
        Scenario::ColdTurnsHot => {
            let classes = options.sorted_classes();
            let coldest = COLDEST.into_iter().find(|class| classes.contains(class));
            if prefix.is_largest && coldest == Some(prefix.class) {
                turn_hot(draft, &mut world, stream);
            }
        }
        Scenario::Adversarial => adversary::replace_reads(draft, stream),
        Scenario::Shuffled => shuffle::shuffle_reads(draft, stream),
    }
}

fn change_regime(draft: &mut Draft, stream: &mut RandomStream) {
    let change_s = (draft.calendar.days as f64 * CHANGE_AT) as i64 * DAY;
    if !stream.chance(CHANGED_SHARE) {
        return;
    }
    let lived_s: i64 = (0..draft.lives.len() as u32)
        .map(|life| {
            let (from_s, to_s) = draft.readable(life);
            (to_s.min(change_s) - from_s).max(0)
        })
        .sum();
    let before = draft.reads.iter().filter(|read| read.at_s < change_s).count();
    let a_day = before as f64 / (lived_s.max(1) as f64 / DAY as f64);
    if a_day > HOT_A_DAY {
        draft.reads.retain(|read| read.at_s < change_s || stream.chance(QUIET_SHARE));
    } else {
        let often = stream.log_between(1.0 / 20.0, 1.0 / 5.0);
        add_reads(draft, (change_s, draft.calendar.length_s()), often, stream);
    }
}

/// Adds `a_day` reads per day to every version in a period.
fn add_reads(draft: &mut Draft, range_s: (i64, i64), a_day: f64, stream: &mut RandomStream) {
    for life in 0..draft.lives.len() as u32 {
        let (from_s, to_s) = draft.readable(life);
        let (from_s, to_s) = (from_s.max(range_s.0), to_s.min(range_s.1));
        if from_s < to_s {
            let mean = (to_s - from_s) as f64 / DAY as f64 * a_day;
            for _ in 0..stream.poisson(mean) {
                draft.read(life, from_s + stream.below((to_s - from_s) as u64) as i64);
            }
        }
    }
}

/// `world` is the same for all prefixes, as a crawler reads every bucket on the same day.
fn crawl(draft: &mut Draft, world: &mut RandomStream) {
    let days = draft.calendar.days as f64;
    let lives = draft.lives.len() as i64;
    for _ in 0..world.whole(1, 2) {
        let from_s = (days * world.between(0.25, 0.9)) as i64 * DAY;
        for life in 0..lives {
            draft.read(life as u32, from_s + life * DAY / lives);
        }
    }
}

fn turn_hot(draft: &mut Draft, world: &mut RandomStream, stream: &mut RandomStream) {
    let days = draft.calendar.days as f64;
    let from_s = (days * world.between(0.4, 0.7)) as i64 * DAY;
    let weeks = world.whole(3, 6) as i64;
    add_reads(draft, (from_s, from_s + weeks * 7 * DAY), stream.between(0.3, 1.0), stream);
}

#[cfg(test)]
mod tests;
