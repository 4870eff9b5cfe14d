//! Measures the duration of each step of a node's start-up.

use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub step: &'static str,
    pub took: Duration,
}

#[derive(Debug)]
pub struct Stopwatch {
    last: Instant,
    timings: Vec<Timing>,
}

impl Stopwatch {
    pub fn begin() -> Self {
        Self { last: Instant::now(), timings: Vec::new() }
    }

    /// Records the time since the previous step under this name.
    pub fn lap(&mut self, step: &'static str) {
        let now = Instant::now();
        self.timings.push(Timing { step, took: now.duration_since(self.last) });
        self.last = now;
    }

    pub fn timings(self) -> Vec<Timing> {
        self.timings
    }
}
