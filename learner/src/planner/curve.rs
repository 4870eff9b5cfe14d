//! Converts a read forecast into a survival curve for the planner: the probabilities, in 1/2^20, that an object still
//! exists unread when each span (interval of days ahead) begins, and that it is read or deleted within the span.

use crate::objects::hazards::{BOUNDS_DAYS, Hazards, SPANS};

/// The chance of a certain event.
pub const ONE: i64 = 1 << 20;

/// What happens to an object, span by span.
#[derive(Clone, Copy, Debug)]
pub struct Curve {
    /// The chance that nothing has happened when each span begins, and after the last one.
    pub waits: [i64; SPANS + 1],
    pub reads: [i64; SPANS],
    pub ends: [i64; SPANS],
}

impl Curve {
    pub fn new(read: &Hazards, end: &Hazards) -> Self {
        let mut curve = Self { waits: [ONE; SPANS + 1], reads: [0; SPANS], ends: [0; SPANS] };
        for span in 0..SPANS {
            let waits = curve.waits[span];
            curve.reads[span] = part(waits, read.0[span]);
            curve.ends[span] = part(waits - curve.reads[span], end.0[span]);
            curve.waits[span + 1] = waits - curve.reads[span] - curve.ends[span];
        }
        curve
    }
}

/// A share of a chance.
fn part(whole: i64, share: u16) -> i64 {
    // 65,535 means certain, so it must give the whole.
    let share = i64::from(share) + i64::from(share >> 15);
    (whole * share) >> 16
}

/// An amount that is paid with this chance.
pub fn expected(chance: i64, amount: i64) -> i64 {
    (chance * amount) >> 20
}

/// Where a span begins and the one before it ends, in half days.
pub fn bound(span: usize) -> i64 {
    2 * i64::from(BOUNDS_DAYS[span])
}

/// The middle of a span, in half days. Events are priced as if they happened there.
pub fn middle(span: usize) -> i64 {
    i64::midpoint(bound(span), bound(span + 1))
}
