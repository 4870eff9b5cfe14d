//! The bugs that the store of the model can have.

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Bug {
    /// A read returns the object before the last write.
    StaleRead,
    /// A write is acknowledged but has no effect.
    LostWrite,
    /// An acknowledged write takes effect again later, like a command without deduplication.
    DoubleApply,
    /// A write gets the response to an earlier one with the same invocation ID, and is not executed.
    ReplayedResponse,
    /// A deleted object is read again.
    ResurrectedDelete,
    /// A create checks whether the key exists, and writes it later.
    NonAtomicCreate,
    /// If-Match is ignored.
    IgnoredMatch,
    /// A listing misses a key.
    TornList,
    /// The bytes of a completed upload differ from its parts.
    TornUpload,
    /// A listing of versions misses one.
    LostVersion,
    /// Log positions disagree with the order of writes.
    SwappedPositions,
}
