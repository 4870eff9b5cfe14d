//! Stores the time of a Raft group, which comes from its log entries and never decreases.

use crate::state::{key, rows};
use crate::tables::{Reader, Tables};
use crate::time::TimeMs;

/// Moves the group's clock forward to `stamped_at`, never backward, and returns the time.
pub fn advance(tables: &mut dyn Tables, stamped_at: TimeMs) -> TimeMs {
    let (last, expired_until) = get(tables);
    let now = last.max(stamped_at);
    if now > last {
        put(tables, now, expired_until);
    }
    now
}

/// The group's time, and the expiry time up to which remembered answers were deleted.
pub fn get(reader: &(impl Reader + ?Sized)) -> (TimeMs, TimeMs) {
    let row_key = key::clock();
    let Some(value) = reader.get(&row_key) else {
        return (TimeMs(0), TimeMs(0));
    };
    let time = |bytes: &[u8]| bytes.try_into().ok().map(|time| TimeMs(u64::from_be_bytes(time)));
    let times = value.split_at_checked(8).and_then(|(now, until)| Some((time(now)?, time(until)?)));
    times.unwrap_or_else(|| rows::damaged(&row_key, "it has not 16 bytes"))
}

/// Two times, big-endian.
pub(crate) fn put(tables: &mut dyn Tables, now: TimeMs, expired_until: TimeMs) {
    tables.put(key::clock(), [now, expired_until].map(|time| time.0.to_be_bytes()).concat());
}
