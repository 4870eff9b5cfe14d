//! Decides which tiers receive new objects: those that the node's configuration names, or else a default that all nodes
//! agree on and that does not change when tiers are added.

use std::collections::BTreeSet;

use vaultaire_proto::NodeId;
use vaultaire_proto::row::{BackendRow, BackendState, CopyPolicy};

/// The node's settings that determine the tiers for new objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteTo {
    /// The configured tier names, the preferred one first. Empty if nothing is configured.
    pub configured: Vec<String>,
    /// The name of the node's only backend, if it has one.
    pub own: Option<String>,
}

impl WriteTo {
    /// Returns the tier names in order of preference. If none is configured, the node's own backend is preferred,
    /// unless the cluster's oldest tier can hold more copies.
    pub fn names(&self, rows: &[BackendRow]) -> Vec<String> {
        if !self.configured.is_empty() {
            return self.configured.clone();
        }
        // Ids rise in the order in which backends were added, and rows are never deleted. So a name
        // keeps its rank when its disks are replaced.
        let first_id = |name: &str| rows.iter().find(|row| row.tier() == name).map(|row| row.id);
        // Every node reaches the disks of all nodes, but a shared store only if it is configured.
        let is_reachable =
            |row: &&BackendRow| row.node.is_some() || self.own.as_deref() == Some(row.tier());
        let first = active(rows).filter(is_reachable).min_by_key(|row| first_id(row.tier()));
        let Some(first) = first.map(BackendRow::tier) else { return Vec::new() };
        match &self.own {
            Some(own) if copies_possible(rows, own) >= copies_possible(rows, first) => {
                vec![own.clone()]
            }
            Some(own) => vec![first.to_owned(), own.clone()],
            None => vec![first.to_owned()],
        }
    }

    /// Tells an operator what to do if no backend with these names takes new objects.
    pub fn advice(&self, rows: &[BackendRow]) -> String {
        let back = "or reactivate one with `vaultaire backend activate NAME`";
        if self.configured.is_empty() {
            return format!("no backend accepts new objects: add a node with a disk, {back}");
        }
        let said = self.configured.join(", ");
        let others: BTreeSet<&str> = active(rows).map(BackendRow::tier).collect();
        let others: Vec<&str> = others.into_iter().collect();
        let other = match others.is_empty() {
            true => String::new(),
            false => format!(", or name another one in `write_to`, such as {}", others.join(", ")),
        };
        format!(
            "no backend called {said} accepts new objects: add a node with a disk of that name, {back}{other}"
        )
    }
}

fn active(rows: &[BackendRow]) -> impl Iterator<Item = &BackendRow> {
    rows.iter().filter(|row| row.state == BackendState::Active)
}

/// How many copies of an object a tier can hold, up to the default replication factor.
fn copies_possible(rows: &[BackendRow], name: &str) -> usize {
    let wanted = usize::try_from(CopyPolicy::default().count).unwrap_or(usize::MAX);
    let of_name = || active(rows).filter(|row| row.tier() == name);
    // A shared store provides its own redundancy.
    if of_name().any(|row| row.node.is_none()) {
        return wanted;
    }
    of_name().filter_map(|row| row.node).collect::<BTreeSet<NodeId>>().len().min(wanted)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::BackendId;

    use super::*;

    /// Backends by name and node, in the order in which they were added. Node 0 is a shared store.
    fn rows(all: &[(&str, u64)]) -> Vec<BackendRow> {
        let row = |(id, (name, node)): (u32, &(&str, u64))| BackendRow {
            id: BackendId(id),
            name: (*name).to_owned(),
            kind: "disk".to_owned(),
            generation: 1,
            state: BackendState::Active,
            settled: true,
            keeps_garbage: false,
            is_failing: false,
            damage_reported_at: None,
            disk: None,
            node: (*node > 0).then_some(NodeId(*node)),
        };
        (1..).zip(all).map(row).collect()
    }

    fn of_node_with(own: &str, all: &[(&str, u64)]) -> Vec<String> {
        let write_to = WriteTo { configured: Vec::new(), own: Some(own.to_owned()) };
        write_to.names(&rows(all))
    }

    #[test]
    fn what_is_said_holds() {
        let said = vec!["cold".to_owned(), "hot".to_owned()];
        let write_to = WriteTo { configured: said.clone(), own: None };
        assert_eq!(write_to.names(&rows(&[("hot", 1), ("hot", 2)])), said);
    }

    #[test]
    fn the_own_backend_comes_first_unless_copies_are_safer_elsewhere() {
        assert_eq!(of_node_with("b", &[("a", 1), ("b", 2)]), ["b"]);
        assert_eq!(of_node_with("b", &[("a", 1), ("b", 2), ("a", 3)]), ["a", "b"]);
        assert_eq!(of_node_with("b", &[("a", 1), ("b", 2), ("a", 3), ("b", 4)]), ["b"]);
        assert_eq!(of_node_with("cloud", &[("a", 1), ("cloud", 0), ("a", 3)]), ["cloud"]);
        assert!(of_node_with("a", &[]).is_empty());
        let first = [("cloud", 0), ("b", 1), ("b", 2)];
        assert_eq!(of_node_with("b", &first), ["b"], "the cloud is not configured here");
    }

    #[test]
    fn a_name_keeps_its_turn_when_its_disks_are_replaced() {
        let mut rows = rows(&[("a", 1), ("b", 1), ("b", 2), ("a", 1)]);
        rows[0].state = BackendState::Lost;
        assert_eq!(WriteTo::default().names(&rows), ["a"]);
    }
}
