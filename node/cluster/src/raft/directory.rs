//! The groups of this node by id, for calls from peers, which may come before all groups are open.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use vaultaire_proto::GroupId;
use vaultaire_proto::wire::v1 as wire;

use super::replica::Replica;

/// Filled while a node starts, emptied when it stops.
#[derive(Debug, Default)]
pub struct Directory {
    groups: RwLock<BTreeMap<GroupId, Arc<Replica>>>,
}

impl Directory {
    pub fn get(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.groups.read().get(&group).cloned()
    }

    pub fn insert(&self, replica: Arc<Replica>) {
        self.groups.write().insert(replica.id, replica);
    }

    pub fn clear(&self) {
        self.groups.write().clear();
    }

    /// For the reads of another node.
    pub fn positions(&self) -> wire::Positions {
        let groups = self.groups.read().values().map(|group| group.barrier.position()).collect();
        wire::Positions { groups }
    }

    /// All groups, the control group first.
    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.groups.read().values().cloned().collect()
    }
}
