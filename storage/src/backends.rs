//! The backends, one module each, behind the trait in `backend.rs`. The configuration says which of
//! them a node uses (`config.rs`, `registry.rs`).

pub mod cloud;
pub mod disk;
pub mod memory;
pub mod trial_archive;
