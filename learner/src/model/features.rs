//! Computes the input features of the read-forecasting network for one object at one decision, scaled to about one.

use std::f32::consts::TAU;

use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::model::days::Glance;
use crate::model::memory::Memory;
use crate::model::rates::CumulativeHazards;
use crate::model::rates::counter::Kind;
use crate::model::statistics::{Statistics, times_q8};
use crate::objects::hazards::SPANS;

/// Features of the object, its group, the next larger group, the bucket and the calendar.
const SINGLE: &str = "\
    size age was-put idle last-was-read days-with-reads faded-1 faded-7 faded-30 faded-90 gap-1 \
    gap-2 gap-3 requests-of-a-day sent-of-a-day former-versions former-life prefix-live \
    prefix-born-since prefix-born-30 prefix-read-1 prefix-read-7 prefix-read-30 prefix-read-90 \
    prefix-idle prefix-crawled around-read-1 around-read-7 around-read-30 around-read-90 \
    around-idle around-crawled bucket-read-1 bucket-read-7 bucket-read-30 bucket-read-90 \
    bucket-idle bucket-crawled weekday-sine weekday-cosine month-day month-rest";

/// For each span (interval of days ahead), these probabilities from the statistics of the object's group, as logits.
const CHANCES: [&str; 4] = ["read-by-idle", "end-by-age", "read-after-read", "read-by-age"];

pub const COUNT: usize = CHANCES_AT + CHANCES.len() * SPANS;

/// The index of the first chance, after all of `SINGLE`. They are in the order of `CHANCES`.
pub const CHANCES_AT: usize = 42;

pub type Features = [f32; COUNT];

/// In order. Weights are only valid for exactly these features.
pub fn names() -> Vec<String> {
    let single = SINGLE.split(' ').map(str::to_owned);
    let spans = |name: &&str| (0..SPANS).map(|span| format!("{name}-{span}")).collect::<Vec<_>>();
    single.chain(CHANCES.iter().flat_map(spans)).collect()
}

/// An object at some time.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    pub memory: &'a Memory,
    pub size_bytes: u64,
    pub at_s: u64,
    pub bucket: u32,
    pub prefix: u32,
}

/// The ages of an object on which its probabilities depend, besides the rates of its group.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ages {
    age_s: u64,
    idle_s: u64,
    last_was_read: bool,
}

impl Scene<'_> {
    pub fn ages(self) -> Ages {
        let Memory { created_s, last_s, last_was_read, .. } = *self.memory;
        Ages { age_s: self.at_s - created_s, idle_s: self.at_s - last_s, last_was_read }
    }
}

/// The least distance of a chance from 0 and 1, so that logits stay finite.
const CHANCE_MIN: f32 = 1e-4;

/// The natural logarithm of the odds.
pub fn logit(chance: f32) -> f32 {
    let chance = chance.clamp(CHANCE_MIN, 1.0 - CHANCE_MIN);
    (chance / (1.0 - chance)).ln()
}

pub fn without_chances(scene: Scene<'_>, statistics: &Statistics) -> Features {
    let Scene { memory, size_bytes, at_s, bucket, prefix } = scene;
    let mut features = [0.0; COUNT];
    let around = statistics.prefixes.parent(prefix).unwrap_or(prefix);
    let glances = [prefix, around, bucket].map(|group| statistics.days.at(group, at_s));
    let born = |from_s: u64| (8.0 * statistics.days.born(prefix, (from_s, at_s))).ln_1p();
    let month_s = at_s.saturating_sub(30 * DAY_S);
    let singles = own(memory, size_bytes, at_s)
        .chain([glances[0].live.ln_1p(), born(memory.created_s), born(month_s)])
        .chain(glances.iter().flat_map(of_group))
        .chain(calendar(at_s));
    for (feature, value) in features.iter_mut().zip(singles) {
        *feature = value;
    }
    features
}

pub fn add_chances(features: &mut Features, ages: Ages, hazards: &CumulativeHazards) {
    let next_read = if ages.last_was_read { Kind::ReadAfterRead } else { Kind::ReadAfterPut };
    let groups = [
        hazards.chances(next_read, ages.idle_s),
        hazards.chances(Kind::EndByAge, ages.age_s),
        hazards.chances(Kind::ReadAfterRead, 0),
        hazards.chances(Kind::ReadByAge, ages.age_s),
    ];
    for (feature, chance) in features[CHANCES_AT..].iter_mut().zip(groups.iter().flatten()) {
        *feature = logit(*chance);
    }
}

fn days(seconds: u64) -> f32 {
    seconds as f32 / DAY_S as f32
}

fn own(memory: &Memory, size_bytes: u64, at_s: u64) -> impl Iterator<Item = f32> {
    let read_days = memory.days.max(1) as f32;
    let sent = times_q8(memory.sent_bytes, size_bytes) as f32 / 256.0 / read_days;
    let faded = memory.faded_q32.map(|faded| (faded as f32 / 2.0_f32.powi(32)).ln_1p());
    // An unknown gap is -1, which no real gap can be.
    let gaps = memory.gaps_s.map(|gap| gap.map_or(-1.0, |gap_s| days(gap_s).ln_1p()));
    let first = [
        (size_bytes as f32).ln_1p() / 8.0,
        days(at_s - memory.created_s).ln_1p(),
        f32::from(u8::from(memory.was_put)),
        days(at_s - memory.last_s).ln_1p(),
        f32::from(u8::from(memory.last_was_read)),
        (memory.days as f32).ln_1p(),
    ];
    let last = [
        (memory.requests as f32 / read_days).ln_1p(),
        sent.ln_1p(),
        (memory.former as f32).ln_1p(),
        days(memory.noncurrent_life_s).ln_1p(),
    ];
    first.into_iter().chain(faded).chain(gaps).chain(last)
}

fn of_group(glance: &Glance) -> [f32; 6] {
    let read = glance.read.map(|read| (read * 8.0).ln_1p());
    [read[0], read[1], read[2], read[3], glance.idle_days.ln_1p(), glance.crawl_days.ln_1p()]
}

fn calendar(at_s: u64) -> [f32; 4] {
    let day = at_s / DAY_S;
    let angle = TAU * (day % 7) as f32 / 7.0;
    let date = Date::of_day(day);
    let rest = (1..=31).take_while(|later| Date::of_day(day + later).month == date.month).count();
    [angle.sin(), angle.cos(), f32::from(date.day) / 31.0, (rest as f32).ln_1p()]
}
