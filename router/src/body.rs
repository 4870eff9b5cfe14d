//! Streaming of request and response bodies: reading, verifying and storing incoming bytes, and reading stored ones.

pub mod replicate;
mod elements;
pub mod incoming;
pub mod outgoing;
pub mod part_list;
pub mod refused;
pub mod rewrite;
pub mod store;
pub mod verify;
pub mod xml;
