//! Converts the accesses of an object key into *lives*. A life is one version, from its PUT to the DELETE or PUT that
//! ends it, with its reads. A *window* is the period that is billed.

use std::ops::Range;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};

use crate::error::Error;
use crate::logs::Log;
use crate::logs::access::{Access, LoggedOperation};
use crate::logs::unlogged::UnloggedObject;

/// The longest time that is simulated.
pub const DAYS_MAX: u64 = 36_525;

/// The time that is priced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Moves and charges begin here.
    pub from_s: u64,
    /// The midnight after the last access, or the present one if the log goes on.
    pub until_s: u64,
}

impl Window {
    /// The window of a log, from its beginning or from a time within it.
    pub fn of(log: &Log, charge_from_s: Option<u64>) -> Result<Self, Error> {
        let from_s = charge_from_s.unwrap_or(log.first_s);
        if !(log.first_s..=log.last_s).contains(&from_s) {
            return Err(Error::ChargeFrom { at: from_s, first: log.first_s, last: log.last_s });
        }
        Self { from_s, until_s: log.last_s.next_multiple_of(DAY_S) }.checked()
    }

    /// The window of a log that goes on. It ends at the midnight `now_s`, however long ago the last
    /// access was. Nothing is known of the time before the log.
    pub fn until_now(
        (first_s, last_s): (u64, u64),
        from_s: u64,
        now_s: u64,
    ) -> Result<Self, Error> {
        let from_s = from_s.max(first_s);
        if !now_s.is_multiple_of(DAY_S) || last_s >= now_s || from_s > now_s {
            return Err(Error::Now { now: now_s, last: last_s, from: from_s });
        }
        Self { from_s, until_s: now_s }.checked()
    }

    fn checked(self) -> Result<Self, Error> {
        match self.days() {
            days if days > DAYS_MAX => Err(Error::TooLong { days, max: DAYS_MAX }),
            _ => Ok(self),
        }
    }

    pub fn days(self) -> u64 {
        (self.until_s / DAY_S - self.from_s / DAY_S).max(1)
    }

    /// Its days, counted from 1970.
    pub fn day_numbers(self) -> Range<u64> {
        let first = self.from_s / DAY_S;
        first..first + self.days()
    }
}

/// The ticks of the window and of the minimum storage duration that go on after it.
pub fn ticks(book: &Book, window: Window) -> Ticks {
    let stays = book.tiers.iter().map(|tier| u64::from(tier.min_duration_days));
    let after = stays.max().unwrap_or(0) + 3;
    Ticks::new(book.month, window.from_s / DAY_S..window.until_s / DAY_S + after)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    pub at_s: u64,
    /// Sent by all of its requests.
    pub bytes: u64,
    /// The number of requests that are charged: one, or one for each part.
    pub requests: u32,
    /// It is the source of a copy or a query at the provider, which pays for retrieval but not for egress.
    pub is_server_side: bool,
    /// The log shows that its client is inside the provider's network.
    pub is_inside: bool,
}

impl Read {
    pub fn download(at_s: u64, bytes: u64, requests: u32) -> Self {
        Self { at_s, bytes, requests, is_server_side: false, is_inside: false }
    }

    /// The bytes that reach the client.
    pub fn downloaded_bytes(self) -> u64 {
        if self.is_server_side { 0 } else { self.bytes }
    }
}

/// One version of an object: its whole life, or the part within a window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Life {
    pub object: u32,
    pub size_bytes: u64,
    /// When it was PUT, or when the log or window began if it existed before.
    pub from_s: u64,
    /// When it was PUT, as far as is known. Lifecycle rules count from then on.
    pub created_s: u64,
    /// When the log first shows it. It may have existed before.
    pub seen_s: u64,
    /// Before this time it was only in another region: it has cost nothing, and nobody could read it.
    pub arrived_s: u64,
    pub is_new: bool,
    /// The tier that it is actually in, regardless of simulated policies. An object from before the window starts
    /// there. None: the hot tier, or unknown.
    pub present: Option<usize>,
    /// The last read or write before the first of `reads`.
    pub idle_since_s: u64,
    /// When it ended, or the window did.
    pub until_s: u64,
    /// It was deleted or replaced at `until_s`. Otherwise it still exists, as far as is known.
    pub has_ended: bool,
    /// In time order.
    pub reads: Vec<Read>,
}

impl Life {
    /// A new object from one time until its deletion.
    pub fn lasting(size_bytes: u64, (from_s, until_s): (u64, u64), reads: Vec<Read>) -> Self {
        let (object, is_new, idle_since_s) = (0, true, from_s);
        Self {
            object,
            size_bytes,
            from_s,
            created_s: from_s,
            seen_s: from_s,
            arrived_s: 0,
            is_new,
            present: None,
            idle_since_s,
            until_s,
            has_ended: true,
            reads,
        }
    }

    /// The version with a known end.
    #[must_use]
    pub fn ending(self, at_s: u64) -> Self {
        Self { until_s: at_s, has_ended: true, ..self }
    }

    /// The part of a window in which it can have cost something.
    pub fn charged(&self, window: Window) -> Window {
        Window { from_s: window.from_s.max(self.arrived_s), ..window }
    }

    /// Marks the version as replicated from another region at `at_s`. It keeps its age. The arrival is dated one second
    /// earlier, so that its step into a tier is charged.
    fn arrive(&mut self, at_s: u64) {
        let known_s = self.reads.first().map_or(self.until_s, |read| read.at_s);
        let arrived_s = at_s.min(known_s).saturating_sub(1);
        if arrived_s > self.from_s {
            (self.arrived_s, self.is_new) = (arrived_s, false);
            self.seen_s = self.seen_s.max(arrived_s);
        }
    }

    /// The part within a window. None: the version had ended before.
    pub fn within(&self, window: Window) -> Option<Self> {
        let window = self.charged(window);
        if self.until_s < window.from_s {
            return None;
        }
        let is_new = self.is_new && self.from_s >= window.from_s;
        let before = self.reads.partition_point(|read| read.at_s < window.from_s);
        let reads = self.reads[before..].to_vec();
        // A version that ended in the second in which charging begins was never charged.
        if !is_new && self.until_s == window.from_s && reads.is_empty() {
            return None;
        }
        let last_before = before.checked_sub(1).map(|last| self.reads[last].at_s);
        Some(Self {
            from_s: self.from_s.max(window.from_s),
            is_new,
            idle_since_s: last_before.unwrap_or(self.idle_since_s),
            reads,
            ..*self
        })
    }
}

/// All versions of one object in the log, in order. One that has not ended lasts until `until_s`.
pub fn lives(log: &Log, until_s: u64, accesses: &[Access]) -> Result<Vec<Life>, Error> {
    let arrived_s = accesses.first().and_then(|first| log.arrivals.get(&first.object)).copied();
    lives_within((log.first_s, until_s), accesses, arrived_s).map_err(|access| Error::NoSize {
        bucket: log.names.bucket(access.object).to_owned(),
        key: log.names.key(access.object).to_owned(),
        place: log.place(access.line),
        operation: access.operation.name(),
    })
}

/// The same for a log that begins at `first_s`. `arrived_s` is when the first copy came from another region.
/// The error is an access that begins a version and has no size.
pub fn lives_within(
    (first_s, until_s): (u64, u64),
    accesses: &[Access],
    arrived_s: Option<u64>,
) -> Result<Vec<Life>, Access> {
    // A version whose PUT is not in the log existed when the log began. After a DELETE without a new
    // PUT, it exists from this access on.
    let unseen = |access: &Access| {
        let is_first = accesses.first() == Some(access);
        existing(access, (if is_first { first_s } else { access.at_s() }, until_s))
    };
    let mut lives = Vec::new();
    let mut open: Option<Life> = None;
    for access in accesses {
        let at_s = access.at_s();
        match access.operation {
            LoggedOperation::Put | LoggedOperation::Listed => {
                lives.extend(open.take().map(|life| life.ending(at_s)));
                open = Some(Life {
                    // An object that is listed at the beginning of the log existed before it.
                    is_new: access.operation == LoggedOperation::Put || at_s > first_s,
                    seen_s: at_s.max(first_s),
                    ..existing(access, (at_s, until_s))?
                });
            }
            LoggedOperation::Get => {
                let life = match &mut open {
                    Some(life) => life,
                    None => open.insert(unseen(access)?),
                };
                let bytes = access.sent_bytes().unwrap_or(life.size_bytes);
                life.reads.push(Read {
                    is_server_side: access.is_server_side(),
                    is_inside: access.is_inside(),
                    ..Read::download(at_s, bytes, access.requests())
                });
            }
            LoggedOperation::Delete => {
                let life = match open.take() {
                    Some(life) => life,
                    None if accesses.first() == Some(access) && access.size_bytes().is_some() => {
                        unseen(access)?
                    }
                    // S3 accepts a DELETE of an object that is gone. An object of unknown size from
                    // before the log cannot be priced.
                    None => continue,
                };
                lives.push(life.ending(at_s));
            }
        }
    }
    lives.extend(open);
    let unwritten = accesses.first().filter(|first| first.operation != LoggedOperation::Put);
    if let Some(at_s) = unwritten.and(arrived_s)
        && let Some(first) = lives.first_mut()
    {
        first.arrive(at_s);
    }
    Ok(lives)
}

/// The only version of an object that nothing but an inventory names. It has no number.
pub fn unlogged_life(log: &Log, until_s: u64, object: &UnloggedObject) -> Life {
    let written_s = object.written_s.unwrap_or(log.first_s);
    Life {
        object: u32::MAX,
        seen_s: written_s.max(log.first_s),
        is_new: written_s > log.first_s,
        has_ended: false,
        ..Life::lasting(object.size_bytes, (written_s, until_s), Vec::new())
    }
}

/// A version that has existed since `from_s`.
fn existing(access: &Access, (from_s, until_s): (u64, u64)) -> Result<Life, Access> {
    let size_bytes = access.size_bytes().ok_or(*access)?;
    Ok(Life {
        object: access.object,
        size_bytes,
        from_s,
        created_s: from_s,
        seen_s: access.at_s(),
        arrived_s: 0,
        is_new: false,
        present: None,
        idle_since_s: from_s,
        until_s,
        has_ended: false,
        reads: Vec::new(),
    })
}

/// The object is in `tier` from `at_s` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierStep {
    pub at_s: u64,
    pub tier: usize,
}
