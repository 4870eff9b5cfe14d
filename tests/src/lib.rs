//! Code shared by the Rust tests: `vaultaire` processes and clusters, S3 clients, and a comparison
//! of everything that S3 shows.

pub mod client;
pub mod cluster;
pub mod process;
pub mod server;
pub mod server_log;
pub mod shown;
