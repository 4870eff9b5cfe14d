//! The client library for *functions*: WebAssembly programs that read standard input and write standard output.
//!
//! They run in a separate program, the *runner* `vaultaire-functions`, so that the process that has the keys and the
//! data never makes memory executable. A `client` sends it a `call` over a Unix socket. Nothing here knows of buckets
//! or tiers.

pub mod call;
pub mod client;
mod child;
mod connection;
