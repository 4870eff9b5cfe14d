//! Code shared by the Rust tests: `vaultaire` processes and clusters, S3 clients, and a comparison
//! of everything that S3 shows.
//!
//! `simulation` runs whole clusters in one thread instead, from a seed.

pub mod client;
pub mod cluster;
pub mod process;
pub mod server;
pub mod shown;

#[path = "../simulation/mod.rs"]
pub mod simulation;
