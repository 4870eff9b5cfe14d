//! Continues the reads of a version that no later upload replaces, such as part of a data set. Such a version is read as
//! before, in whichever class it reaches.

use std::ops::Range;

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::hosting::charges::MONTH_S;
use crate::hosting::forecast::recurrence::{has_ended, longest_gap};
use crate::hosting::forecast::timeline::CostMeter;
use crate::objects::history::{Life, Window};
use crate::pricing::{ChargeKind, Meter};

/// Reads until this age belong to the upload, as those of a verification do.
const NEW_S: u64 = 7 * DAY_S;

/// The reads of a version within a period that repeats.
pub struct Rereads {
    period_s: u64,
    bytes: u64,
    requests: i128,
    /// The time from each day with reads to the next.
    gaps_s: Vec<u64>,
}

/// Adds what the reads cost while a version pays for storage.
pub struct RereadMeter<'a> {
    pub fees: CostMeter<'a>,
    pub frequent_access: CostMeter<'a>,
    pub rereads: &'a Rereads,
    pub cards: &'a [ObjectPrices],
    /// The class at the end of the log. Data that moves to an archive later is no longer read.
    pub present: usize,
}

impl Rereads {
    /// None: the version will not be read again.
    pub fn of(life: &Life, window: Window) -> Option<Self> {
        let from_s =
            if life.is_new { window.from_s.max(life.created_s + NEW_S) } else { window.from_s };
        let reads = &life.reads[life.reads.partition_point(|read| read.at_s < from_s)..];
        let observed = from_s / DAY_S..window.day_numbers().end;

        let mut days = Vec::from_iter(reads.iter().map(|read| read.at_s / DAY_S));
        days.dedup();
        let span_days = days.last()? - days[0];
        if days.len() > 2 && has_ended(&days, observed.end) {
            return None;
        }

        let mut gaps = Vec::from_iter(days.windows(2).map(|pair| pair[1] - pair[0]));
        let observed_gap = (observed.end - observed.start).saturating_sub(span_days).max(1);
        gaps.push(schedule_days(&days, &observed).unwrap_or(observed_gap));

        Some(Self {
            period_s: gaps.iter().sum::<u64>() * DAY_S,
            bytes: reads.iter().fold(0, |sum: u64, read| sum.saturating_add(read.bytes)),
            requests: reads.iter().map(|read| i128::from(read.requests)).sum(),
            gaps_s: gaps.into_iter().map(|days| days * DAY_S).collect(),
        })
    }

    pub fn bytes_per_month(&self) -> u64 {
        (self.bytes as f64 * MONTH_S as f64 / self.period_s as f64).round() as u64
    }

    fn fees(&self, card: &ObjectPrices) -> ExactAmount {
        let restore = card.restore.map_or(ExactAmount::ZERO, |restore| restore.retrieval);
        card.get.times(self.requests)
            + card.retrieval(self.bytes)
            + restore.times(self.gaps_s.len() as i128)
    }

    /// What the reads add to the price of a tick that would be `unread` without them.
    fn frequent_access(&self, card: &ObjectPrices, unread: ExactAmount) -> i128 {
        let reached = card.phases.windows(2).filter(|pair| pair[1].storage >= unread);

        let missed = reached.map(|pair| {
            let in_use_s: u64 = self.gaps_s.iter().map(|gap_s| pair[1].idle_s.min(*gap_s)).sum();
            (pair[0].storage - pair[1].storage).times(in_use_s.into()).units()
                / i128::from(self.period_s)
        });
        missed.sum()
    }
}

/// The interval of a job that reads on these days. None: they are not regular throughout the observed days.
fn schedule_days(days: &[u64], observed: &Range<u64>) -> Option<u64> {
    let longest = longest_gap(days);
    let shortest = days.windows(2).map(|pair| pair[1] - pair[0]).min()?;
    let longest_edge =
        (days[0] - observed.start).max(observed.end.saturating_sub(days[days.len() - 1] + 1));

    (longest * 4 <= shortest * 5 && longest_edge <= longest).then_some(longest)
}

impl Meter for RereadMeter<'_> {
    fn charge_once(&mut self, _: ChargeKind, _tier: usize, _at_s: u64, _: ExactAmount) {}

    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount) {
        let card = &self.cards[tier];
        if kind != ChargeKind::Storage || card.restore.is_some() && tier != self.present {
            return;
        }

        let period_ticks = self.fees.ticks_per_s * i128::from(self.rereads.period_s);
        let fees = self.rereads.fees(card).units() / period_ticks;
        self.fees.charge_rent(kind, tier, time.clone(), ExactAmount::of_units(fees));

        let storage = self.rereads.frequent_access(card, tick);
        self.frequent_access.charge_rent(kind, tier, time, ExactAmount::of_units(storage));
    }

    fn count_restore(&mut self, _tier: usize, _at_s: u64) {}
}
