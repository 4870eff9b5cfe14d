//! The interface to the access log, from which tiering decisions and savings are computed. Operations report
//! each successful read, write or deletion of an object, and do not wait for it to be stored.

use std::fmt::Debug;

use vaultaire_proto::object::Version;
use vaultaire_proto::{BucketName, ObjectKey, TimeMs};

/// Receives accesses to objects. It must return at once.
pub trait AccessLog: Send + Sync + Debug {
    fn note(&self, access: Access<'_>);

    fn note_arrival(&self, arrival: Arrival<'_>);
}

/// A replica from another region has become the current version of its key. This does not count as an access.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'arrival> {
    pub at: TimeMs,
    pub bucket: &'arrival BucketName,
    pub key: &'arrival ObjectKey,
    /// Whether the object was written earlier, so that the access log has no PUT of it.
    pub is_first_copy: bool,
    /// None: the object is in the tier of new objects.
    pub tier: Option<&'arrival str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Access<'access> {
    pub at: TimeMs,
    pub bucket: &'access BucketName,
    pub key: &'access ObjectKey,
    pub kind: AccessKind,
}

/// Sizes are the billed ones, since the savings ledger computes costs from them.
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
    /// A read of `content_bytes` of the object's content. For a compressed version, they are scaled by its ratio.
    pub fn read_of(version: &Version, content_bytes: u64) -> Self {
        let size_bytes = version.billed_bytes();
        let share = u128::from(content_bytes) * u128::from(size_bytes);
        Self::Get {
            size_bytes,
            sent_bytes: share.div_ceil(version.size_bytes.max(1).into()) as u64,
        }
    }
}
