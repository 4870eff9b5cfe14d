//! Alarms about nodes and backends. One failure is reported many times: by each disk of a dead node, and
//! by each node that uses a failed backend. This module groups those reports by cause.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use vaultaire_data::decommission::losses;
use vaultaire_proto::BackendId;
use vaultaire_runtime::admin::{Backend, BackendState, MemberRole, NodeInfo};

use crate::html::parts::named_link;
use crate::html::words::bare;
use crate::pages::alarms::{Alarm, Impact, open};
use crate::problem::Problem;
use crate::visit::Visit;

/// How long the page searches the metadata for objects without a reachable copy.
const SEARCH_MAX: Duration = Duration::from_secs(3);

struct Outage<'a> {
    alarm: Alarm,
    backends: Vec<&'a Backend>,
}

pub async fn alarms(visit: &Visit<'_>, nodes: &[NodeInfo], backends: &[Backend]) -> Vec<Alarm> {
    let mut outages = by_cause(nodes, backends);
    if outages.iter().all(|outage| outage.backends.is_empty()) {
        return outages.into_iter().map(|outage| outage.alarm).collect();
    }

    let reachable = losses::answering(&visit.console.admin.decommission).await;
    let deadline = Instant::now() + SEARCH_MAX;
    for outage in &mut outages {
        if outage.backends.is_empty() {
            continue;
        }

        let search = impact(visit, &outage.backends, &reachable);
        match timeout_at(deadline, search).await {
            Ok(Ok(impact)) => outage.alarm.impact = impact,
            Ok(Err(problem)) => outage.alarm.details.push(problem.message),
            Err(_) => outage.alarm.details.push(format!(
                "Checking for other copies takes too long for this page. Run `vaultaire backend losses` for {}.",
                names(&outage.backends)
            )),
        }
    }
    outages.into_iter().map(|outage| outage.alarm).collect()
}

async fn impact(
    visit: &Visit<'_>,
    backends: &[&Backend],
    reachable: &BTreeSet<BackendId>,
) -> Result<Impact, Problem> {
    let has_failed = |backend: &&&Backend| {
        backend.state() == BackendState::Lost || !reachable.contains(&BackendId(backend.backend_id))
    };
    let failed: Vec<_> =
        backends.iter().filter(has_failed).map(|backend| BackendId(backend.backend_id)).collect();
    if failed.is_empty() {
        return Ok(Impact::Reachable);
    }

    let _turn = visit.turn_to_scan().await?;
    let only_copies =
        losses::only_copies(&visit.console.admin.decommission, &failed, reachable).await?;
    Ok(if only_copies.blobs == 0 { Impact::Redundant } else { Impact::NoReachableCopy })
}

fn by_cause<'a>(nodes: &[NodeInfo], backends: &'a [Backend]) -> Vec<Outage<'a>> {
    let dead: Vec<_> = nodes.iter().filter(|node| !node.error.is_empty()).collect();
    let mut outages: Vec<_> = dead.iter().map(|node| of_dead_node(node, nodes, backends)).collect();

    let mut reports: Vec<(&NodeInfo, &str)> = nodes
        .iter()
        .flat_map(|node| node.problems.iter().map(move |problem| (node, problem.as_str())))
        .collect();

    for backend in backends {
        let mut reasons = BTreeSet::from([backend.problem.as_str()]);
        reports.retain(|(node, report)| {
            let reason = reason_for(backend, node, report);
            reasons.extend(reason);
            reason.is_none()
        });
        reasons.remove("");

        if !dead.iter().any(|node| is_on(backend, node)) {
            outages.extend(of_backend(backend, reasons));
        }
    }

    // The leader of each shard counts the missing copies that a failure has left.
    if let [outage] = outages.as_mut_slice() {
        let consequences = reports.extract_if(.., |(_, report)| counts_blobs(report));
        outage.alarm.details.extend(consequences.map(|(_, report)| report.to_owned()));
    }

    outages.extend(of_reports(&reports));
    outages
}

fn of_dead_node<'a>(node: &NodeInfo, nodes: &[NodeInfo], backends: &'a [Backend]) -> Outage<'a> {
    let backends: Vec<_> = backends.iter().filter(|backend| is_on(backend, node)).collect();
    let title = format!("Node {} is unreachable", node.node_name);
    let impact =
        if node.role() == MemberRole::Gateway { Impact::Unaffected } else { Impact::Unknown };
    let mut alarm = Alarm::new(title, impact, open("/storage", "View nodes and disks"));

    let voters: Vec<_> = nodes.iter().filter(|node| node.role() == MemberRole::Voter).collect();
    let online = voters.iter().filter(|node| node.error.is_empty()).count();
    let quorum = voters.len() / 2 + 1;
    alarm.details.push(format!(
        "{online} of {} voters are online, and a quorum needs {quorum}.",
        voters.len()
    ));

    if !backends.is_empty() {
        alarm.details.push(format!("Backends on this node: {}.", names(&backends)));
    }
    Outage { alarm: alarm.with_detail(&format!("Error: {}", node.error)), backends }
}

fn of_backend<'a>(backend: &'a Backend, reasons: BTreeSet<&str>) -> Option<Outage<'a>> {
    let name = bare(&backend.name);
    let title = if backend.state() == BackendState::Lost {
        format!("Backend {name} is lost, and its data is not fully re-replicated")
    } else if reasons.is_empty() {
        return None;
    } else {
        format!("Backend {name} is unhealthy")
    };

    let action = open(&named_link("/storage/backend", name), "Repair");
    let mut alarm = Alarm::new(title, Impact::Unknown, action);
    alarm.details.extend(reasons.into_iter().map(str::to_owned));
    Some(Outage { alarm, backends: vec![backend] })
}

/// Nodes that report the same problem share an alarm.
fn of_reports(reports: &[(&NodeInfo, &str)]) -> Vec<Outage<'static>> {
    let mut reporters = BTreeMap::<_, Vec<_>>::new();
    for (node, report) in reports {
        reporters.entry(*report).or_default().push(node.node_name.as_str());
    }

    let outage = |(report, nodes): (&str, Vec<&str>)| {
        let title = format!("Problem on {}", nodes.join(", "));
        let alarm = Alarm::new(title, Impact::Unknown, open("/storage", "View nodes and disks"));
        Outage { alarm: alarm.with_detail(report), backends: Vec::new() }
    };
    reporters.into_iter().map(outage).collect()
}

/// Nodes report a backend as `backend NAME: reason`. The name of a node's own disk may lack `@NODE`.
fn reason_for<'a>(backend: &Backend, node: &NodeInfo, report: &'a str) -> Option<&'a str> {
    let (name, reason) = report.strip_prefix("backend ")?.split_once(": ")?;
    let full_name = bare(&backend.full_name);

    (full_name == name || full_name == format!("{name}@{}", bare(&node.name))).then_some(reason)
}

/// Reports of missing copies begin with a number of blobs.
fn counts_blobs(report: &str) -> bool {
    report.starts_with(|first: char| first.is_ascii_digit()) && report.contains("blob")
}

fn is_on(backend: &Backend, node: &NodeInfo) -> bool {
    backend.node.is_some_and(|id| id.to_string() == bare(&node.name))
}

fn names(backends: &[&Backend]) -> String {
    backends.iter().map(|backend| bare(&backend.name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, error: &str, problems: &[&str]) -> NodeInfo {
        NodeInfo {
            name: format!("nodes/{id}"),
            node_name: format!("node-{id}"),
            error: error.to_owned(),
            problems: problems.iter().map(|problem| (*problem).to_owned()).collect(),
            ..NodeInfo::default()
        }
    }

    fn backend(name: &str, node: Option<u64>, problem: &str) -> Backend {
        let name = format!("backends/{name}");
        Backend {
            full_name: name.clone(),
            name,
            node,
            problem: problem.to_owned(),
            ..Backend::default()
        }
    }

    fn titles(nodes: &[NodeInfo], backends: &[Backend]) -> Vec<String> {
        by_cause(nodes, backends).into_iter().map(|outage| outage.alarm.title).collect()
    }

    #[test]
    fn a_dead_node_is_one_alarm() {
        let nodes = [node(1, "", &["5 blobs have too few copies"]), node(2, "refused", &[])];
        let backends = [backend("hot@2", Some(2), "away"), backend("cold@2", Some(2), "away")];

        assert_eq!(titles(&nodes, &backends), ["Node node-2 is unreachable"]);
    }

    #[test]
    fn reports_are_grouped_by_backend_and_none_is_dropped() {
        let nodes = [
            node(1, "", &["backend cloud: timeout", "certificate expired"]),
            node(2, "", &["backend cloud: refused", "backend hot: missing", "certificate expired"]),
        ];
        let backends = [
            backend("cloud", None, "timeout"),
            backend("hot@1", Some(1), ""),
            backend("hot@2", Some(2), ""),
        ];

        let expected = [
            "Backend cloud is unhealthy",
            "Backend hot@2 is unhealthy",
            "Problem on node-1, node-2",
        ];
        assert_eq!(titles(&nodes, &backends), expected);
        assert_eq!(by_cause(&nodes, &backends)[0].alarm.details, ["refused", "timeout"]);
    }
}
