//! Derives the habits of a group of objects from an access log: for each age, the daily rates at which they are read,
//! idle and deleted. The log is divided into three parts, which can be weighted differently. Ages beyond the log's
//! range get the rates of the oldest observed age.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::usage::{
    AGES_DAYS, AgeSums, FolderUsage, IDLE_STEPS, MONTH_DAYS, PARTS, Period, Stock, Usage,
};

const RANGES: usize = AGES_DAYS.len() - 1;

/// The weight of a part that only fills in ages that the others have not seen.
const FILLER: f64 = 1e-9;

/// If more than this share was deleted at the oldest ages, no object is assumed to live longer.
const ENDING_SHARE: f64 = 0.5;

/// Of a range in which everything is deleted, this share is left, so that its rate is finite.
const LEFT_MIN: f64 = 1e-4;

/// The age from which objects count as old. Reads of younger objects vary with the write rate.
const OLD_DAYS: u64 = 31;

/// Selects the parts of a log, or the fixed assumption, on which a forecast is based.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForecastBasis {
    /// The whole log, with most weight on the latest part.
    Log,
    /// All but the last part.
    Earlier,
    Part(usize),
    /// No object is read, whatever the log shows.
    Unread,
    /// Every object is read once a month.
    ReadMonthly,
}

/// The daily rates per byte of one age.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    pub sent: f64,
    pub requests: f64,
    pub fetched: f64,
    pub deleted: f64,
    /// The share that has not been read for each idle time.
    pub idle: [f64; IDLE_STEPS],
}

#[derive(Clone, Debug)]
pub struct Habits {
    /// For each range of ages.
    pub rates: [Rates; RANGES],
    /// The daily writes: the tier, the number of objects, and their mean size.
    pub written: Vec<(usize, f64, f64)>,
}

/// Usage summed over some ages and log parts, in bytes and days.
#[derive(Clone, Copy, Debug, Default)]
struct Pool {
    stored: f64,
    unlived: f64,
    watched: [f64; IDLE_STEPS],
    sums: Rates,
}

/// How objects that are no longer new are stored and read in each part of a log.
#[derive(Clone, Copy, Debug, Default)]
pub struct OldReads([Pool; PARTS]);

impl OldReads {
    pub fn of<'a>(folders: impl Iterator<Item = &'a FolderUsage>) -> Self {
        let mut reads = Self::default();
        let sums = folders.flat_map(|folder| folder.groups.values()).flat_map(|usage| &usage.ages);
        for ((part, _), sums) in sums.filter(|((_, ages), _)| AGES_DAYS[*ages] >= OLD_DAYS) {
            reads.0[*part].add(Pool::of(sums), 1.0);
        }
        reads
    }

    /// In bytes times days.
    pub fn stored(&self) -> f64 {
        self.0.iter().map(|part| part.stored).sum()
    }

    /// Half the difference between the most and the least active part of the log, in reads per object and day.
    pub fn change(&self) -> f64 {
        let seen = || {
            self.0.iter().filter(|part| part.stored > 0.0).map(|part| part.sums.sent / part.stored)
        };
        seen()
            .reduce(f64::max)
            .zip(seen().reduce(f64::min))
            .map_or(0.0, |(most, least)| (most - least) / 2.0)
    }
}

impl Habits {
    pub fn of(usage: &Usage, period: Period, like: ForecastBasis) -> Self {
        let weights: [f64; PARTS] = match like {
            ForecastBasis::Log | ForecastBasis::Unread | ForecastBasis::ReadMonthly => {
                [1.0, 2.0, 3.0]
            }
            ForecastBasis::Earlier => [1.0, 1.0, FILLER],
            ForecastBasis::Part(own) => {
                std::array::from_fn(|part| if part == own { 1.0 } else { FILLER })
            }
        };
        let mut pools = [Pool::default(); RANGES];
        for ((part, ages), sums) in &usage.ages {
            pools[*ages].add(Pool::of(sums), weights[*part]);
        }
        let mut rates = by_age(&pools);
        let (monthly, mut all) = (1.0 / MONTH_DAYS, Stock::default());
        usage.stock.values().for_each(|stock| all.add(*stock));
        let requests = monthly / all.mean_bytes().max(1.0);
        for rates in &mut rates {
            let deleted = rates.deleted;
            match like {
                ForecastBasis::Unread => {
                    *rates = Rates { deleted, idle: [1.0; IDLE_STEPS], ..Rates::default() }
                }
                ForecastBasis::ReadMonthly => {
                    *rates = Rates {
                        deleted,
                        sent: monthly,
                        requests,
                        fetched: monthly,
                        ..Rates::default()
                    }
                }
                ForecastBasis::Log | ForecastBasis::Earlier | ForecastBasis::Part(_) => {}
            }
        }
        Self { rates, written: written(usage, period, like) }
    }
}

fn by_age(pools: &[Pool; RANGES]) -> [Rates; RANGES] {
    let is_seen = |ages: usize| pools.get(ages).is_some_and(|pool| pool.stored > 0.0);
    let (mut rates, mut beyond) = ([Rates::default(); RANGES], Rates::default());
    for ages in 0..RANGES {
        rates[ages] = beyond;
        if !is_seen(ages) {
            continue;
        }
        let (own, days) = (pools[ages], (AGES_DAYS[ages + 1] - AGES_DAYS[ages]) as f64);
        let deleted_share =
            (own.sums.deleted * days / (own.stored + own.unlived)).min(1.0 - LEFT_MIN);
        let deleted = -(1.0 - deleted_share).ln() / days;
        rates[ages] = Rates { deleted, ..own.rates(beyond) };
        beyond = rates[ages];
        if !is_seen(ages + 1) {
            // The log may cover only a few days of its oldest age range, and so miss monthly events.
            let mut oldest = Pool::default();
            let is_near = |younger: &usize| AGES_DAYS[younger + 1] * 3 > AGES_DAYS[ages] * 2;
            (0..=ages).filter(is_near).for_each(|younger| oldest.add(pools[younger], 1.0));
            beyond = oldest.rates(beyond);
            beyond.deleted = if deleted_share > ENDING_SHARE { deleted } else { beyond.deleted };
            rates[ages] = beyond;
        }
    }
    rates
}

/// The daily writes. One unusual part of the log has little weight, because an initial bulk load does not recur.
fn written(usage: &Usage, period: Period, like: ForecastBasis) -> Vec<(usize, f64, f64)> {
    let mut tiers: Vec<usize> = usage.written.keys().map(|(tier, _)| *tier).collect();
    tiers.dedup();
    let of_tier = |tier: usize| {
        let of_part = |part| usage.written.get(&(tier, part)).copied().unwrap_or_default();
        let mut parts: [_; PARTS] = std::array::from_fn(of_part);
        let last = parts[PARTS - 1];
        parts.sort_by_key(|part| part.bytes);
        let mut sum = match like {
            ForecastBasis::Part(part @ 1..) => of_part(part),
            _ => parts[PARTS / 2],
        };
        sum.add(if matches!(like, ForecastBasis::Part(_)) { sum } else { last });
        let days = period.days().max(1.0) * 2.0 / PARTS as f64;
        (tier, sum.objects as f64 / days, sum.mean_bytes())
    };
    tiers.into_iter().map(of_tier).collect()
}

impl Pool {
    fn of(sums: &AgeSums) -> Self {
        let days = |byte_seconds: u128| byte_seconds as f64 / DAY_S as f64;
        Self {
            stored: days(sums.stored),
            unlived: days(sums.unlived),
            watched: sums.watched.map(days),
            sums: Rates {
                sent: sums.sent as f64,
                requests: sums.requests as f64,
                fetched: sums.fetched as f64,
                deleted: sums.deleted as f64,
                idle: sums.idle.map(days),
            },
        }
    }

    fn add(&mut self, other: Self, weight: f64) {
        self.stored += other.stored * weight;
        self.unlived += other.unlived * weight;
        self.sums.sent += other.sums.sent * weight;
        self.sums.requests += other.sums.requests * weight;
        self.sums.fetched += other.sums.fetched * weight;
        self.sums.deleted += other.sums.deleted * weight;
        for step in 0..IDLE_STEPS {
            self.watched[step] += other.watched[step] * weight;
            self.sums.idle[step] += other.sums.idle[step] * weight;
        }
    }

    /// Computes the rates. Those of `younger` are used where the log could not show idle times.
    fn rates(self, younger: Rates) -> Rates {
        let idle = |step: usize| match self.watched[step] > 0.0 {
            true => self.sums.idle[step] / self.watched[step],
            false => younger.idle[step],
        };
        Rates {
            sent: self.sums.sent / self.stored,
            requests: self.sums.requests / self.stored,
            fetched: self.sums.fetched / self.stored,
            deleted: self.sums.deleted / self.stored,
            idle: std::array::from_fn(idle),
        }
    }
}
