//! The catalog: the cluster's replicated metadata, as the rest of the node uses it. `raft` implements the
//! trait `Catalog` over this node's Raft groups, and `commands` commits commands to any catalog. The proto
//! crate's `state` defines what rows mean. A gateway (a node without metadata) uses `gateway::catalog`.

pub mod raft;
mod recent;
pub mod attempts;
pub mod commands;
pub mod bulk;
pub mod garbage;
pub mod attribution;
pub mod views;
