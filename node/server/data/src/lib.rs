//! Data management: everything that stores, checks, moves or deletes blobs, and the members that hold them.
//!
//! A subject's file answers its calls of the admin API, and its folder has its workers.

pub mod accesses;
pub mod archives;
pub mod backends;
pub mod backup;
pub mod buckets;
pub mod data;
pub mod decommission;
pub mod evacuation;
pub mod functions;
pub mod garbage;
pub mod lifecycle;
pub mod members;
pub mod operations;
pub mod packs;
pub mod placement;
pub mod pricing;
pub mod recovery;
pub mod region_clients;
pub mod repair;
mod stored_operations;
pub mod tiers;
pub mod verify;

#[cfg(any(test, feature = "test-cluster"))]
pub mod world;
