//! Computes the fee and the *risk* of a move between tiers. The risk is the move's loss if the forecast is wrong and
//! the object is read again. It is charged against the bucket's risk budget.

use vaultaire_proto::prices::calendar::{DAY_S, MONTH_TICKS};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::policies::policy::ObjectView;

/// A day costs most in February.
const DAY_TICKS_MAX: i128 = MONTH_TICKS as i128 / 28;

/// A restored copy lasts two days at most.
const COPY_TICKS_MAX: i128 = 2 * DAY_TICKS_MAX;

/// The most that a move can cost compared with staying, if the object moves to a tier with cheaper
/// storage, is read as a whole on another day, and is back in the hot tier at the next midnight:
/// both moves, the whole minimum storage duration and the read. Further reads on that day pay the retrieval fee
/// again until the object is promoted, which is not included.
///
/// A return to the hot tier risks nothing more: it was included when the object left.
pub fn risk(view: ObjectView<'_>, to: usize) -> ExactAmount {
    let ObjectView { prices, size_bytes, at_s, .. } = view;
    if to == prices.book.hot {
        return ExactAmount::ZERO;
    }
    let entered = view.card(to);
    let billed_until_s = at_s + entered.min_duration_s;
    let stay = entered.storage().times(prices.ticks.between(at_s, billed_until_s));
    // A tier that monitors its objects costs more than it saves until it finds them idle.
    let idle_s = entered.phases.get(1).map_or(0, |phase| phase.idle_s);
    let watched_until_s = billed_until_s.max(at_s + idle_s);
    let watched = entered.monitoring.times(prices.ticks.between(at_s, watched_until_s));
    let read = entered.get + retrieved(entered, size_bytes);
    let back = retrieved(entered, size_bytes) + view.card(prices.book.hot).transition;
    fee(view, to) + stay + watched + read.max(idle_time_lost(view)) + back
}

/// The additional storage cost of an object that returns unread to a hot tier such as Intelligent-Tiering, where its
/// idle time starts again.
fn idle_time_lost(view: ObjectView<'_>) -> ExactAmount {
    let phases = &view.card(view.prices.book.hot).phases;
    let lowest = phases.last().map_or(ExactAmount::ZERO, |phase| phase.storage);

    phases.windows(2).fold(ExactAmount::ZERO, |lost, pair| {
        let days = i128::from((pair[1].idle_s - pair[0].idle_s) / DAY_S);
        lost + (pair[0].storage - lowest).times(days * DAY_TICKS_MAX)
    })
}

/// What a move costs when it is made: the rest of the minimum storage duration, the read and the transition.
pub fn fee(view: ObjectView<'_>, to: usize) -> ExactAmount {
    let left = view.card(view.tier);
    let rest = view.prices.ticks.between(view.at_s, view.bound_until_s);
    left.storage().times(rest) + retrieved(left, view.size_bytes) + view.card(to).transition
}

/// The cost of reading the whole object, from a restored copy where that is necessary.
pub(super) fn retrieved(card: &ObjectPrices, size_bytes: u64) -> ExactAmount {
    let restored = card.restore.map_or(ExactAmount::ZERO, |restore| {
        restore.retrieval + restore.copy.times(COPY_TICKS_MAX)
    });
    restored + card.leaving(size_bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::prices::books;

    use super::*;
    use crate::logs::ObjectName;
    use crate::objects::history::TierStep;
    use crate::objects::history::{self, Life, Read, Window};
    use crate::policies::policy::ReadTotals;
    use crate::pricing::{Prices, Total, charge};

    /// 2026-01-01.
    const START_S: u64 = 20_454 * DAY_S;

    /// The time of the move. It is before a February, in which days cost more.
    const MOVES_S: u64 = START_S + 20 * DAY_S;

    /// The cost of an object with these moves and one read, until the midnight after the read.
    fn cost(prices: Prices<'_>, size_bytes: u64, steps: &[TierStep], read_s: u64) -> ExactAmount {
        let reads = vec![Read::download(read_s, size_bytes, 1)];
        let life = Life::lasting(size_bytes, (START_S, read_s.next_multiple_of(DAY_S)), reads);
        let mut total = Total { ticks: prices.ticks, amount: ExactAmount::ZERO };
        charge(prices, &life, steps, &mut total);
        total.amount
    }

    /// Tries every day, in every book, from each tier to each one with cheaper storage.
    #[test]
    fn no_move_loses_more_than_it_risks() {
        let window = Window { from_s: START_S, until_s: START_S + 500 * DAY_S };
        let (mut moves, mut near) = (0, 0);
        for book in books::names().map(|name| books::named(name).unwrap()) {
            let ticks = history::ticks(&book, window);
            for size_bytes in [200_000, 20_000_000, 5_000_000_000] {
                let cards = book.cards(size_bytes);
                let egress_byte = ExactAmount::ZERO;
                let prices = Prices { book: &book, ticks: &ticks, cards: &cards, egress_byte };
                let rent = |tier: usize, phase: usize| {
                    let phases = &cards[tier].phases;
                    phases[phase.min(phases.len() - 1)].storage + cards[tier].monitoring
                };
                let tiers = 0..book.tiers.len();
                let pairs = tiers.clone().flat_map(|from| tiers.clone().map(move |to| (from, to)));
                let costs_less = |to: usize, from: usize| rent(to, 1) < rent(from, usize::MAX);
                for (from, to) in pairs.filter(|(from, to)| costs_less(*to, *from)) {
                    let entered_s = START_S + 10 * DAY_S;
                    let mut stays = vec![TierStep { at_s: START_S, tier: book.hot }];
                    if from != book.hot {
                        stays.push(TierStep { at_s: entered_s, tier: from });
                    }
                    let view = ObjectView {
                        prices,
                        allowed: &[],
                        object: ObjectName { number: 0, bucket: 0, key: "k" },
                        size_bytes,
                        is_index: false,
                        at_s: MOVES_S,
                        is_new: false,
                        tier: from,
                        entered_s,
                        bound_until_s: entered_s + cards[from].min_duration_s,
                        readable_until_s: 0,
                        idle_s: 0,
                        reads_there: ReadTotals::default(),
                        forecast: None,
                    };
                    let risked = risk(view, to);
                    let mut most = ExactAmount::ZERO;
                    for day in 1..400 {
                        let read_s = MOVES_S + day * DAY_S + 7;
                        let back_s = read_s.next_multiple_of(DAY_S);
                        let there = TierStep { at_s: MOVES_S, tier: to };
                        let back = TierStep { at_s: back_s, tier: book.hot };
                        let moved = [&stays[..], &[there, back]].concat();
                        let stayed = cost(prices, size_bytes, &stays, read_s);
                        let lost = cost(prices, size_bytes, &moved, read_s) - stayed;
                        assert!(
                            lost <= risked,
                            "{}, {size_bytes} bytes from {} to {} for {day} days",
                            book.name,
                            book.tiers[from].name,
                            book.tiers[to].name
                        );
                        most = most.max(lost);
                    }
                    moves += 1;
                    near += usize::from(from == book.hot && most.times(3) > risked);
                }
            }
        }
        // The risk is not far above the largest loss, either.
        assert!(moves > 30 && near > 15, "{near} of {moves}");
    }
}
