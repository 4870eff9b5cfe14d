//! The core of Vaultaire: the types that nodes store and exchange, and the state machine that
//! applies commands. Nothing here does IO, reads a clock or starts a task.

#[macro_use]
pub mod rejection;

pub mod cache_limits;
pub mod catalog;
pub mod command;
pub mod convert;
pub mod etag;
pub mod id;
pub mod lifecycle;
pub mod money;
pub mod name;
pub mod object;
pub mod planted;
pub mod policy;
pub mod prices;
pub mod quota;
pub mod region;
pub mod response;
pub mod row;
pub mod settle;
pub mod site;
pub mod state;
pub mod steps;
pub mod tables;
pub mod tier_prices;
pub mod time;
pub mod transfer;
pub mod shard_commands;
pub mod level;
pub mod local_catalog;
pub mod stored;

/// The generated protobuf types. In this crate, only `convert` uses them.
pub mod wire {
    #![allow(
        clippy::all,
        clippy::allow_attributes_without_reason,
        clippy::unwrap_used,
        reason = "generated code"
    )]
    /// What is stored and logged: rows, commands, responses.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/vaultaire.v1.rs"));
    }
    /// Encoded descriptors of every file, for gRPC reflection.
    pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
}

pub use catalog::{Answer, Catalog, CatalogError, Consistency, Query};
pub use command::{Command, Entry, Operation, Preconditions};
pub use etag::ETag;
pub use id::{
    BackendId, BackendKey, BlobKey, BucketId, ClusterId, EpochId, GroupId, LinkId, NodeId,
    RequestId, UploadId, UserId, VersionId,
};
pub use name::{BucketName, ObjectKey};
pub use rejection::Rejection;
pub use response::Response;
pub use time::{Clock, TimeMs};
