//! A running node, around the catalog of `vaultaire_cluster` and the S3 front of `vaultaire_router`.
//!
//! `start` assembles a node. `grpc` and `observe` serve it next to the S3 router, and `operator`
//! carries out what operators ask for. `workers` make the stored bytes match the rows, and `verify`
//! checks that they do. `backup` keeps the rows elsewhere, and `recovery` lets one node go on
//! without the others.

pub mod start;
pub mod config;

pub mod admin;
pub mod grpc;
pub mod operator;
pub mod observe;
pub mod workers;
pub mod verify;
pub mod recovery;
pub mod backup;
pub mod accesses;
pub mod learning;

#[cfg(test)]
mod world;
