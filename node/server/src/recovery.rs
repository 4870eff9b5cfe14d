//! Lets one node go on as the cluster when the others are lost: with the rows that it has, or with
//! those of a backup. This happens while the node is stopped, and only leaves a note in its data
//! directory. The next start carries it out (`raft::takeover`), and begins a new generation
//! (`vaultaire_proto::state::generation`), which nodes of the former one cannot disturb.

pub mod former_cluster;
pub mod put_back;
pub mod replay;
pub mod restored;
pub mod survey;
pub mod survivor;
