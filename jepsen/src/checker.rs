//! The checkers of a history. They treat each key as a register, and share no code with the server.

pub mod coverage;
pub mod explain;
pub mod judge;
pub mod linearizable;
pub mod listing;
pub mod opaque_etags;
pub mod register;
pub mod registers;
pub mod retries;
#[cfg(test)]
mod sample;
pub mod spans;
pub mod uploads;
pub mod versioned;
pub mod versions;

use std::fmt;

use serde::Serialize;

/// An observation that contradicts what S3 promises.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Violation {
    pub kind: ViolationKind,
    pub key: String,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ViolationKind {
    /// An acknowledged write is gone.
    Lost,
    /// An old object came back after a newer one was acknowledged.
    Stale,
    /// Bytes that nobody sent to this key, or an entity tag that does not belong to them.
    WrongBytes,
    /// A deleted object came back after the DELETE was acknowledged.
    Resurrected,
    /// An operation took effect although it was refused.
    Phantom,
    /// A condition was not evaluated against the current object.
    Precondition,
    /// A valid request got a client error.
    Refused,
    /// A key could not be read although the server was up.
    Unreadable,
    /// The log positions of writes disagree with real time.
    Order,
    /// No order of a key's operations explains all answers.
    NotLinearizable,
    /// An upload was completed twice, or after it was aborted.
    Upload,
    /// A listing of versions misses one, shows one twice, or is out of order.
    Versions,
    /// A listing is out of order or shows a key twice.
    Listing,
    /// A locked version was deleted.
    Unlocked,
    /// A request was decided by permissions that had ended before it began.
    Access,
    /// The server's metadata disagrees with the bytes on its disks.
    Catalog,
    /// Regions differ in the end.
    Diverged,
    /// A version has a tag that it never got, or that was replaced.
    Tags,
    /// A region lacked a version that a mark said it had.
    RecoveryPoint,
    /// A version has a retention or legal hold that it never got, or that was replaced.
    Locks,
    /// A switchover succeeded although the destination differed from the source.
    Switchover,
    /// The server ended by itself, or did not come back.
    Server,
}

impl Violation {
    pub fn new(kind: ViolationKind, key: &str, detail: impl Into<String>) -> Self {
        Self { kind, key: key.to_owned(), detail: detail.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?} {:?}: {}", self.kind, self.key, self.detail)
    }
}
