//! Consensus: the control group and the index shards as Raft groups over one shared `journal`. Only
//! this module uses openraft.
//!
//! `types` and `codec` define openraft's types and their bytes; `log_store`, `state_machine`,
//! `snapshot` and `network` implement its traits. `rpc_handler` answers other members,
//! `snapshot_inbox` keeps partly received snapshots. Commands enter through `proposer`, batched by
//! `sync_batcher`; reads through `barrier`, which compares `positions`.
//! `replica` runs one group, `group` runs all of them, and `startup` opens them. `takeover` makes one node
//! the only member in a disaster recovery.

pub mod agreement;
pub mod barrier;
pub mod clocks;
pub mod codec;
pub mod directory;
pub mod disk_watchdog;
pub mod forward;
pub mod group;
pub mod group_failure;
pub mod allowed_commands;
mod leader_history;
pub mod log_store;
pub mod members;
pub mod network;
pub mod objections;
pub mod positions;
pub mod proposer;
pub mod purge;
pub mod rebuild;
pub mod replica;
pub mod rpc_handler;
pub mod runtime;
pub mod snapshot;
pub mod snapshot_inbox;
pub mod startup;
pub mod state_machine;
pub mod sync_batcher;
pub mod takeover;
pub mod types;
pub mod wire;

#[cfg(test)]
mod tests;
