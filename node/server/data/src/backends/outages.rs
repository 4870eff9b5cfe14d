//! Measures how long disks have been unreachable from this node, so that repair rebuilds their copies after a delay.
//!
//! Nodes need not agree on the result: a rebuild only adds copies, and no copy is dropped in favor of an unreadable
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::BackendId;

#[derive(Debug)]
pub struct Outages {
    rebuild_after: Duration,
    since: Mutex<BTreeMap<BackendId, Instant>>,
}

impl Outages {
    pub fn new(rebuild_after: Duration) -> Self {
        Self { rebuild_after, since: Mutex::default() }
    }

    /// Returns the disks that have been unreachable in every call for the whole delay.
    pub fn update(&self, unreachable: &BTreeSet<BackendId>) -> BTreeSet<BackendId> {
        let mut since = self.since.lock();
        since.retain(|id, _| unreachable.contains(id));
        for id in unreachable {
            since.entry(*id).or_insert_with(Instant::now);
        }

        since
            .iter()
            .filter(|(_, began)| began.elapsed() >= self.rebuild_after)
            .map(|(id, _)| *id)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_delay_begins_again_after_a_disk_has_responded() {
        let outages = Outages::new(Duration::from_secs(10));
        let both = BTreeSet::from([BackendId(1), BackendId(2)]);
        let first = BTreeSet::from([BackendId(1)]);

        for unreachable in [&both, &first, &both] {
            assert!(outages.update(unreachable).is_empty());
            tokio::time::advance(Duration::from_secs(4)).await;
        }
        assert_eq!(outages.update(&both), first);
    }
}
