//! `vaultaire info`: every node of the cluster, as it describes itself, and what is wrong.

use std::time::Duration;

use serde_json::{Value, json};
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_data::backends::summary;
use vaultaire_runtime::admin;
use vaultaire_runtime::health::code::Code as ProblemCode;
use vaultaire_runtime::health::{self, Problem};

use crate::client::{Target, refused};
use crate::output::cluster::{self, phase_name, role_name};
use crate::output::{Output, all_bare, bare, bytes, table};

pub async fn run(target: Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let (info, warnings) = tokio::join!(
        client.call(admin::GetInfoRequest {}),
        client.try_call(&admin::ListWarningsRequest {})
    );
    let info = info?;
    let warnings = match warnings {
        Ok(answer) => answer.into_inner(),
        // The node runs an earlier release.
        Err(status) if status.code() == Code::Unimplemented => {
            admin::ListWarningsResponse::default()
        }
        Err(status) => return Err(refused(status)),
    };

    let problems = errors(&info);
    let listed = problems.iter().map(Problem::to_admin).chain(warnings.problems);
    let warnings = warnings.warnings;

    let paused = info.deletions_paused_since_ms;
    let value = json!({
        "nodes": info.nodes.iter().map(to_json).collect::<Vec<_>>(),
        "deletions_paused_since_ms": paused,
        "has_unknown": info.has_unknown,
        "warnings": warnings,
        "problems": listed.map(problem_to_json).collect::<Vec<_>>(),
        "tolerance": info.tolerance.iter().map(tolerance_to_json).collect::<Vec<_>>(),
        "redundancy": info.redundancy.as_ref().map(redundancy_to_json),
    });
    output.print(&value, || {
        let paused = paused.map(|since_ms| match info.has_unknown {
            true => format!("\n{}", cluster::UNKNOWN_KEPT),
            false => format!("\n{}", cluster::paused_text(since_ms)),
        });
        // Without a quorum, the checks behind the warnings only time out.
        let has_quorum = problems.iter().all(|problem| problem.code != ProblemCode::NoQuorum);
        let shown = if has_quorum { &warnings[..] } else { &[] };
        let warnings: String =
            shown.iter().flat_map(|text| ["\nwarning: ", text.as_str()]).collect();
        let redundancy = info.redundancy.as_ref().map(summary::of_blobs);
        let redundancy = redundancy.map(|text| format!("\nredundancy: {text}")).unwrap_or_default();
        let tolerance: String = info
            .tolerance
            .iter()
            .flat_map(|one| ["\nsurvives the loss of ".to_owned(), summary::of_tolerance(one)])
            .collect();
        let problems: String =
            problems.iter().flat_map(|problem| ["\n".to_owned(), problem.line()]).collect();
        format!(
            "{}{redundancy}{tolerance}{problems}{warnings}{}",
            text(&info.nodes),
            paused.unwrap_or_default()
        )
    })?;
    match output {
        Output::People if !problems.is_empty() => Err(Error::Problem(
            "the cluster has problems: see the lines below the table".to_owned(),
        )),
        // Programs read `error` and `problems`, and take any other exit code for a failed call.
        Output::People | Output::Programs => Ok(()),
    }
}

fn text(nodes: &[admin::NodeInfo]) -> String {
    let rows = nodes.iter().map(|node| {
        let mut cells = vec![
            bare(&node.name).to_owned(),
            node.node_name.clone(),
            role_name(node.role()).to_owned(),
            phase_name(node.phase()).to_owned(),
        ];
        cells.extend(match node.error.is_empty() {
            true => [
                node.version.clone(),
                humantime::format_duration(Duration::from_secs(node.uptime_ms / 1000)).to_string(),
                all_bare(&node.leads).join(" "),
                node.term.to_string(),
                node.behind_entries.map_or_else(|| "-".to_owned(), |behind| behind.to_string()),
                format!("{} of {}", bytes(node.disk_free_bytes), bytes(node.disk_total_bytes)),
            ],
            false => ["-", "unreachable", "-", "-", "-", "-"].map(str::to_owned),
        });
        cells
    });
    let header = [
        "NODE",
        "NAME",
        "ROLE",
        "STATE",
        "VERSION",
        "UPTIME",
        "LEADER OF",
        "TERM",
        "LAG",
        "DISK FREE",
    ];
    table(&header, rows)
}

/// The problems that are more severe than warnings.
fn errors(info: &admin::GetInfoResponse) -> Vec<Problem> {
    // A node of an earlier release has no list.
    if info.problems.is_empty() {
        return health::cluster::problems(&info.nodes, Vec::new());
    }
    info.problems.iter().map(Problem::from_admin).filter(|problem| !problem.is_warning()).collect()
}

fn problem_to_json(problem: admin::HealthProblem) -> Value {
    json!({
        "code": problem.code,
        "severity": problem.severity,
        "subject": problem.subject,
        "message": problem.message,
        "next_step": problem.next_step,
        "node": problem.node,
        "cause": problem.cause,
    })
}

fn tolerance_to_json(tolerance: &admin::FailureTolerance) -> Value {
    json!({ "failure": tolerance.failure, "survives": tolerance.survives, "reason": tolerance.reason })
}

fn redundancy_to_json(redundancy: &admin::Redundancy) -> Value {
    json!({
        "scanned_shards": redundancy.scanned_shards,
        "shards": redundancy.shards,
        "blobs_by_disks": redundancy.blobs_by_disks,
        "blobs_in_clouds": redundancy.blobs_in_clouds,
    })
}

fn to_json(node: &admin::NodeInfo) -> Value {
    json!({
        "node": bare(&node.name),
        "name": node.node_name,
        "role": role_name(node.role()),
        "state": phase_name(node.phase()),
        "zone": node.zone,
        "region": node.region,
        "version": node.version,
        "uptime_ms": node.uptime_ms,
        "leads": all_bare(&node.leads),
        "term": node.term,
        "behind_entries": node.behind_entries,
        "disk_free_bytes": node.disk_free_bytes,
        "disk_total_bytes": node.disk_total_bytes,
        "clock_ms": (node.clock_ms > 0).then_some(node.clock_ms),
        "problems": node.problems,
        "error": (!node.error.is_empty()).then_some(&node.error),
    })
}
