//! The progress bars of a simulation, which are shown one after the other.

use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::ProgressBar;
use vaultaire_learner::progress::Progress;

use crate::output::Output;

const LEARNING: &str = "learning {wide_bar} {pos}/{len} networks, {eta} left";
const SIMULATING: &str = "simulating {wide_bar} {pos}/{len} accesses, {eta} left";
const GUARDING: &str = "guarding {wide_bar} {pos}/{len} events, {eta} left";

pub struct Bars {
    learning: ProgressBar,
    simulating: ProgressBar,
    guarding: ProgressBar,
}

impl Bars {
    pub fn new(output: Output, accesses: u64) -> Self {
        Self {
            learning: output.bar(LEARNING, 0),
            simulating: output.bar(SIMULATING, accesses),
            guarding: output.bar(GUARDING, 0),
        }
    }

    pub fn show(&self, progress: &Progress) {
        let now = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let (networks, networks_of) = (now(&progress.networks), now(&progress.networks_of));
        if now(&progress.events_of) > 0 {
            self.simulating.finish_and_clear();
            self.guarding.set_length(now(&progress.events_of));
            self.guarding.set_position(now(&progress.events));
        } else if networks < networks_of {
            self.learning.set_length(networks_of);
            self.learning.set_position(networks);
        } else if now(&progress.accesses) > 0 {
            self.learning.finish_and_clear();
            self.simulating.set_position(now(&progress.accesses));
        }
    }

    pub fn clear(&self) {
        [&self.learning, &self.simulating, &self.guarding]
            .into_iter()
            .for_each(ProgressBar::finish_and_clear);
    }
}
