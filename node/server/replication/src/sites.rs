//! Site replication: clusters (sites) that share their buckets and identities. Each shared user, key, role or bucket is
//! an *entry*, which `vaultaire_proto::site` defines and `apply` merges.
//!
//! Operators create a `token`, `join` with it, and manage sites and buckets in `manage`. The `worker` on the control
//! group's leader runs a `puller` and a `comparison` for each other site, whose `service` answers. Sites only pull
//! entries, so a backup that is restored for a test never changes the production sites.

pub mod token;
pub mod join;
mod conflicts;
mod survey;
mod order;
mod deletions;
mod obstacles;
mod fitness;
mod inclusion;
pub mod manage;
pub mod mirroring;
pub mod recovery;
pub mod status;
pub(crate) mod condition;

pub mod worker;
mod puller;
mod comparison;
mod digests;
mod versions;
pub mod service;
mod client;
pub(crate) mod entries;
mod keys;
