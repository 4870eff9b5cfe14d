//! Turns the errors in the cluster's health into alarms, one for each cause. For a failed node or backend,
//! it also searches for objects without another copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use vaultaire_data::decommission::losses;
use vaultaire_proto::BackendId;
use vaultaire_runtime::admin::{Backend, BackendState, MemberRole, NodeInfo};
use vaultaire_runtime::health::Problem as HealthProblem;
use vaultaire_runtime::health::cluster::id_of;
use vaultaire_runtime::health::code::Code;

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

pub async fn alarms(
    visit: &Visit<'_>,
    nodes: &[NodeInfo],
    backends: &[Backend],
    problems: &[HealthProblem],
) -> Vec<Alarm> {
    let mut outages = by_cause(nodes, backends, problems);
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

fn by_cause<'a>(
    nodes: &[NodeInfo],
    backends: &'a [Backend],
    problems: &[HealthProblem],
) -> Vec<Outage<'a>> {
    let dead: Vec<_> = nodes.iter().filter(|node| !node.error.is_empty()).collect();
    let mut outages: Vec<_> = dead.iter().map(|node| of_dead_node(node, nodes, backends)).collect();

    let is_of_dead_node = |problem: &HealthProblem| {
        problem.code == Code::NodeUnreachable && dead.iter().any(|node| id_of(node) == problem.node)
    };
    let mut reports = Vec::from_iter(problems.iter().filter(|problem| !is_of_dead_node(problem)));

    for backend in backends {
        let name = bare(&backend.full_name);
        let prefix = format!("backend {name}: ");
        let is_its = |one: &mut &HealthProblem| {
            matches!(one.code, Code::BackendFailed | Code::BackendFull) && one.subject == name
        };

        let mut reasons = BTreeSet::from([backend.problem.as_str()]);
        reasons.extend(
            reports.extract_if(.., is_its).map(|one| one.message.trim_start_matches(&prefix)),
        );
        reasons.remove("");

        if !dead.iter().any(|node| is_on(backend, node)) {
            outages.extend(of_backend(backend, reasons));
        }
    }

    // The alarm of an outage states its effect on the quorum and on the data.
    if let Some(outage) = outages.first_mut() {
        let is_effect = |one: &mut &HealthProblem| {
            one.cause.is_some() || matches!(one.code, Code::NoQuorum | Code::ObjectsUnavailable)
        };
        outage.alarm.details.extend(reports.extract_if(.., is_effect).map(HealthProblem::line));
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
fn of_reports(reports: &[&HealthProblem]) -> Vec<Outage<'static>> {
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for report in reports {
        lines.entry((report.code, report.subject.as_str())).or_default().push(report.line());
    }

    let outage = |((code, subject), details): ((Code, &str), Vec<String>)| {
        let title = format!("Problem in {subject}: {}", code.name().replace('_', " "));
        let has_no_copy = matches!(code, Code::ObjectsUnreadable | Code::ObjectsUnavailable);
        let impact = if has_no_copy { Impact::NoReachableCopy } else { Impact::Unknown };

        let alarm =
            Alarm { title, details, impact, action: open("/storage", "View nodes and disks") };
        Outage { alarm, backends: Vec::new() }
    };
    lines.into_iter().map(outage).collect()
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

    fn node(id: u64, error: &str) -> NodeInfo {
        NodeInfo {
            name: format!("nodes/{id}"),
            node_name: format!("node-{id}"),
            error: error.to_owned(),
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

    fn alarms(
        nodes: &[NodeInfo],
        backends: &[Backend],
        reported: &[(Code, &str, &str)],
    ) -> Vec<Alarm> {
        let reported = reported
            .iter()
            .map(|(code, subject, message)| HealthProblem::new(*code, subject, *message));
        let problems = vaultaire_runtime::health::cluster::problems(nodes, reported.collect());
        by_cause(nodes, backends, &problems).into_iter().map(|outage| outage.alarm).collect()
    }

    fn titles(alarms: &[Alarm]) -> Vec<&str> {
        alarms.iter().map(|alarm| alarm.title.as_str()).collect()
    }

    #[test]
    fn a_dead_node_is_one_alarm() {
        let nodes = [node(1, ""), node(2, "refused")];
        let backends = [backend("hot@2", Some(2), "away"), backend("cold@2", Some(2), "away")];
        let alarms = alarms(&nodes, &backends, &[(Code::CopiesMissing, "cluster", "5 blobs")]);

        assert_eq!(titles(&alarms), ["Node node-2 is unreachable"]);
    }

    #[test]
    fn reports_are_grouped_by_backend_and_none_is_dropped() {
        let backends = [
            backend("cloud", None, "timeout"),
            backend("hot@1", Some(1), ""),
            backend("hot@2", Some(2), ""),
        ];
        let reported = [
            (Code::BackendFailed, "cloud", "backend cloud: timeout"),
            (Code::BackendFailed, "cloud", "backend cloud: refused"),
            (Code::BackendFailed, "hot@2", "backend hot@2: missing"),
            (Code::KeyUnusable, "cluster", "sealed"),
            (Code::KeyUnusable, "cluster", "timeout"),
        ];
        let alarms = alarms(&[node(1, ""), node(2, "")], &backends, &reported);

        let expected = [
            "Backend cloud is unhealthy",
            "Backend hot@2 is unhealthy",
            "Problem in cluster: key unusable",
        ];
        assert_eq!(titles(&alarms), expected);
        assert_eq!(alarms[0].details, ["refused", "timeout"]);
    }
}
