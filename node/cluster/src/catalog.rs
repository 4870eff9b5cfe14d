//! The replicated metadata of the cluster, as the rest of the node uses it: the trait `Catalog`
//! over Raft, and commands on top of any catalog. What rows mean is decided in
//! proto's `state`. A gateway has `gateway::catalog` instead of `raft`.

pub mod raft;
mod recent;
pub mod attempts;
pub mod commands;
pub mod bulk;
pub mod garbage;
pub mod attribution;
pub mod views;
