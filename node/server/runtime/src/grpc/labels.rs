//! The names by which messages and the admin API identify backends to operators.

use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_proto::row::{BackendRow, BackendState};

/// The permanent, cluster-wide name of a backend: `hot@1` is the disk `hot` of node 1. The name of a lost backend
/// includes its ID, since a new disk may take its place. A backend that all nodes share has the name of its section
/// in the configuration.
pub fn full_backend(row: &BackendRow) -> String {
    with_id(row, row.node.map_or_else(|| row.name.clone(), |node| name_with_node(&row.name, node)))
}

/// Like [`full_backend`], but without the node if no other node has a backend of that name.
pub fn short_backend(row: &BackendRow, all: &[BackendRow]) -> String {
    let is_other = |other: &BackendRow| other.name == row.name && other.node != row.node;
    // A lost backend of another node is told apart by its id.
    match listed(all).any(|other| is_other(other) && other.state != BackendState::Lost) {
        true => full_backend(row),
        false => with_id(row, row.name.clone()),
    }
}

fn with_id(row: &BackendRow, name: String) -> String {
    match row.state {
        BackendState::Lost => format!("{name}#{}", row.id),
        BackendState::Active | BackendState::Draining | BackendState::Removed => name,
    }
}

/// The backends that are not removed.
pub fn listed(all: &[BackendRow]) -> impl Iterator<Item = &BackendRow> {
    all.iter().filter(|row| row.state != BackendState::Removed)
}
