//! One module for each command. No command imports another: shared code is in `arguments`, `client`,
//! `process` and `output`.

pub mod adopt;
pub mod audit;
pub mod backend;
pub mod backup;
pub mod bucket;
pub mod cluster;
pub mod completions;
pub mod console;
pub mod costs;
pub mod dev;
pub mod info;
pub mod man;
pub mod migrate;
pub mod operations;
pub mod replication;
pub mod role;
pub mod server;
pub mod setup;
pub mod simulate;
pub mod site;
pub mod tier;
pub mod user;
pub mod verify;
pub mod access_key;
pub mod encryption;
pub mod config;
pub mod analytics;
pub mod node;
