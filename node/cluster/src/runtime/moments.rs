//! Aligns the timers of periodic work to shared ticks, called moments. An idle node then wakes up once for all
//! of its workers, instead of once for each.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

use crate::runtime::random;

/// The time between two moments. A second has a whole number of them.
const MOMENT: Duration = Duration::from_millis(250);

/// How long it is from a time to the next moment.
///
/// Moments are counted from the start of the process, which differs between runs, so simulations do not
/// align timers.
fn from(at: Instant) -> Duration {
    static STARTED: OnceLock<Instant> = OnceLock::new();
    if random::is_seeded() {
        return Duration::ZERO;
    }
    let passed = at.saturating_duration_since(*STARTED.get_or_init(Instant::now));
    let moment = MOMENT.subsec_nanos();
    let since_last = passed.subsec_nanos() % moment;
    Duration::from_nanos(u64::from((moment - since_last) % moment))
}

/// Sleeps for about `length`, until a moment. Brief work that begins at a moment and then pauses for a second
/// therefore runs exactly once a second.
pub async fn pause(length: Duration) {
    let due = Instant::now() + length.saturating_sub(MOMENT / 2);
    tokio::time::sleep_until(due + from(due)).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_of_any_length_end_at_common_moments() {
        let started = Instant::now();
        let lengths = [130, 500, 620, 999].map(Duration::from_millis);
        let ends = lengths.map(|length| async move {
            pause(length).await;
            Instant::now()
        });
        let ends = futures::future::join_all(ends).await;
        for (end, length) in ends.iter().zip(lengths) {
            let off = (*end - started).abs_diff(length);
            assert!(off <= MOMENT / 2 + Duration::from_millis(1), "{length:?}: {off:?} off");
            let apart = end.saturating_duration_since(ends[0]);
            assert_eq!(apart.as_millis() % MOMENT.as_millis(), 0, "{length:?}: {apart:?}");
        }
    }
}
