//! The workload `forked`: worker processes that inherit their parent's generator of invocation IDs.
//!
//! Each client runs one job after another, and every job sends the same sequence of IDs. The
//! clients of a group do so concurrently, on the same keys and with the same few bodies. Every
//! request is still an operation of its own, and must be executed.

use rand::RngExt;
use rand::rngs::StdRng;

use super::payload;
use crate::operation::{Attempt, Condition, Request};

pub const KEYS: u32 = 2;

const CALLS_PER_JOB: u32 = 4;
const BODIES: u64 = 3;

/// Distinguishes these bodies from those that a client numbers itself.
const SHARED_BODY: u64 = 1 << 61;

/// How often the first attempt of a call never reaches the cluster.
const FIRST_ATTEMPT_LOST_PERCENT: u32 = 3;

pub fn request(seed: u64, rng: &mut StdRng) -> Request {
    let body = payload::plain(seed, SHARED_BODY | rng.random_range(0..BODIES));

    match rng.random_range(0..100) {
        0..30 => Request::Put { body, condition: Condition::None },
        30..40 => Request::Put { body, condition: Condition::Absent },
        40..60 => Request::Delete { etag: None },
        _ => Request::Get,
    }
}

/// The first attempt that the cluster receives of a client's call with this number.
pub fn first_attempt(call_number: u32, rng: &mut StdRng) -> Attempt {
    let first = Attempt::first(u64::from(call_number % CALLS_PER_JOB));
    let is_lost = rng.random_range(0..100) < FIRST_ATTEMPT_LOST_PERCENT;

    if is_lost { first.next() } else { first }
}
