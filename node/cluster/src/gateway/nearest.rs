//! Chooses the node to which a gateway (a node without metadata) sends its calls: the last one that answered,
//! until it fails or a nearer one is serving again. Nearer nodes are probed in the background, so that no
//! request waits for a node that is down.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use vaultaire_proto::NodeId;
use vaultaire_proto::row::{NodePhase, NodeRole, NodeRow};

/// How often nearer nodes are tried.
pub const PAUSE: Duration = Duration::from_secs(10);

/// The node that is asked first. Zero, which no node has, before the first answer.
#[derive(Debug, Default)]
pub struct FirstAsked(AtomicU64);

impl FirstAsked {
    pub fn get(&self) -> NodeId {
        NodeId(self.0.load(Ordering::Relaxed))
    }

    /// Takes `node` in place of `former`. If that is not the first any more, nothing changes: a late
    /// answer of a far node must not undo the return to a near one.
    pub fn replace(&self, former: NodeId, node: NodeId) {
        let order = Ordering::Relaxed;
        if former != node && self.0.compare_exchange(former.0, node.0, order, order).is_ok() {
            tracing::info!(%node, "the gateway now sends its requests to this node");
        }
    }

    /// Changes to the nearest node that serves, if it is nearer than the present one.
    pub async fn return_to_nearest<S: Future<Output = bool>>(
        &self,
        here: NodeId,
        nodes: &[NodeRow],
        serves: impl Fn(NodeId) -> S,
    ) {
        let present = self.get();
        let far = distance(here, present, nodes);
        for node in by_preference(here, present, nodes) {
            if distance(here, node, nodes) < far && serves(node).await {
                return self.replace(present, node);
            }
        }
    }
}

/// The node that is asked first, then the others by distance. Among equals, different gateways begin
/// with different nodes, to spread the load.
pub fn by_preference(here: NodeId, first: NodeId, nodes: &[NodeRow]) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> =
        nodes.iter().filter(|row| can_answer(row)).map(|row| row.id).collect();
    let offset = usize::try_from(here.0).unwrap_or(0).checked_rem(ids.len()).unwrap_or(0);
    ids.rotate_left(offset);
    ids.sort_by_key(|node| (*node != first, distance(here, *node, nodes)));
    ids
}

fn can_answer(row: &NodeRow) -> bool {
    matches!(row.phase, NodePhase::Member | NodePhase::Changing) && row.role != NodeRole::Gateway
}

/// The region counts before the zone, whose name other regions may have too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    is_other_region: bool,
    is_other_zone: bool,
}

fn distance(here: NodeId, there: NodeId, nodes: &[NodeRow]) -> Distance {
    let row = |id| nodes.iter().find(|row| row.id == id);
    let both = row(here).zip(row(there));
    Distance {
        is_other_region: both.is_none_or(|(here, there)| here.region != there.region),
        is_other_zone: both
            .is_none_or(|(here, there)| here.zone.is_empty() || here.zone != there.zone),
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn row(id: u64, role: NodeRole, phase: NodePhase, zone: &str) -> NodeRow {
        let (id, zone) = (NodeId(id), zone.to_owned());
        let (name, address, region) = (String::new(), String::new(), String::new());
        NodeRow { id, name, incarnation: 1, address, role, phase, zone, region }
    }

    fn ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn those_with_rows_are_asked_the_nearest_first() {
        let (voter, learner, gateway) = (NodeRole::Voter, NodeRole::Learner, NodeRole::Gateway);
        let member = NodePhase::Member;
        let nodes = vec![
            row(1, voter, member, "a"),
            row(2, voter, member, "b"),
            row(3, voter, member, "c"),
            row(4, learner, member, "b"),
            row(5, voter, NodePhase::Joining, "b"),
            row(6, voter, NodePhase::Removed, "b"),
            row(7, gateway, member, "b"),
            row(8, gateway, member, "b"),
        ];
        assert_eq!(by_preference(NodeId(8), NodeId(0), &nodes), ids(&[2, 4, 1, 3]));
        assert_eq!(by_preference(NodeId(7), NodeId(0), &nodes), ids(&[4, 2, 1, 3]));
        assert_eq!(by_preference(NodeId(7), NodeId(3), &nodes), ids(&[3, 4, 2, 1]));
        assert_eq!(by_preference(NodeId(7), NodeId(0), &[]), ids(&[]));
    }

    const GATEWAY: NodeId = NodeId(5);

    /// Node 1 is far, 2 is in the gateway's region, 3 and 4 are in its zone.
    fn two_regions() -> Vec<NodeRow> {
        let places = [("eu", "a"), ("us", "b"), ("us", "a"), ("us", "a"), ("us", "a")];
        let node = |(id, (region, zone)): (u64, (&str, &str))| {
            let role = if id == GATEWAY.0 { NodeRole::Gateway } else { NodeRole::Voter };
            NodeRow { region: region.to_owned(), ..row(id, role, NodePhase::Member, zone) }
        };
        (1..).zip(places).map(node).collect()
    }

    #[test]
    fn a_zone_of_the_same_name_in_another_region_is_far() {
        assert_eq!(by_preference(GATEWAY, NodeId(0), &two_regions()), ids(&[3, 4, 2, 1]));
    }

    #[tokio::test]
    async fn a_gateway_returns_to_a_nearer_node_once_that_serves() {
        let (first, nodes) = (FirstAsked::default(), two_regions());
        first.replace(NodeId(0), NodeId(1));
        for (serving, asked) in [(&[1][..], 1), (&[1, 2], 2), (&[1, 2, 4], 4), (&[1, 2, 3, 4], 4)] {
            let serves = |node: NodeId| ready(serving.contains(&node.0));
            first.return_to_nearest(GATEWAY, &nodes, serves).await;
            assert_eq!(first.get(), NodeId(asked), "while {serving:?} serve");
        }
        first.replace(NodeId(2), NodeId(1));
        assert_eq!(first.get(), NodeId(4), "an answer to an earlier request changes nothing");
    }
}
