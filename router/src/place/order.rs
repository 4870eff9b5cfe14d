//! The order in which the backends of a tier are offered a new copy. In a tier whose disks are configured as a list of
//! paths, it follows free space, so that disks of any size fill at the same pace. In other tiers, backends take turns.

use super::Candidate;

/// A disk counts as fuller than its pool from this share of its size on.
const FULLER_BY: f64 = 0.03;

/// A fuller disk gets this share of what its free space would give it, so that the others catch up.
const FULLER_WEIGHT: f64 = 0.25;

/// Puts local backends first, which saves a transfer, unless they are fuller than their pool.
pub fn preferred(usable: impl Iterator<Item = Candidate>, seed: usize) -> Vec<Candidate> {
    let usable: Vec<Candidate> = usable.collect();
    let Some(mean) = mean_fill(&usable) else {
        let (mut ordered, others): (Vec<_>, Vec<_>) = usable.into_iter().partition(|one| one.local);
        ordered.extend(rotated(others, seed));
        return ordered;
    };

    let mut ordered = drawn(usable, mean, seed);
    ordered.sort_by_key(|one| !one.local || is_fuller(one, mean));
    ordered
}

/// The same without a preference for local backends.
pub fn shuffled(usable: Vec<Candidate>, seed: usize) -> Vec<Candidate> {
    match mean_fill(&usable) {
        Some(mean) => drawn(usable, mean, seed),
        None => rotated(usable, seed),
    }
}

fn rotated(mut all: Vec<Candidate>, seed: usize) -> Vec<Candidate> {
    let turn = seed.checked_rem(all.len()).unwrap_or(0);
    all.rotate_left(turn);
    all
}

/// The used share of all these disks together. `None`: none is listed, or one was not measured.
fn mean_fill(all: &[Candidate]) -> Option<f64> {
    if all.iter().all(|one| one.disk.directory.is_none()) {
        return None;
    }

    let mut used_bytes = 0.0;
    let mut total_bytes = 0.0;
    for one in all {
        let space = one.disk.space?;
        used_bytes += space.used_bytes() as f64;
        total_bytes += space.total_bytes as f64;
    }
    (total_bytes > 0.0).then(|| used_bytes / total_bytes)
}

fn is_fuller(one: &Candidate, mean: f64) -> bool {
    one.disk.space.is_some_and(|space| {
        space.used_bytes() as f64 > (mean + FULLER_BY) * space.total_bytes as f64
    })
}

/// A random order in which each disk comes next with a chance in proportion to its weight: each draws
/// an exponentially distributed time, with its weight as the rate.
fn drawn(all: Vec<Candidate>, mean: f64, seed: usize) -> Vec<Candidate> {
    let timed = all.into_iter().map(|one| {
        let free_bytes = one.disk.space.map_or(0, |space| space.free_bytes).max(1) as f64;
        let weight = if is_fuller(&one, mean) { free_bytes * FULLER_WEIGHT } else { free_bytes };
        (-uniform(seed, one.backend.0).ln() / weight, one)
    });

    let mut timed: Vec<(f64, Candidate)> = timed.collect();
    timed.sort_by(|one, other| one.0.total_cmp(&other.0));
    timed.into_iter().map(|(_, one)| one).collect()
}

/// A number above 0 and up to 1, mixed as by SplitMix64.
fn uniform(seed: usize, backend: u32) -> f64 {
    let mut bits = ((seed as u64) ^ (u64::from(backend) << 40)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^= bits >> 31;

    ((bits >> 11) + 1) as f64 / (1_u64 << 53) as f64
}
