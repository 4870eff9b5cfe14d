//! The interface to the access log. Operations report what clients did with objects after they have
//! succeeded, and do not wait.

use std::fmt::Debug;

use vaultaire_proto::object::Version;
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

/// Sizes are those that tiers charge for, since the ledger prices them.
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

impl AccessKind {
    /// A read of so many of the client's bytes. Those of a compressed version count by its average.
    pub fn read_of(version: &Version, content_bytes: u64) -> Self {
        let size_bytes = version.billed_bytes();
        let share = u128::from(content_bytes) * u128::from(size_bytes);
        Self::Get {
            size_bytes,
            sent_bytes: share.div_ceil(version.size_bytes.max(1).into()) as u64,
        }
    }
}
