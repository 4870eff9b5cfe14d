//! Gateways: nodes that serve S3 without a log, rows or disks, by asking other nodes. They hold
//! nothing that could be lost, so a cluster can have as many as its load needs.
//!
//! `catalog` sends the calls, `answers` is the other side of them, and `roster` knows which nodes
//! to ask. `start::gateway` starts a gateway.

pub mod answers;
pub mod catalog;
pub mod roster;
