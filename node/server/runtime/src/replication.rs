//! Interprets the admin messages about cross-region replication. Both switchovers and the command line use this
//! code, so that they reach the same conclusions.

pub mod backlog;
pub mod comparison;
