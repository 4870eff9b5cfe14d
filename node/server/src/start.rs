//! Starts a node from its settings, and stops it. `node` defines the order of all steps. The first half of start-up
//! is in `engine`, or in `gateway` for a node that stores no metadata. `contexts` assembles the admin API, and
//! `workers` lists the background tasks. The other modules are single steps.

pub mod node;
pub mod engine;
pub mod gateway;
pub mod workers;
pub mod open_files;
pub mod listen;
pub mod console;
pub mod live_settings;
pub mod bootstrap;
pub mod environment;
pub mod notify;
pub mod secret_file;
pub mod stopwatch;
pub mod contexts;
