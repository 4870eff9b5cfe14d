//! `vaultaire info`: asks every node for its state, and lists the cluster's problems.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join, join_all, join4};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level;
use vaultaire_data::backends::{health as backend_health, redundancy};
use vaultaire_data::members::node_reports::{NodeReply, ask_one, entries_behind, furthest};
use vaultaire_data::{buckets, functions, members, region_clients};
use vaultaire_identity::{corrections, shares, users};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::row::{BackendRow, NodePhase, NodeRow};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{Consistency, NodeId};
use vaultaire_router::place::Redundancy;
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{self, Board, Problem};
use vaultaire_runtime::{admin, handlers};

use crate::observe::broken_links;
use crate::observe::monitor::ClusterCheck;
use crate::observe::status::StatusContext;
use crate::observe::tolerance::{self, Evidence};

/// `info` must answer without a quorum too.
const WARNINGS_WAIT_MAX: Duration = Duration::from_secs(2);
const WARNINGS_PER_SUBJECT_MAX: usize = 50;

handlers! {
    context: StatusContext;
    GetInfoRequest => info, reads;
    ListWarningsRequest => list_warnings, reads;
}

/// Keeps the health in this node's metrics up to date.
pub async fn step(ctx: &StatusContext, board: &Board) {
    if ctx.monitor.is_configuration_due() {
        check_configuration(ctx).await;
    }
    let checked = check_cluster(ctx).await.ok();

    if let Some(ClusterCheck { info, .. }) = &checked {
        let has_quorum = info.problems.iter().all(|one| one.code != Code::NoQuorum.name());
        board.set("health", ctx.monitor.silent_nodes.lock().update(&info.nodes, has_quorum));
    }
    *ctx.monitor.cluster.lock() = checked;
}

async fn info(
    ctx: &StatusContext,
    _: admin::GetInfoRequest,
) -> Result<admin::GetInfoResponse, Error> {
    Ok(check_cluster(ctx).await?.info)
}

async fn check_cluster(ctx: &StatusContext) -> Result<ClusterCheck, Error> {
    let rows = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;
    let has_shrunk = rows.iter().any(|row| row.phase == NodePhase::Removed);
    let rows: Vec<NodeRow> =
        rows.into_iter().filter(|row| row.phase != NodePhase::Removed).collect();
    // Errors are ignored: a gateway may ask an older node, which does not know this query.
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale);
    let status = command_level::answer(status);
    let replies = join_all(rows.iter().map(|row| ask_one(&ctx.members, row.id)));
    let (replies, status) = join(replies, status).await;
    let status = status.unwrap_or_default();
    let furthest = furthest(&replies);
    let counted = replies.iter().flatten().filter_map(|reply| reply.redundancy.as_ref());
    let counted_backends =
        BTreeSet::from_iter(counted.clone().flat_map(|one| one.reachable_backends.clone()));
    let counts: BlobCounts = counted.map(BlobCounts::from_wire).sum();

    let usable_backends = usable_backends(&replies);

    let mut reported = ctx.monitor.configuration();
    for (row, reply) in rows.iter().zip(&replies) {
        let own = reply.iter().flat_map(|report| &report.health);
        reported.extend(own.map(|problem| Problem::from_wire(row.id, problem)));
    }
    reported.extend(backup_schedule_problem(&rows, &replies, status.kept_for_backups_ms));

    let nodes = Vec::from_iter(
        rows.iter().zip(replies).map(|(row, reply)| to_proto(row, reply, &furthest)),
    );
    broken_links::drop_known(&mut reported, &nodes, ctx.node);
    reported.extend(health::cluster::of_two_voters(&nodes).filter(|_| has_shrunk));

    let check = async {
        if let Some(usable) = &usable_backends {
            reported
                .extend(backend_health::of_unused_clouds(ctx.proposer.catalog(), usable).await?);
        }
        check_metadata(ctx, &nodes, counts, &counted_backends, &mut reported).await
    };
    let checked = bounded("the cluster", check).await;
    let (tolerance, is_complete) = checked.unwrap_or_else(|problem| {
        reported.push(problem);
        (Vec::new(), false)
    });

    let info = admin::GetInfoResponse {
        problems: health::cluster::problems(&nodes, reported)
            .iter()
            .map(Problem::to_admin)
            .collect(),
        tolerance,
        nodes,
        deletions_paused_since_ms: status.deletions_wait_since().map(|at| at.0),
        has_unknown: status.unreconciled_since.is_some(),
        redundancy: Some(admin::Redundancy {
            scanned_shards: counts.shards,
            shards: ctx.proposer.catalog().cluster().shards.into(),
            blobs_by_disks: counts.by_disks.to_vec(),
            blobs_in_clouds: counts.in_stores,
        }),
    };
    Ok(ClusterCheck { info, is_complete })
}

fn backup_schedule_problem(
    rows: &[NodeRow],
    replies: &[NodeReply],
    kept_ms: u64,
) -> Option<Problem> {
    let schedules = rows.iter().zip(replies).filter_map(|(row, reply)| {
        Some((row.id, reply.as_ref().ok()?.backup_schedule.as_deref()?))
    });
    health::backup_schedules::problem(&Vec::from_iter(schedules), kept_ms)
}

/// The backends that work for some node. `None` if an earlier release does not report its own.
fn usable_backends(replies: &[NodeReply]) -> Option<BTreeSet<u32>> {
    let reports = replies.iter().flatten();
    let is_known = reports.clone().all(|report| report.command_level >= PLACEMENT_LEVEL);
    is_known.then(|| reports.flat_map(|report| report.own_backends.clone()).collect())
}

/// Adds the problems that the metadata shows. Returns which failures the data would survive, and whether the repair
/// scans have counted the blobs without the failed disks.
async fn check_metadata(
    ctx: &StatusContext,
    nodes: &[admin::NodeInfo],
    blobs: BlobCounts,
    counted_backends: &BTreeSet<u32>,
    problems: &mut Vec<Problem>,
) -> Result<(Vec<admin::FailureTolerance>, bool), Error> {
    let catalog = ctx.proposer.catalog();
    let targets = &ctx.backends.targets;
    let registry = &ctx.backends.registry;

    problems.extend(ctx.members.backups.cluster_problems().await?);
    problems.extend(backend_health::of_cluster(&ctx.proposer).await?);
    backend_health::explain_usage(catalog, targets, problems).await?;

    let (weakest, in_use) = {
        let mut policies = ctx.monitor.policies.lock().await;
        (policies.weakest(catalog).await?, policies.in_use())
    };
    problems.extend(backend_health::of_bucket_policies(registry, targets, &in_use));

    // Repair scans notice a failure a few seconds late, and always count a cloud backend as reachable.
    let has_failed = |row: &BackendRow| {
        let is_its_node =
            |node: &&admin::NodeInfo| row.node.is_some_and(|id| node.name == node_name(id));
        nodes.iter().filter(is_its_node).any(|node| !node.error.is_empty())
            || problems
                .iter()
                .any(|one| one.code == Code::BackendFailed && one.subject == full_backend(row))
    };
    let backends = queries::backends(catalog, Consistency::Stale).await?;

    let is_scan_current = blobs.current_shards >= catalog.cluster().shards.into();
    let is_counted = backends
        .iter()
        .filter(|row| row.node.is_some() && !row.state.is_gone() && has_failed(row))
        .all(|row| is_scan_current && !counted_backends.contains(&row.id.0));

    let mut has_copies_on_failing_disk = false;
    for row in backends.iter().filter(|row| row.is_failing && !row.state.is_gone()) {
        has_copies_on_failing_disk |=
            queries::live_data_of(catalog, Consistency::Stale, row.id).await?.0 > 0;
    }

    let evidence = Evidence {
        blobs,
        shards: catalog.cluster().shards.into(),
        new_objects: targets.redundancy_of_new_objects(registry, weakest),
        metadata: metadata_redundancy(ctx, nodes).await?,
        has_doubtful_backend: has_copies_on_failing_disk
            || backends.iter().any(|row| {
                (has_failed(row) || row.state.is_gone()) && counted_backends.contains(&row.id.0)
            }),
        is_unreconciled: queries::cluster_status(catalog, Consistency::Stale)
            .await?
            .unreconciled_since
            .is_some(),
        has_remotes: region_clients::takes_part(catalog).await?,
        problems,
    };
    Ok((evidence.tolerance(), is_counted))
}

async fn metadata_redundancy(
    ctx: &StatusContext,
    nodes: &[admin::NodeInfo],
) -> Result<Redundancy, Error> {
    let backups = &ctx.members.backups;
    let mut redundancy = tolerance::of_voters(nodes);

    redundancy.devices += usize::from(backups.has_mirror_on_other_device());
    redundancy.is_in_cloud = backups.has_cloud_backups().await?;
    Ok(redundancy)
}

/// Unlike `info`, which the console polls, this checks the configuration again.
async fn list_warnings(
    ctx: &StatusContext,
    _: admin::ListWarningsRequest,
) -> Result<admin::ListWarningsResponse, Error> {
    check_configuration(ctx).await;

    let mut problems = info(ctx, admin::GetInfoRequest {}).await?.problems;
    problems.retain(|problem| Problem::from_admin(problem).is_warning());
    let warnings = problems.iter().map(|problem| Problem::from_admin(problem).line()).collect();
    Ok(admin::ListWarningsResponse { warnings, problems })
}

async fn check_configuration(ctx: &StatusContext) {
    let (disks, functions, policies, links) = join4(
        warnings_about("disks", disk_warnings(ctx)),
        warnings_about("functions", functions::warnings(&ctx.proposer)),
        warnings_about("policies", policy_warnings(ctx)),
        warnings_about("share links", shares::warnings(&ctx.identity)),
    )
    .await;
    ctx.monitor.set_configuration([disks, functions, policies, links].concat());
}

async fn policy_warnings(ctx: &StatusContext) -> Result<Vec<String>, Error> {
    let mut warnings = users::warnings(&ctx.proposer).await?;
    warnings.extend(corrections::warnings(&ctx.identity).await?);
    warnings.extend(ctx.identity.token.warning());
    Ok(warnings)
}

/// Warns where objects have less redundancy than the configuration suggests.
async fn disk_warnings(ctx: &StatusContext) -> Result<Vec<String>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let mut warnings = redundancy::shared_devices(&rows);

    if let Some(tier) = ctx.backends.targets.hot_tier() {
        let buckets = buckets::all(&ctx.proposer).await?;
        warnings.extend(buckets.iter().filter_map(|row| redundancy::shortfall(&rows, &tier, row)));

        let wants_several = buckets.iter().any(|row| row.copies.unwrap_or_default().count > 1);
        let tiers = ctx.backends.targets.tiers();
        let shrunk = tiers.iter().filter_map(|tier| {
            redundancy::last_disk(&rows, tier).or_else(|| redundancy::last_node(&rows, tier))
        });
        warnings.extend(shrunk.filter(|_| wants_several));
    }
    Ok(warnings)
}

async fn warnings_about(
    subject: &str,
    check: impl Future<Output = Result<Vec<String>, Error>>,
) -> Vec<Problem> {
    let mut warnings = match bounded(subject, check).await {
        Ok(warnings) => warnings,
        Err(problem) => return vec![problem],
    };

    if let omitted @ 1.. = warnings.len().saturating_sub(WARNINGS_PER_SUBJECT_MAX) {
        warnings.truncate(WARNINGS_PER_SUBJECT_MAX);
        warnings.push(format!("{omitted} more warnings about {subject} are not shown"));
    }
    warnings.into_iter().map(|text| Problem::new(Code::Configuration, subject, text)).collect()
}

async fn bounded<T>(
    subject: &str,
    check: impl Future<Output = Result<T, Error>>,
) -> Result<T, Problem> {
    let message = match tokio::time::timeout(WARNINGS_WAIT_MAX, check).await {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(error)) => format!("{subject} could not be checked: {error}"),
        Err(_) => format!("{subject} could not be checked in time"),
    };
    Err(Problem::new(Code::CheckFailed, subject, message))
}

fn node_name(node: NodeId) -> String {
    format!("{}{node}", names::NODES)
}

fn to_proto(row: &NodeRow, reply: NodeReply, furthest: &BTreeMap<u32, u64>) -> admin::NodeInfo {
    let (report, error) = match reply {
        Ok(report) => (report, String::new()),
        Err(why) => (wire::DescribeResponse::default(), why),
    };
    let behind_entries = entries_behind(&report, furthest);
    let leads = report.groups.iter().filter(|state| state.leads);
    admin::NodeInfo {
        name: node_name(row.id),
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
