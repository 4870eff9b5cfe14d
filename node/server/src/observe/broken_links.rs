//! Detects partial network partitions, in which two nodes cannot reach each other although a third reaches both.
//! Each node reports the nodes that it cannot reach, and `vaultaire info` shows these reports on every node.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_proto::NodeId;
use vaultaire_runtime::admin::NodeInfo;
use vaultaire_runtime::health::cluster::id_of;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{Problem, node_subject};

/// Longer than an ordinary restart.
const SILENCE_MIN: Duration = Duration::from_secs(10);

/// A node that has started within this time may have been down during the other node's last check.
const UPTIME_MIN_MS: u64 = 20_000;

/// The nodes that this node cannot reach, and since when.
#[derive(Debug, Default)]
pub struct SilentNodes(BTreeMap<NodeId, Instant>);

impl SilentNodes {
    /// Takes the results of a health check, and returns this node's reports.
    pub fn update(&mut self, nodes: &[NodeInfo], has_quorum: bool) -> Vec<Problem> {
        // A node without a quorum is probably the one that is cut off, and reports that itself.
        let silent = nodes.iter().filter(|node| has_quorum && !node.error.is_empty());
        let since = |id| (id, self.0.get(&id).copied().unwrap_or_else(Instant::now));
        self.0 = silent.filter_map(id_of).map(since).collect();

        let lasting = self.0.iter().filter(|(_, since)| since.elapsed() >= SILENCE_MIN);
        lasting.map(|(id, _)| report_about(*id)).collect()
    }
}

fn report_about(node: NodeId) -> Problem {
    let message = format!(
        "it cannot reach node {node}, although other nodes can: check the network between their peer ports"
    );
    Problem::new(Code::NodeUnreachable, &node_subject(node), message)
}

/// Removes the reports of unreachable nodes that duplicate the check by the node `own`, or that may be outdated.
pub fn drop_known(reported: &mut Vec<Problem>, nodes: &[NodeInfo], own: NodeId) {
    let has_been_up = |subject: &str| {
        let is_subject =
            |node: &&NodeInfo| id_of(node).is_some_and(|id| node_subject(id) == subject);
        nodes.iter().find(is_subject).is_some_and(|node| node.uptime_ms >= UPTIME_MIN_MS)
    };

    reported.retain(|problem| {
        problem.code != Code::NodeUnreachable
            || problem.node != Some(own) && has_been_up(&problem.subject)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, uptime_ms: u64) -> NodeInfo {
        let error = if uptime_ms == 0 { "no answer" } else { "" };
        NodeInfo {
            name: format!("nodes/{id}"),
            uptime_ms,
            error: error.to_owned(),
            ..NodeInfo::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_silence_is_reported() {
        let without_third = [node(1, 1), node(2, 1), node(3, 0)];
        let mut silent = SilentNodes::default();
        assert_eq!(silent.update(&without_third, true), []);

        tokio::time::advance(SILENCE_MIN).await;
        assert_eq!(silent.update(&without_third, true), [report_about(NodeId(3))]);
        assert_eq!(silent.update(&without_third, false), []);
    }

    #[test]
    fn a_report_counts_only_for_a_node_that_has_been_up_and_answers_here() {
        let count = |uptime_ms, own| {
            let mut reported = vec![Problem { node: Some(NodeId(2)), ..report_about(NodeId(3)) }];
            drop_known(&mut reported, &[node(3, uptime_ms)], NodeId(own));
            reported.len()
        };

        assert_eq!(count(UPTIME_MIN_MS, 1), 1);
        assert_eq!([count(0, 1), count(1000, 1), count(UPTIME_MIN_MS, 2)], [0; 3]);
    }
}
