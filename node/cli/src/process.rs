//! Starts, reloads and stops a node in this process, and prepares a stopped one.

pub mod membership;
pub mod run;
pub mod minio;
pub mod reload;
pub mod liveness;
pub mod stopped;
pub mod self_join;
pub mod preflight;
pub mod account;
pub mod systemd;
pub mod program;
