//! The workloads of the clients.

pub mod forked;
pub mod group;
pub mod payload;
pub mod run;
pub mod script;
