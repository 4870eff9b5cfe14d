//! Lists the candidate lifecycle rules that are evaluated for each folder. A schedule is one or two transitions by age.

use vaultaire_proto::prices::Book;

use crate::default_tiers;
use crate::lifecycle::Transition;
use crate::provider::Provider;

/// Transitions by age.
pub type Schedule = Vec<Transition>;

/// Ages at which objects may move.
const AGES_DAYS: [u32; 7] = [0, 14, 30, 60, 90, 180, 365];

/// An object stays at least this long in the first tier that it moves to.
const BETWEEN_DAYS: u32 = 30;

/// One move at some age, or two, with the first tier's minimum storage duration between them. The simplest come
/// first. Tiers that charge for reads take objects from `paid_reads_days_min` on.
pub fn all(
    provider: Provider,
    book: &Book,
    allowed: &[usize],
    paid_reads_days_min: u32,
) -> Vec<Schedule> {
    let warm = default_tiers::warm_tier(book, allowed);
    let moves = |tier: usize| {
        let days_min = if Some(tier) == warm { provider.warm_days_min() } else { 0 };
        // A tier such as Intelligent-Tiering already waits until its objects are idle.
        let ages = match book.tiers[tier].native {
            Some(_) => 0..=BETWEEN_DAYS,
            None => days_min.max(paid_reads_days_min)..=u32::MAX,
        };
        AGES_DAYS
            .into_iter()
            .filter(move |days| ages.contains(days))
            .map(move |days| Transition { days, tier })
    };
    let is_reached = |tier: &usize| *tier != book.hot && provider.moves_to(&book.tiers[*tier]);
    let once: Vec<Transition> =
        allowed.iter().copied().filter(is_reached).flat_map(moves).collect();
    let follows = |first: &Transition, second: &Transition| {
        let (from, to) = (&book.tiers[first.tier], &book.tiers[second.tier]);
        let is_plain = from.native.is_none() && to.native.is_none() && from.restore.is_none();
        let is_usual = Some(first.tier) == warm || to.restore.is_some();
        let stays = second.days >= first.days + from.min_duration_days.max(BETWEEN_DAYS);
        is_plain && is_usual && stays && to.storage < from.storage
    };
    let twice = once.iter().flat_map(|first| {
        once.iter().filter(|second| follows(first, second)).map(|second| vec![*first, *second])
    });
    once.iter().map(|only| vec![*only]).chain(twice).collect()
}
