//! Corrects timestamps from periods in which the cluster's time was behind. After a start, a clock that is far ahead
//! of the last change is not trusted until the time is confirmed. Until then, the cluster's time continues from the
//! last change.

use crate::time::TimeMs;

/// Changes with a timestamp after `since` and up to `until` were really made `behind_ms` later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeGap {
    pub since: TimeMs,
    pub until: TimeMs,
    pub behind_ms: u64,
}

/// The real time of a change that has this timestamp.
pub fn written_at(stamped: TimeMs, gaps: &[TimeGap]) -> TimeMs {
    let gap = gaps.iter().find(|gap| gap.since < stamped && stamped <= gap.until);
    gap.map_or(stamped, |gap| stamped.plus_ms(gap.behind_ms))
}
