//! Gateways: nodes that serve S3 without a Raft log, metadata or disks, by forwarding to other nodes. They
//! hold nothing that could be lost, so a cluster can have as many as its load needs.
//!
//! `catalog` sends the calls, `answers` is the other side of them, `roster` knows which nodes there
//! are, and `nearest` which of them to ask first. `start::gateway` starts a gateway.

pub mod answers;
pub mod catalog;
pub mod nearest;
pub mod roster;
