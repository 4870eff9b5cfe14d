//! `vaultaire info`: asks every node for its state, and names those that do not answer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all, join5};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::command_level;
use vaultaire_data::backends::redundancy;
use vaultaire_data::members::node_reports::{NodeReply, ask_one, entries_behind, furthest};
use vaultaire_data::{buckets, functions, members};
use vaultaire_identity::{shares, users};
use vaultaire_keys::encryption::health::Fault;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{NodePhase, NodeRow};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::observe::status::StatusContext;

/// `info` must answer without a quorum too.
const WARNINGS_WAIT_MAX: Duration = Duration::from_secs(2);
const WARNINGS_PER_SUBJECT_MAX: usize = 50;

handlers! {
    context: StatusContext;
    GetInfoRequest => info, reads;
    ListWarningsRequest => list_warnings, reads;
}

async fn info(
    ctx: &StatusContext,
    _: admin::GetInfoRequest,
) -> Result<admin::GetInfoResponse, Error> {
    let rows = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;
    let rows: Vec<NodeRow> =
        rows.into_iter().filter(|row| row.phase != NodePhase::Removed).collect();
    // Errors are ignored: a gateway may ask an older node, which does not know this query.
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale);
    let status = command_level::answer(status);
    let replies = join_all(rows.iter().map(|row| ask_one(&ctx.members, row.id)));
    let (replies, status) = join(replies, status).await;
    let furthest = furthest(&replies);
    let counted = replies.iter().flatten().filter_map(|reply| reply.redundancy.as_ref());
    let counts: BlobCounts = counted.map(BlobCounts::from_wire).sum();
    let nodes = rows.iter().zip(replies).map(|(row, reply)| to_proto(row, reply, &furthest));
    let status = status.unwrap_or_default();
    Ok(admin::GetInfoResponse {
        nodes: nodes.collect(),
        deletions_paused_since_ms: status.deletions_wait_since().map(|at| at.0),
        has_unknown: status.unknown_since.is_some(),
        redundancy: Some(admin::Redundancy {
            scanned_shards: counts.shards,
            shards: ctx.proposer.catalog().cluster().shards.into(),
            blobs_by_disks: counts.by_disks.to_vec(),
            blobs_in_clouds: counts.in_stores,
        }),
    })
}

/// Separate from `info`, which the console polls.
async fn list_warnings(
    ctx: &StatusContext,
    _: admin::ListWarningsRequest,
) -> Result<admin::ListWarningsResponse, Error> {
    let (backups, disks, functions, policies, links) = join5(
        bounded("backups", backup_warnings(ctx)),
        bounded("disks", disk_warnings(ctx)),
        bounded("functions", functions::warnings(&ctx.proposer)),
        bounded("policies", users::warnings(&ctx.proposer)),
        bounded("share links", shares::warnings(&ctx.identity)),
    )
    .await;

    let tokens = ctx.key_health.messages(Fault::TokenExpiring);
    Ok(admin::ListWarningsResponse {
        warnings: [backups, disks, tokens, functions, policies, links].concat(),
    })
}

/// Includes those of the other nodes.
async fn backup_warnings(ctx: &StatusContext) -> Result<Vec<String>, Error> {
    let mut warnings = ctx.members.backups.warnings().await?;

    let mut others = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;
    others.retain(|row| row.phase != NodePhase::Removed && row.id != ctx.members.node);
    let ask =
        |row: &NodeRow| tokio::time::timeout(WARNINGS_WAIT_MAX / 2, ask_one(&ctx.members, row.id));
    let replies = join_all(others.iter().map(ask)).await;

    for (row, reply) in others.iter().zip(replies) {
        let texts = match reply {
            Ok(Ok(report)) => report.backup_warnings,
            Ok(Err(_)) | Err(_) => vec![
                "the state of its backups is unknown, because it did not respond in time; run `vaultaire backup list` there".to_owned(),
            ],
        };
        warnings.extend(texts.iter().map(|text| format!("node {} ({}): {text}", row.id, row.name)));
    }
    Ok(warnings)
}

/// Where objects have less redundancy than the configuration suggests.
async fn disk_warnings(ctx: &StatusContext) -> Result<Vec<String>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let mut warnings = redundancy::shared_devices(&rows);

    let now = ctx.proposer.clock().now();
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale).await?;
    if let Some(end) = status.maintenance_end(now) {
        let minutes = (end.0 - now.0).div_ceil(60_000);
        warnings.push(format!(
            "unreachable disks are not rebuilt for another {minutes} minute(s); `vaultaire backend maintenance 0s` \
             ends the maintenance window"
        ));
    }

    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;
    let is_removed =
        |id| nodes.iter().any(|node| node.id == id && node.phase == NodePhase::Removed);
    for row in rows.iter().filter(|row| !row.state.is_gone() && row.node.is_some_and(is_removed)) {
        let name = full_backend(row);
        warnings.push(format!(
            "the copies on disk {name} cannot be read, because its node was removed: join that machine again, \
             or run `vaultaire backend remove {name} --lost`"
        ));
    }

    if let Some(tier) = ctx.backends.targets.hot_tier() {
        let buckets = buckets::all(&ctx.proposer).await?;
        warnings.extend(buckets.iter().filter_map(|row| redundancy::shortfall(&rows, &tier, row)));
    }
    Ok(warnings)
}

async fn bounded(
    subject: &str,
    check: impl Future<Output = Result<Vec<String>, Error>>,
) -> Vec<String> {
    let mut warnings = match tokio::time::timeout(WARNINGS_WAIT_MAX, check).await {
        Ok(Ok(warnings)) => warnings,
        Ok(Err(error)) => vec![format!("{subject} could not be checked: {error}")],
        Err(_) => vec![format!("{subject} could not be checked in time")],
    };

    if let omitted @ 1.. = warnings.len().saturating_sub(WARNINGS_PER_SUBJECT_MAX) {
        warnings.truncate(WARNINGS_PER_SUBJECT_MAX);
        warnings.push(format!("{omitted} more warnings about {subject} are not shown"));
    }
    warnings
}

fn to_proto(row: &NodeRow, reply: NodeReply, furthest: &BTreeMap<u32, u64>) -> admin::NodeInfo {
    let (report, error) = match reply {
        Ok(report) => (report, String::new()),
        Err(why) => (wire::DescribeResponse::default(), why),
    };
    let behind_entries = entries_behind(&report, furthest);
    let leads = report.groups.iter().filter(|state| state.leads);
    admin::NodeInfo {
        name: format!("{}{}", names::NODES, row.id),
        node_name: row.name.clone(),
        role: members::role_of(row).into(),
        phase: members::phase_of(row).into(),
        zone: row.zone.clone(),
        region: row.region.clone(),
        version: report.version,
        uptime_ms: report.uptime_ms,
        leads: leads.map(|state| format!("{}{}", names::GROUPS, state.group)).collect(),
        term: report.groups.iter().map(|state| state.term).max().unwrap_or_default(),
        behind_entries,
        disk_free_bytes: report.disk_free_bytes,
        disk_total_bytes: report.disk_total_bytes,
        error,
        clock_ms: report.clock_ms,
        problems: report.problems,
    }
}
