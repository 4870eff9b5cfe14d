//! The data directory of a node and its small files: identity, addresses for the command line, and secrets.
//! Its large contents belong to `journal`, `tables`, and the disk backends of the storage crate.

pub mod identity;
pub mod files;
mod checked_json;
pub mod secrets;
pub mod discovery;
pub mod succession;
pub mod recovery_hints;
pub mod replaced;
