//! Finds the health problems of backends: those that this node observes, and those that the catalog shows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytesize::ByteSize;
use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::stored_operation::{StoredOperation, StoredOperationKind};
use vaultaire_proto::row::{BackendRow, ClusterStatus, CopyPolicy, NodePhase};
use vaultaire_proto::{Catalog, Consistency, NodeId};
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::registry::Registry;

use super::missing::MissingBackends;
use crate::stored_operations;

/// The cluster-wide name of a backend, such as `hot@3`. The name of another node's disk already includes its node.
pub fn full_name(backend: &dyn Backend, node: NodeId) -> String {
    if backend.kind().is_of_node() && !backend.is_relayed() {
        return name_with_node(backend.name(), node);
    }
    backend.name().to_owned()
}

/// The problems of the backends that this node has configured, and of the clouds that it reaches through others.
pub fn of_node(
    node: NodeId,
    registry: &Registry,
    targets: &BackendSelector,
    absent: &MissingBackends,
) -> Vec<Problem> {
    let problem =
        |code, name: String, why| Problem::new(code, &name, format!("backend {name}: {why}"));

    // A relaying node does not see the failures of requests that it relays, unless it has failed itself.
    let has_all_nodes = targets.away().is_empty();
    let is_reported = |backend: &Arc<dyn Backend>| {
        !backend.is_relayed() || (has_all_nodes && !backend.kind().is_of_node())
    };

    let open = registry.all().into_iter().filter(is_reported).filter_map(|backend| {
        let condition = targets.condition(backend.id());
        let code = if condition.is_only_full { Code::BackendFull } else { Code::BackendFailed };
        let why = condition.problem.or_else(|| targets.failed_uploads.problem(backend.id()))?;
        Some(problem(code, full_name(&*backend, node), why))
    });
    open.chain(absent.all().into_iter().map(|(name, why)| problem(Code::BackendFailed, name, why)))
        .collect()
}

/// The problems that the metadata shows.
pub async fn of_cluster(proposer: &Proposer) -> Result<Vec<Problem>, Error> {
    let catalog = proposer.catalog();
    let mut problems = Vec::new();

    let status = queries::cluster_status(catalog, Consistency::Stale).await?;
    if status.deletions_wait_since().is_some() {
        let command = if status.unreconciled_since.is_some() {
            "cluster reconcile"
        } else {
            "cluster gc resume"
        };
        let message =
            format!("no space is freed and no disk is rebalanced until `vaultaire {command}`");
        problems.push(Problem::new(Code::DeletionsPaused, CLUSTER, message));
    }

    let now = proposer.clock().now();
    if let Some(end) = status.maintenance_end(now) {
        let minutes = end.since_ms(now).div_ceil(60_000);
        let message = format!("unreachable disks are not rebuilt for another {minutes} minute(s)");
        problems.push(Problem::with_next_step(Code::Maintenance, CLUSTER, &message));
    }

    let nodes = queries::nodes(catalog, Consistency::Stale).await?;
    let is_removed =
        |id| nodes.iter().any(|node| node.id == id && node.phase == NodePhase::Removed);
    let rows = queries::backends(catalog, Consistency::Stale).await?;
    for row in rows.iter().filter(|row| !row.state.is_gone() && row.node.is_some_and(is_removed)) {
        let name = full_backend(row);
        let message = format!(
            "the copies on disk {name} cannot be read, because its node was removed: join that machine again, \
             or run `vaultaire backend remove {name} --lost`"
        );
        problems.push(Problem::new(Code::DiskWithoutNode, &name, message));
    }

    let evacuations =
        stored_operations::all(proposer, Consistency::Stale, StoredOperationKind::Evacuation)
            .await?;
    if !evacuations.iter().any(StoredOperation::is_running) {
        let kept = rows.iter().filter(|row| row.keeps_garbage && !row.state.is_gone());
        problems.extend(BTreeSet::from_iter(kept.map(BackendRow::tier)).into_iter().map(|tier| {
            let message = format!(
                "tier {tier} frees no space until `vaultaire tier evacuate {tier} --to TIER` completes"
            );
            Problem::new(Code::DeletionsPaused, tier, message)
        }));
    }

    problems.extend(rows.iter().filter_map(|row| {
        let name = full_backend(row);
        let message = format!("disk {name}: {}", advice_if_failing(row)?);
        Some(Problem::new(Code::DiskFailing, &name, message))
    }));
    Ok(problems)
}

pub fn advice_if_failing(row: &BackendRow) -> Option<String> {
    let name = full_backend(row);

    (row.is_failing && !row.state.is_gone()).then(|| format!(
        "it does not keep data intact, and repair re-creates its copies on other disks where they have room. \
         Run `vaultaire backend remove {name} --lost`, and mount an empty disk in its place before you restart its node. \
         If you have fixed the cause, run `vaultaire backend activate {name}` instead"
    ))
}

/// Clouds with data that no node can use. `usable` has the backends that work for a responding node.
pub async fn of_unused_clouds(
    catalog: &dyn Catalog,
    usable: &BTreeSet<u32>,
) -> Result<Vec<Problem>, Error> {
    let mut clouds = queries::backends(catalog, Consistency::Stale).await?;
    clouds.retain(|row| row.node.is_none() && !row.state.is_gone() && !usable.contains(&row.id.0));
    if clouds.is_empty() {
        return Ok(Vec::new());
    }

    let live = queries::live_data(catalog, Consistency::Stale).await?;
    clouds.retain(|row| live.get(&row.id).is_some_and(|(blobs, _)| *blobs > 0));

    let problems = clouds.iter().map(|row| {
        let message = format!(
            "the objects in backend {0} cannot be read, because no running node can use it: restore \
             the access to it, or start a node whose configuration has a working section [backends.{0}]",
            row.name
        );
        Problem::new(Code::ObjectsUnavailable, &row.name, message)
    });
    Ok(problems.collect())
}

/// The problems of buckets that need more disks or failure domains than the default. Each node checks the default
/// itself.
pub fn of_bucket_policies(
    registry: &Registry,
    targets: &BackendSelector,
    policies: &[CopyPolicy],
) -> Option<Problem> {
    targets.check_room(registry, CopyPolicy::default()).ok()?;

    policies.iter().find_map(|policy| {
        let short = targets.check_room(registry, *policy).err()?;
        let message = format!(
            "buckets with a replication factor of {} refuse uploads: {short}",
            policy.count
        );
        Some(Problem::new(Code::WritesRefused, CLUSTER, message))
    })
}

/// Adds a breakdown of the used space to the problem of each full disk.
pub async fn explain_usage(
    catalog: &dyn Catalog,
    targets: &BackendSelector,
    problems: &mut [Problem],
) -> Result<(), Error> {
    if !problems.iter().any(|problem| problem.code == Code::BackendFull) {
        return Ok(());
    }
    let rows = queries::backends(catalog, Consistency::Stale).await?;
    let live = queries::live_data(catalog, Consistency::Stale).await?;
    let mut retention = retention(&queries::cluster_status(catalog, Consistency::Stale).await?);

    let buckets =
        queries::buckets(catalog, Consistency::Stale, None, String::new(), queries::PAGE).await?;
    if buckets.iter().any(|bucket| bucket.rules.has_site_replicas) {
        retention += ". The first figure includes the deleted versions that sites keep: `vaultaire site deleted` \
                      shows them, and `vaultaire site purge` frees them";
    }

    for problem in problems.iter_mut().filter(|problem| problem.code == Code::BackendFull) {
        let row =
            rows.iter().find(|row| !row.state.is_gone() && full_backend(row) == problem.subject);
        let Some((row, space)) = row.and_then(|row| Some((row, targets.condition(row.id).space?)))
        else {
            continue;
        };

        let live_bytes = live.get(&row.id).map_or(0, |(_, bytes)| *bytes);
        problem.message = format!(
            "{}. Objects, noncurrent versions and incomplete uploads use {}. Deleted data, backups, the reserve \
             and other files use {}. {retention}",
            problem.message,
            ByteSize::b(live_bytes),
            ByteSize::b(space.used_bytes().saturating_sub(live_bytes))
        );
    }
    Ok(())
}

fn retention(status: &ClusterStatus) -> String {
    if status.deletions_wait_since().is_some() {
        return "Deleting frees nothing while garbage collection is paused".to_owned();
    }
    if status.kept_for_backups_ms == 0 {
        return "Deleted data is erased after `gc.drain`".to_owned();
    }

    let kept = humantime::format_duration(Duration::from_millis(status.kept_for_backups_ms));
    format!(
        "Backups retain deleted data for {kept}: `vaultaire backup list` shows how much, and `vaultaire backup release` frees it"
    )
}
