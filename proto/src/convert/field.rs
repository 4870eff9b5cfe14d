//! Converts single values: numbers, names, digests, plain enums. Names and ranges are checked when
//! they are read, so that bytes from a disk or a peer cannot make an invalid value.

#[cfg(test)]
use proptest::{
    collection::vec,
    option,
    prelude::{BoxedStrategy, Strategy, any},
    sample::select,
};

use super::shape::{ConversionError, Field, Wire};
use crate::command::migration::PermitMode;
use crate::command::replication::LinkChange;
use crate::id::{
    BackendId, BlobKey, BucketId, ClusterId, EpochId, GroupId, LinkId, NodeId, RequestId, UploadId,
    UserId, VersionId,
};
use crate::name::{BucketName, ObjectKey};
use crate::object::archived::RestoreSpeed;
use crate::object::guards::{Permission, RetentionMode};
use crate::object::replication_status::ReplicationStatus;
use crate::object::{ChecksumAlgorithm, ChecksumScope};
use crate::rejection::Rejection;
use crate::row::function::FunctionInput;
use crate::row::lifecycle::LifecycleState;
use crate::row::link::Lane;
use crate::row::rules::ObjectOwnership;
use crate::row::share::ShareStanding;
use crate::row::source_bucket::AdoptionMode;
use crate::row::stored_operation::{StoredOperationKind, StoredOperationPhase};
use crate::row::switchover::SwitchoverPhase;
use crate::row::tombstone::{Removal, Revival};
use crate::row::{
    BackendState, BucketPhase, FailureDomain, NodePhase, NodeRole, Settings, Versioning,
};
use crate::site::membership::JoinPhase;
use crate::site::subject::SubjectKind;
use crate::time::TimeMs;
use crate::wire::v1 as wire;

/// Types that the generated code has as well, with their values for tests.
macro_rules! same {
    ($($kind:ty: $values:expr),* $(,)?) => { $(
        impl Field for $kind {
            type Wire = $kind;

            fn to_field(&self) -> $kind {
                self.clone()
            }

            fn from_field(field: $kind, _name: &'static str) -> Result<Self, ConversionError> {
                Ok(field)
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                $values.boxed()
            }
        }
    )* };
}

same!(
    bool: any::<bool>(),
    u32: any::<u32>(),
    u64: any::<u64>(),
    String: any::<String>(),
    Vec<u8>: vec(any::<u8>(), 0..40),
    Vec<String>: vec(any::<String>(), 0..5),
    Vec<u32>: vec(any::<u32>(), 0..5),
    Vec<u64>: vec(any::<u64>(), 0..5),
);

/// Optional values that have no message of their own.
macro_rules! optional {
    ($($kind:ty),* $(,)?) => { $(
        impl Field for Option<$kind> {
            type Wire = Option<<$kind as Field>::Wire>;

            fn to_field(&self) -> Self::Wire {
                self.as_ref().map(Field::to_field)
            }

            fn from_field(field: Self::Wire, name: &'static str) -> Result<Self, ConversionError> {
                field.map(|field| Field::from_field(field, name)).transpose()
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                option::of(<$kind>::values()).boxed()
            }
        }
    )* };
}

optional!(
    bool,
    u32,
    u64,
    String,
    Vec<u8>,
    BucketId,
    NodeId,
    ObjectOwnership,
    TimeMs,
    UserId,
    BucketName
);
optional!(AdoptionMode, BackendId, Removal, [u8; 16]);

/// Newtypes over another field.
macro_rules! newtype {
    ($($kind:ident: $inner:ty),* $(,)?) => { $(
        impl Field for $kind {
            type Wire = <$inner as Field>::Wire;

            fn to_field(&self) -> Self::Wire {
                self.0.to_field()
            }

            fn from_field(field: Self::Wire, name: &'static str) -> Result<Self, ConversionError> {
                <$inner>::from_field(field, name).map(Self)
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                <$inner>::values().prop_map(Self).boxed()
            }
        }
    )* };
}

newtype!(
    BackendId: u32,
    BucketId: u64,
    EpochId: u64,
    LinkId: u64,
    NodeId: u64,
    TimeMs: u64,
    UserId: u64,
    GroupId: u16,
    ClusterId: [u8; 16],
    RequestId: [u8; 16],
);

impl Field for Vec<ObjectKey> {
    type Wire = Vec<String>;

    fn to_field(&self) -> Vec<String> {
        self.iter().map(Field::to_field).collect()
    }

    fn from_field(field: Vec<String>, name: &'static str) -> Result<Self, ConversionError> {
        field.into_iter().map(|key| ObjectKey::from_field(key, name)).collect()
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        vec(<ObjectKey as Field>::values(), 0..5).boxed()
    }
}

impl Field for Vec<UserId> {
    type Wire = Vec<u64>;

    fn to_field(&self) -> Vec<u64> {
        self.iter().map(|user| user.0).collect()
    }

    fn from_field(field: Vec<u64>, _name: &'static str) -> Result<Self, ConversionError> {
        Ok(field.into_iter().map(UserId).collect())
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        vec(<UserId as Field>::values(), 0..5).boxed()
    }
}

/// A limit, which has 64 bits on every machine.
impl Field for usize {
    type Wire = u64;

    fn to_field(&self) -> u64 {
        u64::try_from(*self).unwrap_or(u64::MAX)
    }

    fn from_field(field: u64, name: &'static str) -> Result<Self, ConversionError> {
        Self::try_from(field)
            .map_err(|_| ConversionError(format!("`{name}` is {field}, too large")))
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        any::<Self>().boxed()
    }
}

/// Protobuf has no 16-bit numbers.
impl Field for u16 {
    type Wire = u32;

    fn to_field(&self) -> u32 {
        u32::from(*self)
    }

    fn from_field(field: u32, name: &'static str) -> Result<Self, ConversionError> {
        Self::try_from(field)
            .map_err(|_| ConversionError(format!("`{name}` is {field}, above 65,535")))
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        any::<Self>().boxed()
    }
}

/// Digests, keys and random bytes, which have a fixed length.
macro_rules! fixed_bytes {
    ($($length:literal),*) => { $(
        impl Field for [u8; $length] {
            type Wire = Vec<u8>;

            fn to_field(&self) -> Vec<u8> {
                self.to_vec()
            }

            fn from_field(field: Vec<u8>, name: &'static str) -> Result<Self, ConversionError> {
                Self::try_from(field.as_slice()).map_err(|_| {
                    let (found, length) = (field.len(), $length);
                    ConversionError(format!("`{name}` has {found} bytes instead of {length}"))
                })
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                any::<Self>().boxed()
            }
        }
    )* };
}

fixed_bytes!(16, 32);

/// Names, parsed by the rules for stored ones. The pattern describes valid names for tests.
macro_rules! name {
    ($($kind:ident: $parse:ident, $pattern:literal;)*) => { $(
        impl Field for $kind {
            type Wire = String;

            fn to_field(&self) -> String {
                self.as_str().to_owned()
            }

            fn from_field(field: String, _name: &'static str) -> Result<Self, ConversionError> {
                Ok(Self::$parse(&field)?)
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                let names = $pattern.prop_map(|text| Self::$parse(&text));
                names.prop_map(|name| name.expect("the pattern is of valid names")).boxed()
            }
        }
    )* };
}

name! {
    BucketName: parse_stored, "[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]";
    ObjectKey: parse, "(?s).{1,40}";
}

/// Enums without data, with the same variant names on both sides. In those marked `or Unspecified`,
/// a field that was never written is refused; in the others it means the first variant.
macro_rules! plain_enum {
    ($($kind:ident { $($variant:ident),* $(,)? } $(or $unset:ident)?;)*) => { $(
        impl Field for $kind {
            type Wire = i32;

            fn to_field(&self) -> i32 {
                match self {
                    $(Self::$variant => i32::from(wire::$kind::$variant),)*
                }
            }

            fn from_field(field: i32, name: &'static str) -> Result<Self, ConversionError> {
                match wire::$kind::try_from(field) {
                    $(Ok(wire::$kind::$variant) => Ok(Self::$variant),)*
                    $(Ok(wire::$kind::$unset) |)? Err(_) => {
                        Err(ConversionError(format!("`{name}` has the unknown value {field}")))
                    }
                }
            }

            #[cfg(test)]
            fn values() -> BoxedStrategy<Self> {
                select(vec![$(Self::$variant),*]).boxed()
            }
        }
    )* };
}

plain_enum! {
    ChecksumAlgorithm { Crc32, Crc32c, Crc64Nvme, Sha1, Sha256, Sha512, Md5, Xxhash64, Xxhash3, Xxhash128 } or Unspecified;
    ChecksumScope { FullObject, Composite } or Unspecified;
    Versioning { Off, Enabled, Suspended } or Unspecified;
    BucketPhase { Open, Deleting, Deleted } or Unspecified;
    BackendState { Active, Draining, Removed, Lost } or Unspecified;
    FailureDomain { Node, Zone, Region };
    PermitMode { Shared, Exclusive };
    Permission { Read, Write, ReadAcl, WriteAcl, FullControl } or Unspecified;
    RetentionMode { Governance, Compliance } or Unspecified;
    ObjectOwnership { BucketOwnerEnforced, BucketOwnerPreferred, ObjectWriter, Deleted }
        or Unspecified;
    AdoptionMode { ReadOnly, Shared, Indexing, Owned, Returning, Closing, Clearing, Finishing, Finished }
        or Unspecified;
    LifecycleState { Absent, Unchecked, Held, Active };
    RestoreSpeed { Bulk, Standard, Expedited } or Unspecified;
    SubjectKind { Member, Group, User, Key, Role, Bucket, BlockedAccount } or Unspecified;
    JoinPhase { Receiving, Publishing, Joined } or Unspecified;
    StoredOperationKind { Verification, Evacuation } or Unspecified;
    StoredOperationPhase { Running, Completed, Failed, Cancelled } or Unspecified;
    SwitchoverPhase { CatchingUp, Confirming, Succeeded, Failed, Cancelled } or Unspecified;
    NodeRole { Voter, Learner, Gateway };
    NodePhase { Member, Joining, Changing, Leaving, Removed };
    ReplicationStatus { Unasked, Completed, Pending, Failed, Replica, Local };
    FunctionInput { Unspecified, Decoded, Raw };
    ShareStanding { Legacy, Authorized, Restored };
    Lane { New, Existing, Failed, Held };
    LinkChange { BeginPass, ContinuePass, Release, Retry, Purge, BeginRestoringPass, BeginRecentPass, Acknowledge, ForgetLoss } or Unspecified;
    Removal { Undeleted, Purged, Cleared, Erased, Expired } or Unspecified;
    Revival { Never, IfExpired, Always };
}

macro_rules! rejections {
    ($($(#[$doc:meta])* $name:ident: $kind:ident, $retry:ident, $text:literal;)*) => {
        plain_enum! { Rejection { $($name),* } or Unspecified; }
    };
}

with_rejections!(rejections);

record!(VersionId, "version id", { generation, index, sub });
record!(BlobKey, "blob key", { generation, shard, node, epoch, seq, form });
record!(Settings, "settings", { drain_ms, dedupe_ms });

impl Wire for UploadId {
    type Message = wire::UploadId;
    const WHAT: &'static str = "upload id";

    fn to_wire(&self) -> wire::UploadId {
        let VersionId { generation, index, sub } = self.created;
        wire::UploadId { shard: self.shard.to_field(), generation, index, sub }
    }

    fn from_wire(message: wire::UploadId) -> Result<Self, ConversionError> {
        let wire::UploadId { shard, generation, index, sub } = message;
        let shard = GroupId::from_field(shard, "shard")?;
        Ok(Self { shard, created: VersionId { generation, index, sub } })
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        composed!(Self { shard: shard, created: created })
    }
}
