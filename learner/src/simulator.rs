//! `vaultaire simulate`: replays a log under each policy.
//!
//! ```text
//! simulate        a log and policies -> a report           simulation  every object, on several threads
//! decision_files  the files that decisions are written to  findings    the report, the advice and the hosting options
//! ```

pub mod simulate;
pub mod simulation;
pub mod decision_files;
pub mod findings;
