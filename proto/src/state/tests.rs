//! Compares the state machine with a small model: random sequences of commands on two replicas,
//! with repeated proposals, client retries, late commands, and snapshots at any point.
//!
//! A failing run prints its seed; `VAULTAIRE_SEED=n` replays exactly that sequence, and
//! `VAULTAIRE_SEQUENCES=n` changes how many are run.
#![allow(
    clippy::unwrap_used,
    clippy::arithmetic_side_effects,
    clippy::cast_possible_truncation,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm,
    clippy::disallowed_methods,
    reason = "a test fails by panicking, and takes its seed from the environment"
)]

mod archives;
mod cases;
pub(super) mod control;
mod copies;
mod counted;
mod events;
mod expiry;
mod lists;
mod locks;
mod manifests;
mod metadata;
mod model;
mod identity;
mod inventory;
mod sites;
mod migration;
mod imported;
mod move_sources;
mod moved;
mod packs;
mod pages;
mod people;
mod regions;
mod requests;
mod retries;
mod rules;
mod script;
pub(super) mod shard;
mod tiers;

use std::sync::atomic::{AtomicU64, Ordering};

use crate::command::{InitCluster, Operation};
use crate::id::ClusterId;
use crate::state::tests::script::Script;

/// How many sequences every run checks.
const SEQUENCES: u64 = 25_000;
/// The fewest commands in a sequence.
const STEPS_MIN: u64 = 50;
const CLUSTER: ClusterId = ClusterId([1; 16]);

/// A small generator (splitmix64) whose whole state is one number: a seed replays a run exactly.
pub(super) struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5851_f42d_4c95_7f2d)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    pub fn one_in(&mut self, chances: u64) -> bool {
        self.below(chances) == 0
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        if from.is_empty() { None } else { from.get(self.below(from.len() as u64) as usize) }
    }
}

/// The first command of every group.
fn founding() -> Operation {
    founding_of(CLUSTER)
}

fn founding_of(cluster: ClusterId) -> Operation {
    Operation::InitCluster(InitCluster {
        cluster,
        generation: 1,
        shards: 1,
        region: "r".into(),
        token_key: Vec::new(),
    })
}

fn run(seed: u64) {
    let mut script = Script::new(seed);
    let steps = STEPS_MIN + script.random.below(30);
    for step in 0..steps {
        script.step(step);
    }
    script.finish();
}

#[test]
fn random_sequences_agree_with_the_model_on_two_replicas() {
    run_seeds(SEQUENCES, run);
}

/// Runs so many seeds on all cores, unless the environment asks for others.
fn run_seeds(sequences: u64, run: fn(u64)) {
    if let Ok(seed) = std::env::var("VAULTAIRE_SEED") {
        run(seed.parse().unwrap());
        return;
    }
    let sequences = vaultaire_cases::count(sequences);
    let sequences =
        std::env::var("VAULTAIRE_SEQUENCES").map_or(sequences, |count| count.parse().unwrap());
    let next = AtomicU64::new(0);
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= sequences {
                        break;
                    }
                    if let Err(panic) = std::panic::catch_unwind(|| run(seed)) {
                        eprintln!("sequence failed: replay it with VAULTAIRE_SEED={seed}");
                        std::panic::resume_unwind(panic);
                    }
                }
            });
        }
    });
}

#[test]
fn the_model_notices_a_state_machine_that_forgets() {
    // The second replica loses a row, so the comparison must fail.
    let lost = std::panic::catch_unwind(|| {
        let mut script = Script::new(3);
        for step in 0..STEPS_MIN {
            script.step(step);
        }
        script.lose_a_row();
        script.finish();
    });
    assert!(lost.is_err(), "a lost row went unnoticed");
}
