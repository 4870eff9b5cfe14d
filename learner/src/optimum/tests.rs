//! Compares the optimum with every possible sequence of tiers for short object versions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use vaultaire_proto::prices::calendar::Ticks;
use vaultaire_proto::prices::{AutoTiering, Book, NativeStep, Restore, books};

use super::*;
use crate::pricing::{Mover, Total, charge_moves};

/// How many midnights to combine, by the number of tiers: some thousand sequences.
const MIDNIGHTS_MAX: [u64; 7] = [0, 0, 11, 7, 5, 4, 4];

/// The number of random cases over all sets of tiers. `VAULTAIRE_OPTIMUM_CASES` overrides it.
const CASES: u64 = 10_000;

/// Every set of tiers besides the hot one.
fn tier_sets() -> Vec<Vec<usize>> {
    let others = 1..books::builtin().tiers.len();
    let sets = (1_u32..1 << others.len())
        .map(|set| others.clone().filter(|tier| set >> (tier - 1) & 1 == 1).collect());
    sets.collect()
}

/// A price book whose minimum storage duration and idle ages all end within a test.
fn small_book(stays: [u32; 4], steps: (u32, u32), rates: &[u64]) -> Book {
    let mut book = books::builtin();
    let mut rates = rates.iter().map(|rate| i128::from(*rate));
    let mut next = || rates.next().unwrap_or(1);
    for (place, tier) in book.tiers.iter_mut().enumerate() {
        tier.storage.0 = next() * 1_000_000;
        tier.retrieval.0 = next() * 10_000;
        tier.transition.0 = next() * 10;
        tier.requests.get.0 = next();
        tier.requests.put.0 = next() * 10;
        tier.min_duration_days = 0;
        if let Some(native) = &mut tier.native {
            let (first, second) = (tier.storage.0 / 2, tier.storage.0 / 5);
            let step = |idle_days, nanos| NativeStep {
                idle_days,
                storage: vaultaire_proto::money::NanoUsd(nanos),
            };
            let steps = vec![step(steps.0, first), step(steps.0 + steps.1, second)];
            *native = AutoTiering { steps, ..native.clone() };
        } else if place != book.hot {
            tier.min_duration_days = stays[place % stays.len()];
        }
        if let Some(restore) = &mut tier.restore {
            *restore = Restore { ..*restore };
            restore.retrieval.0 = next() * 10_000;
        }
    }
    book
}

fn cost_of(prices: Prices<'_>, life: &Life, itinerary: &Itinerary) -> ExactAmount {
    let mut total = Total { ticks: prices.ticks, amount: ExactAmount::ZERO };
    charge_moves(Mover::Worker, prices, life, itinerary, &mut total);
    total.amount
}

/// The renewals that can be of use: from a read in an archive to the next read or move.
fn bridges(prices: Prices<'_>, life: &Life, steps: &[TierStep]) -> Vec<Renewal> {
    let bridge = |(place, read): (usize, &Read)| {
        let (before, after) = steps.split_at(steps.partition_point(|step| step.at_s <= read.at_s));
        let tier = before.last().map(|step| step.tier).or(life.present)?;
        prices.cards[tier].restore?;
        let next = life.reads.get(place + 1).map(|next| next.at_s);
        let next_s = next.into_iter().chain(after.first().map(|step| step.at_s)).min()?;
        let renewal = Renewal { at_s: read.at_s, until_s: end_of_day(next_s) };
        (renewal.until_s > end_of_day(read.at_s)).then_some(renewal)
    };
    life.reads.iter().enumerate().filter_map(bridge).collect()
}

/// The cheapest of all sequences, with a tier for each midnight and any of its renewals.
fn brute_force(prices: Prices<'_>, allowed: &[usize], life: &Life) -> (Itinerary, ExactAmount) {
    let midnights: Vec<u64> =
        (end_of_day(life.from_s)..life.until_s).step_by(DAY_S as usize).collect();
    let mut best = (Itinerary::default(), ExactAmount::TOO_LARGE);
    let mut try_all = |steps: &[TierStep]| {
        let bridges = bridges(prices, life, steps);
        for chosen in 0..1_u32 << bridges.len() {
            let renewals = (0..bridges.len()).filter(|place| chosen >> place & 1 == 1);
            let renewals = renewals.map(|place| bridges[place]).collect();
            let itinerary = Itinerary { steps: steps.to_vec(), renewals };
            let cost = cost_of(prices, life, &itinerary);
            if cost < best.1 {
                best = (itinerary, cost);
            }
        }
    };
    let mut steps = Vec::new();
    if life.is_new {
        for tier in allowed {
            steps.push(TierStep { at_s: life.from_s, tier: *tier });
            try_sequences(&midnights, allowed, *tier, &mut steps, &mut try_all);
            steps.pop();
        }
    } else {
        let start = life.present.unwrap_or(prices.book.hot);
        try_sequences(&midnights, allowed, start, &mut steps, &mut try_all);
    }
    best
}

fn try_sequences(
    midnights: &[u64],
    allowed: &[usize],
    here: usize,
    steps: &mut Vec<TierStep>,
    try_all: &mut impl FnMut(&[TierStep]),
) {
    let Some((at_s, later)) = midnights.split_first() else {
        return try_all(steps);
    };
    for tier in allowed.iter().copied() {
        if tier == here {
            try_sequences(later, allowed, here, steps, try_all);
        } else {
            steps.push(TierStep { at_s: *at_s, tier });
            try_sequences(later, allowed, tier, steps, try_all);
            steps.pop();
        }
    }
}

/// A random object version that spans at most this many midnights.
fn life(midnights: u64) -> impl Strategy<Value = Life> {
    let reads = prop::collection::vec((0..midnights * DAY_S, 0_u64..3_000_000, 1_u32..4), 0..6);
    let size = prop_oneof![0_u64..300_000, 1_000_000_u64..3_000_000_000];
    let is = (any::<bool>(), any::<bool>());
    (size, 0..DAY_S, 1..=midnights * DAY_S, reads, is, 0..4 * DAY_S).prop_map(
        move |(size_bytes, begins, lasts, reads, (is_new, has_ended), idle)| {
            // The end of a February, where the price of a day changes.
            let from_s = 20_510 * DAY_S + begins;
            let until_s = (from_s + lasts).min((from_s / DAY_S + midnights) * DAY_S);
            let at = |after: u64| from_s + after % (until_s - from_s);
            let mut reads: Vec<Read> = reads
                .into_iter()
                .map(|(after, bytes, requests)| Read::download(at(after), bytes, requests))
                .collect();
            reads.sort_by_key(|read| read.at_s);
            let idle_since_s = if is_new { from_s } else { from_s - idle };
            let life = Life::lasting(size_bytes, (from_s, until_s), reads);
            Life { is_new, has_ended, idle_since_s, ..life }
        },
    )
}

#[test]
fn the_optimum_is_the_least_of_all_sequences() {
    let cases = std::env::var("VAULTAIRE_OPTIMUM_CASES").ok().and_then(|cases| cases.parse().ok());
    let sets = tier_sets();
    let scaled = u32::try_from(vaultaire_cases::count(CASES)).unwrap();
    let cases = cases.unwrap_or(scaled).div_ceil(u32::try_from(sets.len()).unwrap());
    for set in sets {
        in_random_worlds(&set, cases);
    }
}

/// `others` are the tiers that the object may use besides the hot one.
fn in_random_worlds(others: &[usize], cases: u32) {
    let mut runner =
        TestRunner::new(Config { cases, failure_persistence: None, ..Config::default() });
    let book = (
        prop::array::uniform4(0_u32..4),
        (1_u32..3, 1_u32..3),
        prop::collection::vec(prop_oneof![0_u64..40, 0_u64..2_000], 40),
    )
        .prop_map(|(stays, steps, rates)| small_book(stays, steps, &rates));
    let allowed: Vec<usize> =
        [books::builtin().hot].into_iter().chain(others.iter().copied()).collect();
    let life = life(MIDNIGHTS_MAX[allowed.len()]);
    let present = prop::option::of(prop::sample::select(allowed.clone()));
    let outcome = runner.run(&(book, life, present), |(book, life, present)| {
        let life = Life { present, ..life };
        let cards = book.cards(life.size_bytes);
        let ticks = Ticks::new(book.month, 20_509..20_530);
        let prices =
            Prices { book: &book, ticks: &ticks, cards: &cards, egress_byte: ExactAmount::ZERO };
        let (found, cost) = itinerary(prices, &allowed, &life);
        prop_assert_eq!(cost_of(prices, &life, &found), cost, "it costs what it says: {:?}", found);
        let (better, least) = brute_force(prices, &allowed, &life);
        prop_assert_eq!(cost, least, "{:?} and not {:?}", found, better);
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("with the tiers {others:?}: {error}"));
}
