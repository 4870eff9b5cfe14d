//! Crash points: the steps between which a crash must lose nothing. The code reports each one with `reach`, and
//! simulations crash there. Only test builds, with the feature `planted`, contain this.

/// The last thing that was done before a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CrashPoint {
    /// A shard has opened a write epoch, and nothing was written in it.
    EpochOpened,
    /// A copy of a new object is on its backend. Others may be missing.
    CopyWritten,
    /// All copies of a new object are on their backends, and no row refers to them.
    CopiesWritten,
    /// Commands were given to the leader, here or on another node, and no answer has come.
    Proposed,
    /// A batch is written to the journal, and not synced.
    BatchWritten,
    /// A batch is synced, and not acknowledged.
    BatchSynced,
    /// A batch with votes is synced, and not acknowledged.
    VoteSynced,
    /// Entries were applied to the rows, and the proposers were not answered.
    RowsWritten,
    /// The proposers were answered.
    Answered,
    /// A shard has closed a write epoch.
    EpochClosed,
    /// Garbage was found that may be deleted now.
    GarbageFound,
    /// The bytes of garbage are deleted, and its rows do not say so.
    GarbageDeleted,
    /// The rows of deleted garbage say so.
    GarbageCollected,
    /// A sweep has found bytes that have no row.
    OrphansFound,
    /// A sweep has deleted the bytes that have no row.
    OrphansDeleted,
    /// A finished sweep was counted in the epoch's row.
    SweepCounted,
    /// A page of a swept epoch's blob rows was pruned.
    EpochPruned,
    /// A new copy of an existing object is on its backend, and no row refers to it.
    CopyMade,
    /// The object's row refers to the new copy.
    CopyAdded,
    /// A surplus copy was dropped.
    CopyDropped,
    /// A pack is on its backends, and no row refers to it.
    PackWritten,
    /// The rows of its members refer to it.
    PackFilled,
    /// The live members of some packs were copied into a new pack.
    PackCompacted,
    /// Tables were synced, so that the log can be purged.
    TablesPersisted,
    LogPurged,
    /// A snapshot was received completely.
    SnapshotReceived,
    /// The rows of a snapshot have replaced the former ones, and the log still ends before them.
    RowsInstalled,
    /// A new journal segment has begun, and the one before it is not sealed.
    SegmentBegun,
    /// The segment before the new one is sealed.
    SegmentSealed,
    /// A journal segment that nothing needs was deleted.
    SegmentRemoved,
}

pub const ALL: [CrashPoint; 30] = [
    CrashPoint::EpochOpened,
    CrashPoint::CopyWritten,
    CrashPoint::CopiesWritten,
    CrashPoint::Proposed,
    CrashPoint::BatchWritten,
    CrashPoint::BatchSynced,
    CrashPoint::VoteSynced,
    CrashPoint::RowsWritten,
    CrashPoint::Answered,
    CrashPoint::EpochClosed,
    CrashPoint::GarbageFound,
    CrashPoint::GarbageDeleted,
    CrashPoint::GarbageCollected,
    CrashPoint::OrphansFound,
    CrashPoint::OrphansDeleted,
    CrashPoint::SweepCounted,
    CrashPoint::EpochPruned,
    CrashPoint::CopyMade,
    CrashPoint::CopyAdded,
    CrashPoint::CopyDropped,
    CrashPoint::PackWritten,
    CrashPoint::PackFilled,
    CrashPoint::PackCompacted,
    CrashPoint::TablesPersisted,
    CrashPoint::LogPurged,
    CrashPoint::SnapshotReceived,
    CrashPoint::RowsInstalled,
    CrashPoint::SegmentBegun,
    CrashPoint::SegmentSealed,
    CrashPoint::SegmentRemoved,
];

/// Called at each step that its thread reaches.
#[cfg(feature = "planted")]
pub type Listener = Box<dyn Fn(CrashPoint)>;

#[cfg(feature = "planted")]
thread_local! {
    static LISTENER: std::cell::RefCell<Option<Listener>> = const { std::cell::RefCell::new(None) };
}

/// Sets or removes the listener of this thread.
#[cfg(feature = "planted")]
pub fn listen(listener: Option<Listener>) {
    LISTENER.replace(listener);
}

/// Reports a finished step to the listener.
#[cfg(feature = "planted")]
pub fn reach(step: CrashPoint) {
    LISTENER.with_borrow(|listener| {
        if let Some(listener) = listener {
            listener(step);
        }
    });
}

/// Does nothing in this build.
#[cfg(not(feature = "planted"))]
#[inline(always)]
pub const fn reach(_: CrashPoint) {}
