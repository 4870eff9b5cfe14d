//! The node's clock: the wall clock, protected against jumps. Time in the replicated state never goes back, so
//! one far-future timestamp would affect all later entries, and a clock that went back would expire commands.
//!
//! This clock is therefore never before a time that a Raft group has applied. If the wall clock is, time passes
//! at half speed until the wall clock has caught up. Forward jumps are ignored. With several voters, this
//! machine's clock is used only while most of theirs agree with it, and otherwise theirs are used (`voters`).
//! A wrong clock therefore costs no leadership, and no write waits for other nodes.
//!
//! If the wall clock is far ahead of the last change at startup, either the node was off for long or the clock
//! is wrong. Trusting it could expire lifecycle rules and object locks early. So time is *held*: it continues
//! from the last change until the wall clock is confirmed (the server's `time` module).

pub mod difference;
pub mod kernel;
mod voters;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::{Clock, GroupId, NodeId, TimeMs};

use self::difference::{Difference, OFF_MAX_MS};
use self::voters::Voters;

/// How far the wall clock may get ahead of the time that passed: far more than NTP corrects at
/// once, and far less than the ten minutes for which a command is valid.
pub const JUMP_MAX_MS: u64 = 60_000;

/// How far the wall clock may be ahead of the last change when a node starts. Few clusters rest longer.
const ABSENCE_MAX_MS: u64 = 7 * 24 * 3_600_000;

/// Describes the problem, and what the operator should do.
impl fmt::Display for HeldTime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let days = self.wall.since_ms(self.since) / (24 * 3_600_000);
        write!(
            formatter,
            "this machine's clock is {days} days ahead of the last change, so the cluster \
             continues from the time of that change: correct the clock if it is wrong, or run \
             `vaultaire cluster confirm-time` with today's date if it is right"
        )
    }
}

/// The operating system's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> TimeMs {
        // A clock before 1970 is broken. Zero is before any applied time, so it has no effect.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The time since the machine started. It cannot be set, and includes the time spent asleep.
#[derive(Clone, Copy, Debug, Default)]
pub struct SteadyClock;

impl Clock for SteadyClock {
    fn now(&self) -> TimeMs {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
        let millis = u64::try_from(time.tv_nsec / 1_000_000).unwrap_or_default();
        TimeMs(seconds.saturating_mul(1000).saturating_add(millis))
    }
}

/// The clock that stamps entries, dates commands and tells workers the time.
pub struct NodeClock {
    wall: Arc<dyn Clock>,
    steady: Arc<dyn Clock>,
    state: Mutex<ClockState>,
}

/// What is wrong with the time. It is kept so that each change is logged once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClockFault {
    None,
    /// The wall clock jumped ahead of the time that passed.
    Jumped,
    /// The wall clock is behind a time that was already returned or applied.
    Behind,
    /// An applied time is ahead of what most voters' clocks say.
    Overtaken,
    /// The wall clock is too far ahead of the last change.
    Held,
}

/// The state in which time continues from the last change, because the wall clock is too far ahead of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldTime {
    pub since: TimeMs,
    /// What the wall clock says.
    pub wall: TimeMs,
}

#[derive(Debug)]
struct ClockState {
    /// The two clocks when the wall clock was last accepted.
    wall: TimeMs,
    steady: TimeMs,
    /// The latest time that a group has applied.
    applied: TimeFloor,
    /// The latest time returned or applied.
    returned: TimeFloor,
    voters: Voters,
    /// The last change that this node knew of when it began to hold the time. `None`: it follows the
    /// wall clock.
    held_since: Option<TimeMs>,
    reported: ClockFault,
}

/// The time below which the clock must not fall, and the steady clock at that moment. It advances
/// at half the pace of real time, so that slow clocks catch up while timeouts still expire.
#[derive(Clone, Copy, Debug)]
struct TimeFloor {
    time: TimeMs,
    steady: TimeMs,
}

impl TimeFloor {
    fn now(self, steady: TimeMs) -> TimeMs {
        self.time.plus_ms(steady.since_ms(self.steady) / 2)
    }

    /// Raises the floor to `time`, unless it is already higher.
    fn reach(&mut self, time: TimeMs, steady: TimeMs) {
        if time > self.now(steady) {
            *self = Self { time, steady };
        }
    }
}

impl fmt::Debug for NodeClock {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("NodeClock").field(&*self.state.lock()).finish()
    }
}

impl NodeClock {
    pub fn system() -> Arc<Self> {
        Self::new(Arc::new(SystemClock), Arc::new(SteadyClock))
    }

    /// `wall` can be set, and `steady` is monotonic. Both are assumed to be correct at this moment.
    pub fn new(wall: Arc<dyn Clock>, steady: Arc<dyn Clock>) -> Arc<Self> {
        let never = TimeFloor { time: TimeMs(0), steady: steady.now() };
        let state = ClockState {
            wall: wall.now(),
            steady: never.steady,
            applied: never,
            returned: never,
            voters: Voters::default(),
            held_since: None,
            reported: ClockFault::None,
        };
        Arc::new(Self { wall, steady, state: Mutex::new(state) })
    }

    /// Called before any group runs, with the time of the last change that this node knows of.
    pub fn starts_after(&self, last: TimeMs) {
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        let is_trusted = planted::is(PlantedFault::BootClockTrusted);
        if last > TimeMs(0) && wall.since_ms(last) > ABSENCE_MAX_MS && !is_trusted {
            state.hold(last, steady);
        }
    }

    /// Called when a group has applied this time. No earlier time is returned from now on.
    pub fn applied(&self, at: TimeMs) {
        let mut state = self.state.lock();
        let steady = self.steady.now();
        state.applied.reach(at, steady);
        state.returned.reach(at, steady);
        if state.held_since.is_some() && at > state.expected(steady) {
            (state.wall, state.steady) = (at, steady);
        }
    }

    /// Returns the details if time is held. It is not held if most voters agree with the wall clock.
    pub fn held(&self) -> Option<HeldTime> {
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        state.own(wall, steady);
        state.held_since.map(|since| HeldTime { since, wall })
    }

    /// Sets the voters of a group, which may include this node.
    pub fn set_voters(&self, group: GroupId, voters: BTreeSet<NodeId>) {
        self.state.lock().voters.elect(group, voters);
    }

    /// Records the clock of another member. Zero means that its release does not send one.
    pub fn record_clock(&self, from: NodeId, clock: TimeMs) {
        let mut state = self.state.lock();
        let steady = self.steady.now();
        state.voters.hear(from, clock, steady);
    }

    /// This machine's own clock, to send to other members. Passing on theirs could make all clocks wrong together.
    pub fn own(&self) -> TimeMs {
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        state.own(wall, steady)
    }

    /// How far this machine's clock is off, if a majority of the voters agrees without it. With
    /// only one other voter, nobody can tell which of the two is wrong.
    pub fn own_offset(&self) -> Option<Difference> {
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        let own = state.own(wall, steady);
        let agreed = state.voters.agreed(own, steady)?;
        let difference = Some(Difference::between(own, agreed)).filter(|off| off.is_large());
        difference.filter(|_| state.voters.is_majority_time(agreed, None, steady))
    }

    /// How far the clocks of the voters are from what most of them say: this node's and those heard
    /// within `within_ms`. Empty without a majority, since then any of them may be right.
    pub fn differences(&self, node: NodeId, within_ms: u64) -> BTreeMap<NodeId, Difference> {
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        let own = state.own(wall, steady);
        let voters = &state.voters;
        let agreed = voters.agreed(own, steady);
        let agreed = agreed.filter(|agreed| voters.is_majority_time(*agreed, Some(own), steady));
        let Some(agreed) = agreed else { return BTreeMap::new() };
        let since = TimeMs(steady.since_ms(TimeMs(within_ms)));
        let clocks = voters.clocks(since, steady).into_iter().chain([(node, own)]);
        clocks.map(|(node, clock)| (node, Difference::between(clock, agreed))).collect()
    }
}

impl Clock for NodeClock {
    fn now(&self) -> TimeMs {
        // Read under the lock, since readings that overtake each other would look like a jump.
        let mut state = self.state.lock();
        let (wall, steady) = (self.wall.now(), self.steady.now());
        state.read(wall, steady)
    }

    fn wall(&self) -> TimeMs {
        self.wall.now()
    }
}

impl ClockState {
    fn read(&mut self, wall: TimeMs, steady: TimeMs) -> TimeMs {
        let own = self.own(wall, steady);
        let agreed = self.voters.agreed(own, steady);
        let now = agreed.filter(|agreed| Difference::between(own, *agreed).is_large());
        let now = now.unwrap_or(own);
        if agreed.is_some_and(|agreed| self.returned.now(steady).since_ms(agreed) > OFF_MAX_MS) {
            // Drop the floor that only this node's wrong clock had raised.
            self.returned = self.applied;
        }
        let behind_ms = self.returned.now(steady).since_ms(now);
        self.returned.reach(now, steady);
        self.report(match behind_ms > OFF_MAX_MS {
            true if agreed.is_some() => (ClockFault::Overtaken, behind_ms),
            true => (ClockFault::Behind, behind_ms),
            false if self.held_since.is_some() => (ClockFault::Held, wall.since_ms(own)),
            false if own < wall => (ClockFault::Jumped, wall.since_ms(own)),
            false => (ClockFault::None, 0),
        });
        self.returned.now(steady)
    }

    /// Holds time: it continues from `last`, at the pace of the steady clock.
    fn hold(&mut self, last: TimeMs, steady: TimeMs) {
        (self.wall, self.steady, self.held_since) = (last, steady, Some(last));
    }

    /// What the wall clock would say if it had gone on as the steady clock did.
    fn expected(&self, steady: TimeMs) -> TimeMs {
        self.wall.plus_ms(steady.since_ms(self.steady))
    }

    /// The wall clock. After a jump ahead, what it would say without the jump.
    fn own(&mut self, wall: TimeMs, steady: TimeMs) -> TimeMs {
        let expected = self.expected(steady);
        // While time is held, nobody knows for how long the machine was off.
        let jump_max_ms = self.held_since.map_or(JUMP_MAX_MS, |_| ABSENCE_MAX_MS);
        if wall > expected.plus_ms(jump_max_ms) && !self.is_agreed(wall, expected, steady) {
            let applied = self.applied.now(steady);
            if applied.since_ms(expected) <= OFF_MAX_MS {
                return expected;
            }
            // The clock was behind the applied times, as on a machine without a clock battery before it
            // synchronizes.
            if wall.since_ms(applied) > ABSENCE_MAX_MS {
                self.hold(applied, steady);
                return applied;
            }
        }
        self.held_since = None;
        if wall > expected {
            // A wall clock that was set back does not change the reference: it may catch up again.
            (self.wall, self.steady) = (wall, steady);
        }
        wall
    }

    /// Whether most voters' clocks say what this one says after it jumped ahead.
    fn is_agreed(&self, wall: TimeMs, expected: TimeMs, steady: TimeMs) -> bool {
        let agreed = self.voters.agreed(expected, steady);
        agreed.is_some_and(|agreed| !Difference::between(wall, agreed).is_large())
    }

    fn report(&mut self, (now, off_ms): (ClockFault, u64)) {
        if now == self.reported {
            return;
        }
        self.reported = now;
        match now {
            ClockFault::Jumped => tracing::error!(
                ahead_ms = off_ms,
                "this machine's clock jumped ahead; entries are stamped as if it had not. If the new time is right, restart this node; if not, set the clock"
            ),
            ClockFault::Behind => tracing::error!(
                behind_ms = off_ms,
                "this machine's clock is behind earlier timestamps; until it catches up, cluster \
                 time advances at half speed. Correct the clock if it is wrong"
            ),
            ClockFault::Overtaken => tracing::error!(
                ahead_ms = off_ms,
                "log entries have timestamps ahead of most voters' clocks: either a clock was \
                 ahead and has been corrected, or these clocks are wrong and must be corrected. \
                 Until they catch up, new objects are dated ahead too, and cluster time advances \
                 at half speed"
            ),
            ClockFault::Held => tracing::error!(
                ahead_ms = off_ms,
                "this machine's clock is far ahead of the last change: it is wrong, or the \
                 cluster was off for a long time. The cluster continues from the time of that \
                 change until NTP confirms the clock. Correct it if it is wrong, or run \
                 `vaultaire cluster confirm-time` with today's date if it is right"
            ),
            ClockFault::None => tracing::info!("this node's time is correct again"),
        }
    }
}

/// A clock that tests set by hand, also back.
#[cfg(test)]
#[derive(Debug, Default)]
pub struct SettableClock(std::sync::atomic::AtomicU64);

#[cfg(test)]
impl SettableClock {
    pub fn set(&self, to: u64) {
        self.0.store(to, std::sync::atomic::Ordering::SeqCst);
    }
}

#[cfg(test)]
impl Clock for SettableClock {
    fn now(&self) -> TimeMs {
        TimeMs(self.0.load(std::sync::atomic::Ordering::SeqCst))
    }
}
