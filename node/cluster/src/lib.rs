//! A node's replica of the catalog (the cluster's Raft-replicated metadata), and its calls to other nodes. It
//! knows nothing of the S3 front end, the admin API or the tiering planner.
//!
//! `catalog` reads and changes the rows; a `gateway` asks other nodes for them. `raft` replicates
//! them, on top of `journal` and `tables`. `peer` and `blobs` talk to other nodes. Simulations
//! replace the `machine` and the `runtime` below all this.

pub mod catalog;
pub mod gateway;
pub mod raft;
pub mod journal;
pub mod tables;

pub mod peer;
pub mod blobs;

pub mod machine;
pub mod data_dir;
pub mod runtime;
pub mod status;
pub mod error;
pub mod idempotency;
pub mod peer_services;
pub mod exclusion;
pub mod blob_errors;
pub mod refusal;
