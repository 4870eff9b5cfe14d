//! Applies the recorded moves of an object key to its versions: which version each move belongs to, which tier the last
//! version is in now, and the resulting charges. Versions start in the hot tier, except those of adopted buckets that
//! were written to another class.

use std::ops::Range;

use vaultaire_proto::prices::exact::ExactAmount;

use crate::logs::Renewal;
use crate::objects::history::{Life, TierStep, Window};
use crate::pricing::{self, ChargeKind, Itinerary, Meter, Mover, Prices};

/// The present tier of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub tier: usize,
    pub entered_s: u64,
    /// The end of the minimum storage duration in this tier.
    pub bound_until_s: u64,
    /// When the copy expires that was restored for a read.
    pub readable_until_s: u64,
}

/// Moves since a version began.
fn since<'a>(placed: &'a [TierStep], lives: &[Life], version: usize) -> &'a [TierStep] {
    let life = &lives[version];
    // A version from before the log may have moved before it, too.
    let is_older = version == 0 && !life.is_new;
    let before = placed.partition_point(|step| !is_older && step.at_s < life.from_s);
    &placed[before..]
}

/// The moves of one version while it existed.
pub fn during<'a>(placed: &'a [TierStep], lives: &[Life], version: usize) -> &'a [TierStep] {
    let moves = since(placed, lives, version);
    &moves[..moves.partition_point(|step| step.at_s < lives[version].until_s)]
}

/// The present tier of the last version, which may have moved since the log ended.
pub fn now(
    prices: Prices<'_>,
    (placed, renewals): (&[TierStep], &[Renewal]),
    lives: &[Life],
    version: usize,
) -> Place {
    let life = &lives[version];
    let put = put(prices, life);
    let last = since(placed, lives, version).last().copied();
    let TierStep { at_s, tier } = last.unwrap_or(put);
    // The minimum storage duration of an older version is unknown until it moves.
    let is_bound = last.is_some() || life.is_new;
    let min_duration_s = if is_bound { prices.cards[tier].min_duration_s } else { 0 };
    let since = life.reads.partition_point(|read| read.at_s < at_s);
    let mut requests = Vec::new();
    if prices.cards[tier].restore.is_some() {
        requests
            .extend(life.reads[since..].iter().map(|read| Renewal { at_s: read.at_s, until_s: 0 }));
        requests.extend(renewals.iter().filter(|renewal| renewal.at_s >= at_s));
        requests.sort_unstable();
    }
    let readable_until_s = requests.iter().fold(0, |until_s, request| {
        pricing::readable_after(until_s, request.at_s).max(request.until_s)
    });
    Place { tier, entered_s: at_s, bound_until_s: at_s + min_duration_s, readable_until_s }
}

/// Charges a version with its moves within a window. This starts at the beginning of the version,
/// as its tier, minimum storage duration and idle time depend on what happened before the window. Returns the
/// fee for deleting the version now: the rest of its minimum storage duration.
pub fn charge(
    (mover, prices): (Mover, Prices<'_>),
    life: &Life,
    (moves, renewals): (&[TierStep], &[Renewal]),
    (window, meter): (Window, &mut impl Meter),
) -> ExactAmount {
    let put = life.is_new.then_some(put(prices, life));
    let mut steps: Vec<TierStep> = put.into_iter().chain(moves.iter().copied()).collect();
    // Steps are recorded by key, and several versions of one may arrive from another region.
    steps.dedup_by_key(|step| step.tier);
    let window = life.charged(window);
    let itinerary = Itinerary { steps, renewals: renewals.to_vec() };
    pricing::charge_moves(mover, prices, life, &itinerary, &mut Billed { window, meter })
}

fn put(prices: Prices<'_>, life: &Life) -> TierStep {
    TierStep { at_s: life.from_s, tier: life.present.unwrap_or(prices.book.hot) }
}

/// Passes on only charges within a window.
struct Billed<'a, M> {
    window: Window,
    meter: &'a mut M,
}

impl<M: Meter> Meter for Billed<'_, M> {
    fn charge_once(&mut self, kind: ChargeKind, tier: usize, at_s: u64, amount: ExactAmount) {
        if at_s >= self.window.from_s {
            self.meter.charge_once(kind, tier, at_s, amount);
        }
    }

    fn count_restore(&mut self, tier: usize, at_s: u64) {
        if at_s >= self.window.from_s {
            self.meter.count_restore(tier, at_s);
        }
    }

    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount) {
        let time = time.start.max(self.window.from_s)..time.end;
        if !time.is_empty() {
            self.meter.charge_rent(kind, tier, time, tick);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::prices::books;
    use vaultaire_proto::prices::calendar::DAY_S;

    use super::*;
    use crate::objects::history::{self, Read};

    /// A copy that is restored at noon lasts until the end of the next day, however often it is
    /// read. The first read after that restores another one.
    #[test]
    fn the_copy_of_an_archived_object_is_known() {
        let book = books::builtin();
        let ticks = history::ticks(&book, Window { from_s: 0, until_s: 30 * DAY_S });
        let cards = book.cards(1 << 30);
        let prices =
            Prices { book: &book, ticks: &ticks, cards: &cards, egress_byte: ExactAmount::ZERO };
        let archive = book.tier("DEEP_ARCHIVE").unwrap();
        let reads = [2, 5, 6, 7].map(|day| Read::download(day * DAY_S + DAY_S / 2, 1, 1));
        let renewed_until = |moved: u64, reads: &[Read], renewals: &[Renewal]| {
            let life = Life::lasting(1 << 30, (0, 20 * DAY_S), reads.to_vec());
            let placed = [TierStep { at_s: moved * DAY_S, tier: archive }];
            now(prices, (&placed, renewals), &[life], 0).readable_until_s / DAY_S
        };
        let readable_until = |moved, reads| renewed_until(moved, reads, &[]);
        let renewal = [Renewal { at_s: 6 * DAY_S, until_s: 13 * DAY_S }];
        assert_eq!([3, 8].map(|moved| renewed_until(moved, &reads, &renewal)), [13, 0]);
        assert_eq!(readable_until(3, &reads[..1]), 0);
        assert_eq!(readable_until(3, &reads[..2]), 7);
        assert_eq!(readable_until(3, &reads[..3]), 7);
        assert_eq!(readable_until(3, &reads), 9);
        assert_eq!(readable_until(8, &reads), 0);
    }
}
