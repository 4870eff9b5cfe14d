//! The replicated catalog of one node, and its calls to other nodes. It knows nothing of S3, of
//! operators or of the learner.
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
