//! Data management: everything that stores, checks, moves or deletes blobs, and the membership of the nodes that hold
//! them.
//!
//! Each top-level module handles the admin API calls of one subject, and its folder contains that subject's workers.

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
