//! From settings to a running node, and back down. `node` has the order of all steps; its first
//! half is `engine`, or `gateway` for a node without rows. `contexts` assembles the admin API, and
//! `workers` lists the background work. The other modules are single steps.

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
pub mod stopwatch;
pub mod contexts;
