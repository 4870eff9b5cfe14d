//! A running node, around the catalog of `vaultaire_cluster` and the S3 front of `vaultaire_router`.
//!
//! `start` assembles it. Below that the code lies by subject: a subject's file answers its calls of
//! the admin API, and its folder has its workers and whatever else it needs.

pub mod start;
pub mod config;

// What clients store, and who they are.
pub mod buckets;
pub mod adoption;
pub mod custody;
pub mod users;
pub mod roles;
pub mod sign_in;
pub mod shares;
pub mod audit;
pub mod quotas;
pub mod encryption;
pub mod lifecycle;
pub mod webhooks;
pub mod functions;
pub mod regions;
pub mod settle;

// Where the bytes are.
pub mod backends;
pub mod repair;
pub mod garbage;
pub mod verify;

// What they cost.
pub mod tiers;
pub mod packs;
pub mod costs;
pub mod archives;
pub mod evacuation;
pub mod accesses;
pub mod learning;

// Questions about them.
pub mod inventory;
pub mod postgres;

// The cluster, and its bad days.
pub mod members;
pub mod operations;
pub mod time;
pub mod backup;
pub mod recovery;

// What every subject uses.
pub mod admin;
pub mod grpc;
pub mod workers;
pub mod observe;
pub mod passphrase;
pub mod outside;
pub mod providers;

#[cfg(test)]
mod world;
