//! The interface to the access log. Operations report what clients did with objects after they have
//! succeeded, and do not wait.

use std::fmt::Debug;

use vaultaire_proto::{BucketName, ObjectKey, TimeMs};

/// Receives accesses to objects. It must return at once.
pub trait AccessLog: Send + Sync + Debug {
    fn note(&self, access: Access<'_>);

    fn note_arrival(&self, arrival: Arrival<'_>);
}

/// An object has come from another region, and is the current one. That is no access.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'arrival> {
    pub at: TimeMs,
    pub bucket: &'arrival BucketName,
    pub key: &'arrival ObjectKey,
    /// Whether it was written earlier, so that the log has no PUT of it.
    pub is_first_copy: bool,
    /// None: it lies where new objects do.
    pub tier: Option<&'arrival str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Access<'access> {
    pub at: TimeMs,
    pub bucket: &'access BucketName,
    pub key: &'access ObjectKey,
    pub kind: AccessKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessKind {
    Put {
        size_bytes: u64,
    },
    /// `sent_bytes` is the length of the part that is sent.
    Get {
        size_bytes: u64,
        sent_bytes: u64,
    },
    Delete,
}
