//! `vaultaire info`: every node of the cluster, as it describes itself, and what is wrong.

use std::time::Duration;

use serde_json::{Value, json};
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::clock::difference::Difference;
use vaultaire_data::backends::summary;
use vaultaire_proto::TimeMs;
use vaultaire_runtime::admin;

use crate::client::{Target, refused};
use crate::cluster::{phase_name, role_name};
use crate::gc;
use crate::output::{Output, all_bare, bare, bytes, table};

pub async fn run(target: Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let request = admin::GetInfoRequest {};
    let info = client.call(request).await?;
    let warnings = match client.try_call(&admin::ListWarningsRequest {}).await {
        Ok(answer) => answer.into_inner().warnings,
        // The node runs an earlier release.
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        Err(status) => return Err(refused(status)),
    };

    let paused = info.deletions_paused_since_ms;
    let value = json!({
        "nodes": info.nodes.iter().map(to_json).collect::<Vec<_>>(),
        "deletions_paused_since_ms": paused,
        "has_unknown": info.has_unknown,
        "warnings": warnings,
        "redundancy": info.redundancy.as_ref().map(redundancy_to_json),
    });
    let problems = problems(&info.nodes);
    output.print(&value, || {
        let paused = paused.map(|since_ms| match info.has_unknown {
            true => format!("\n{}", gc::UNKNOWN_KEPT),
            false => format!("\n{}", gc::paused_text(since_ms)),
        });
        // Without a quorum, the checks behind the warnings only time out.
        let shown = if lost_quorum(&info.nodes).is_empty() { &warnings[..] } else { &[] };
        let warnings: String =
            shown.iter().flat_map(|text| ["\nwarning: ", text.as_str()]).collect();
        let redundancy = info.redundancy.as_ref().map(summary::of_blobs);
        let redundancy = redundancy.map(|text| format!("\nredundancy: {text}")).unwrap_or_default();
        format!(
            "{}{redundancy}{problems}{warnings}{}",
            text(&info.nodes),
            paused.unwrap_or_default()
        )
    })?;
    match output {
        Output::People if !problems.is_empty() => {
            Err(Error::Found("the cluster has problems: see the lines below the table".to_owned()))
        }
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

/// A line for each thing that is wrong.
fn problems(nodes: &[admin::NodeInfo]) -> String {
    let problems = nodes.iter().flat_map(|node| {
        let all = std::iter::once(&node.error).chain(&node.problems);
        all.filter(|problem| !problem.is_empty())
            .map(|problem| format!("\nnode {}: {problem}", bare(&node.name)))
    });
    problems.chain([wrong_clocks(nodes), lost_quorum(nodes)]).collect()
}

fn lost_quorum(nodes: &[admin::NodeInfo]) -> String {
    let is_voter = |node: &&admin::NodeInfo| {
        node.role() == admin::MemberRole::Voter && node.phase() == admin::MemberPhase::Member
    };
    let voters = nodes.iter().filter(is_voter).count();
    let responding = nodes.iter().filter(is_voter).filter(|node| node.error.is_empty()).count();

    if voters == 0 || responding * 2 > voters {
        return String::new();
    }
    format!(
        "\nno quorum: {responding} of {voters} voters respond; start the other nodes. If they are permanently lost, use quorum recovery: see `vaultaire cluster recover --help`"
    )
}

/// A line for each node whose clock is far from those of the others.
fn wrong_clocks(nodes: &[admin::NodeInfo]) -> String {
    let clocks = || nodes.iter().filter(|node| node.clock_ms > 0);
    let mut times: Vec<TimeMs> = clocks().map(|node| TimeMs(node.clock_ms)).collect();
    times.sort_unstable();
    let Some(middle) = times.get(times.len().saturating_sub(1) / 2).copied() else {
        return String::new();
    };
    let differences =
        clocks().map(|node| (node, Difference::between(TimeMs(node.clock_ms), middle)));
    let wrong = differences.filter(|(_, difference)| difference.is_large());
    let line = |(node, difference): (&admin::NodeInfo, Difference)| {
        let node = bare(&node.name);
        format!("\nnode {node}: its clock is {difference}; correct the wrong clock, and enable NTP")
    };
    wrong.map(line).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_quorum_is_named() {
        let voter = |error: &str| admin::NodeInfo {
            role: admin::MemberRole::Voter.into(),
            phase: admin::MemberPhase::Member.into(),
            error: error.to_owned(),
            ..Default::default()
        };

        assert!(!problems(&[voter(""), voter(""), voter("down")]).contains("quorum"));
        let lost = problems(&[voter(""), voter("down"), voter("down")]);
        assert!(lost.contains("1 of 3 voters") && lost.contains("quorum recovery"), "{lost}");
    }

    #[test]
    fn a_clock_that_is_far_from_the_others_is_told() {
        let node = |name: &str, clock_ms| admin::NodeInfo {
            name: name.to_owned(),
            clock_ms,
            ..Default::default()
        };
        let now = 1_700_000_000_000;
        let nodes = [node("nodes/1", now), node("nodes/2", now + 86_400_000), node("nodes/3", now)];
        let warning = wrong_clocks(&nodes);
        assert!(warning.starts_with("\nnode 2: its clock is 1day ahead;"), "{warning}");
        assert_eq!(warning.lines().count(), 2, "{warning}");
        assert_eq!(wrong_clocks(&[node("nodes/1", now), node("nodes/2", 0)]), "");
        assert_eq!(wrong_clocks(&[]), "");
    }
}
