//! Keeps the node's clock informed of the current Raft voters, whose clocks it is compared with, and logs the
//! nodes whose clocks are wrong.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::{GroupId, NodeId};

use crate::raft::state_machine::Raft;
use crate::runtime::clock::NodeClock;

/// How often clocks are compared. Only two differences in a row count: a message may be late.
const COMPARED_EVERY: Duration = Duration::from_secs(5);

/// Tells the clock who votes in a group. This is known long before this node can lead the group.
pub async fn track_voters(
    group: GroupId,
    raft: Raft,
    clock: Arc<NodeClock>,
    stop: CancellationToken,
) {
    let mut metrics = raft.server_metrics();
    let mut known = None;
    loop {
        // On a follower, these metrics change with every message from the leader.
        let membership = Arc::clone(&metrics.borrow_watched().membership_config);
        if known.as_ref() != Some(&membership) {
            clock.set_voters(group, membership.voter_ids().map(NodeId).collect());
            known = Some(membership);
        }

        if !matches!(stop.run_until_cancelled(metrics.changed()).await, Some(Ok(()))) {
            return;
        }
    }
}

/// Logs whose clock is wrong, and when it is right again, until stopped.
pub async fn report_wrong_clocks(node: NodeId, clock: Arc<NodeClock>, stop: CancellationToken) {
    let (mut suspected, mut reported) = (BTreeSet::new(), BTreeSet::new());
    while stop.run_until_cancelled(tokio::time::sleep(COMPARED_EVERY)).await.is_some() {
        let heard_within_ms = u64::try_from(COMPARED_EVERY.as_millis()).unwrap_or(u64::MAX);
        for (node, difference) in clock.differences(node, heard_within_ms) {
            match difference.is_large() {
                true if suspected.insert(node) => {}
                true if reported.insert(node) => tracing::error!(
                    %node, %difference,
                    "this node's clock differs from the majority of voters. Log entries use the \
                     majority's time, but a node with a wrong clock refuses S3 requests: correct \
                     it, and enable NTP"
                ),
                true => {}
                false => {
                    suspected.remove(&node);
                    if reported.remove(&node) {
                        tracing::info!(%node, "this node's clock is correct again");
                    }
                }
            }
        }
    }
}
