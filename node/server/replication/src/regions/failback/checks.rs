//! Detects gaps in the load balancer's health checks. While a load balancer cannot reach a node, it sends clients to
//! another region, and the gap may be the node's only sign of that.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// A pause is a gap if it is this many times longer than usual, within the two bounds.
const GAP_FACTOR: u32 = 3;
const GAP_MIN: Duration = Duration::from_secs(3);
const GAP_MAX: Duration = Duration::from_secs(90);
const INTERVALS_KEPT: usize = 16;

#[derive(Debug, Default)]
pub struct Checks {
    last: Option<Instant>,
    intervals: VecDeque<Duration>,
}

impl Checks {
    /// Records a check, and returns whether it ends a gap. The first check always does.
    pub fn record(&mut self, now: Instant) -> bool {
        let is_gap = !self.are_arriving(now);
        if let Some(last) = self.last.replace(now) {
            self.intervals.truncate(INTERVALS_KEPT - 1);
            self.intervals.push_front(now - last);
        }
        is_gap
    }

    pub fn are_arriving(&self, now: Instant) -> bool {
        self.last.is_some_and(|last| now - last <= self.gap())
    }

    /// The shortest pause that counts as a gap. The longest recent interval may have been an outage, so the second
    /// longest counts as usual.
    fn gap(&self) -> Duration {
        let mut intervals = Vec::from(self.intervals.clone());
        intervals.sort();
        let usual = intervals.into_iter().nth_back(1).unwrap_or_default();
        (usual * GAP_FACTOR).clamp(GAP_MIN, GAP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Those of the seconds at which a check ends a gap.
    fn gaps(seconds: &[u64]) -> Vec<u64> {
        let start = Instant::now();
        let mut checks = Checks::default();
        let ends_gap = |second: &u64| checks.record(start + Duration::from_secs(*second));
        seconds.iter().copied().filter(ends_gap).collect()
    }

    #[test]
    fn one_outage_does_not_hide_the_next() {
        assert_eq!(gaps(&[0, 1, 2, 3, 60, 61, 70, 71]), [0, 60, 70]);
    }

    #[test]
    fn the_interval_of_a_slow_load_balancer_is_learned() {
        assert_eq!(gaps(&[0, 10, 20, 30, 40, 60, 70, 120]), [0, 10, 20, 120]);
    }
}
