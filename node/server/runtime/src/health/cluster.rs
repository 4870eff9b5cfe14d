//! Combines the health reports of all nodes into the cluster's list of problems. It performs no IO.

use vaultaire_cluster::runtime::clock::difference::Difference;
use vaultaire_proto::{NodeId, TimeMs};

use super::code::Code;
use super::{CLUSTER, Problem, node_subject};
use crate::admin::{MemberPhase, MemberRole, NodeInfo};

/// Adds the problems that only a comparison of the nodes shows, and sets the causes. The most severe is first.
pub fn problems(nodes: &[NodeInfo], mut problems: Vec<Problem>) -> Vec<Problem> {
    for node in nodes {
        if !node.error.is_empty() {
            problems.push(of_node(
                Code::NodeUnreachable,
                node,
                format!("{}. {}", node.error, Code::NodeUnreachable.next_step()),
            ));
        }

        // An earlier release reports its problems without codes.
        if !problems.iter().any(|problem| problem.node == id_of(node)) {
            problems
                .extend(node.problems.iter().map(|text| of_node(Code::Other, node, text.clone())));
        }
    }
    problems.extend(wrong_clocks(nodes));
    problems.extend(lost_quorum(nodes));
    problems.sort_by_key(|problem| (problem.code.severity(), problem.code));

    let with_cause = |problem: &Problem| {
        let cause = problems.iter().find(|other| explains(other, problem));
        Problem { cause: cause.map(|cause| cause.code), ..problem.clone() }
    };
    problems.iter().map(with_cause).collect()
}

/// Whether the alert for `cause` also covers `effect`. It never covers a more severe problem.
fn explains(cause: &Problem, effect: &Problem) -> bool {
    use Code::{
        BackendFailed, BackendFull, BackupOld, BackupsFailing, CheckFailed, ClockWrong,
        CopiesDamaged, CopiesInRepair, CopiesMissing, CopiesUnreachable, DiskFailing,
        DiskWithoutNode, LogMirrorMissing, NoQuorum, NodeNotReady, NodeUnreachable,
        ObjectsUnavailable, ObjectsUnreadable, RepairFailing, ReplicationBlocked, ReplicationLags,
        TimeUnconfirmed, WatermarkBlocked, WritesRefused,
    };

    match (cause.code, effect.code) {
        (
            NoQuorum,
            NodeUnreachable | NodeNotReady | ObjectsUnavailable | WritesRefused | CheckFailed,
        )
        | (
            NodeUnreachable | BackendFailed | BackendFull | DiskFailing,
            CopiesMissing | CopiesUnreachable | CopiesInRepair | RepairFailing,
        )
        | (DiskWithoutNode, CopiesUnreachable)
        | (DiskFailing, CopiesDamaged)
        | (ObjectsUnreadable, RepairFailing)
        | (ObjectsUnreadable | CopiesDamaged, CopiesInRepair)
        | (BackendFailed | BackendFull, LogMirrorMissing)
        | (WritesRefused, BackendFull | WatermarkBlocked) => true,

        (NoQuorum | NodeNotReady, BackupsFailing | BackupOld) => {
            cause.node.is_none() || cause.node == effect.node
        }

        (BackendFailed | BackendFull, BackupsFailing | BackupOld)
        | (BackupsFailing, BackupOld)
        | (DiskFailing, BackendFailed)
        | (NodeNotReady, ClockWrong)
        | (ClockWrong, TimeUnconfirmed)
        | (ReplicationBlocked, ReplicationLags) => cause.subject == effect.subject,

        _ => false,
    }
}

pub fn id_of(node: &NodeInfo) -> Option<NodeId> {
    node.name.rsplit('/').next()?.parse().ok().map(NodeId)
}

fn of_node(code: Code, node: &NodeInfo, message: String) -> Problem {
    let node = id_of(node);
    Problem { node, ..Problem::new(code, &node.map(node_subject).unwrap_or_default(), message) }
}

pub fn is_voter(node: &NodeInfo) -> bool {
    node.role() == MemberRole::Voter && node.phase() == MemberPhase::Member
}

fn lost_quorum(nodes: &[NodeInfo]) -> Option<Problem> {
    let voters = nodes.iter().filter(|node| is_voter(node)).count();
    let responding = nodes.iter().filter(|node| is_voter(node) && node.error.is_empty()).count();

    let message = format!(
        "no quorum: {responding} of {voters} voters respond; start the other nodes. If they are permanently \
         lost, use quorum recovery: see `vaultaire cluster recover --help`"
    );
    (voters > 0 && responding * 2 <= voters).then(|| Problem::new(Code::NoQuorum, CLUSTER, message))
}

/// Reports a cluster of two voters. Removing a failed node clears every other problem, although the next failure
/// would be an outage.
pub fn of_two_voters(nodes: &[NodeInfo]) -> Option<Problem> {
    let voters = nodes.iter().filter(|node| is_voter(node)).count();
    let message = "two voters remain, so the cluster stops serving if either fails: add a node with \
        `vaultaire cluster join`";
    (voters == 2).then(|| Problem::new(Code::Configuration, "voters", message))
}

/// The nodes whose clocks are far from the median.
fn wrong_clocks(nodes: &[NodeInfo]) -> Vec<Problem> {
    let mut nodes = Vec::from_iter(nodes.iter().filter(|node| node.clock_ms > 0));
    nodes.sort_by_key(|node| node.clock_ms);
    let Some(median) = nodes.get(nodes.len().saturating_sub(1) / 2) else { return Vec::new() };

    let wrong = nodes.iter().filter_map(|node| {
        let difference = Difference::between(TimeMs(node.clock_ms), TimeMs(median.clock_ms));
        let message = format!("its clock is {difference}; correct the wrong clock, and enable NTP");
        difference.is_large().then(|| of_node(Code::ClockWrong, node, message))
    });
    wrong.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(errors: &[&str]) -> Vec<NodeInfo> {
        let voter = |(id, error): (u64, &&str)| NodeInfo {
            name: format!("nodes/{id}"),
            role: MemberRole::Voter.into(),
            phase: MemberPhase::Member.into(),
            error: (*error).to_owned(),
            clock_ms: 1_700_000_000_000,
            ..NodeInfo::default()
        };
        (1..).zip(errors).map(voter).collect()
    }

    fn alerts(nodes: &[NodeInfo], reported: &[Code]) -> Vec<Code> {
        let reported = reported.iter().map(|code| Problem::new(*code, CLUSTER, "")).collect();
        problems(nodes, reported)
            .iter()
            .filter(|one| one.cause.is_none())
            .map(|one| one.code)
            .collect()
    }

    #[test]
    fn one_cause_raises_one_alert() {
        let short = [Code::CopiesMissing];
        assert_eq!(alerts(&voters(&["", "", ""]), &short), short);
        assert_eq!(alerts(&voters(&["", "", "down"]), &short), [Code::NodeUnreachable]);
        assert_eq!(alerts(&voters(&["", "down", "down"]), &short), [Code::NoQuorum]);
    }

    #[test]
    fn two_voters_are_reported() {
        let is_reported = |count| of_two_voters(&voters(&vec![""; count])).is_some();
        assert_eq!([1, 2, 3].map(is_reported), [false, true, false]);
    }

    #[test]
    fn no_problem_hides_itself_or_a_more_severe_one() {
        for one in Code::ALL {
            for other in Code::ALL {
                let worst = alerts(&[], &[*one, *other]).first().map(|code| code.severity());
                assert_eq!(worst, Some(one.severity().min(other.severity())), "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn wrong_clocks_and_the_problems_of_earlier_releases_are_listed() {
        let mut nodes = voters(&["", "", ""]);
        nodes[1].clock_ms += 86_400_000;
        nodes[2].problems.push("an old text".to_owned());

        let lines = Vec::from_iter(problems(&nodes, Vec::new()).iter().map(Problem::line));
        assert!(lines[0].starts_with("node 2: its clock is 1day ahead;"), "{lines:?}");
        assert_eq!(lines[1..], ["node 3: an old text"]);
    }
}
