//! Checks and commits the state changes that retire a backend: draining it, declaring it lost, and removing it. Also
//! retires the disks of a node that leaves. `repair` then moves the data.

use std::time::{Duration, SystemTime};

use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::catalog::commands::{Proposer, accepted, request_id};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries::{self, live_data_of};
use vaultaire_proto::row::lifecycle::LifecycleState;
use vaultaire_proto::row::{BackendRow, BackendState, Bucket};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{
    BackendId, Consistency, GroupId, NodeId, Operation, RequestId, Response, TimeMs,
};
use vaultaire_runtime::grpc::labels::short_backend;

use crate::backends::redundancy::DiskCount;
use crate::buckets;
use crate::decommission::needed_sources::NeededSources;
use crate::decommission::{DecommissionContext, losses, retained_losses};
use crate::lifecycle::scan::TieredRules;

const FRESH: Consistency = Consistency::Linearizable;
/// The time that the collector is given for the former copy of a moved blob. One that outlasts it counts as retained.
const COLLECTION_MS: u64 = 60 * 60 * 1000;

const STAYS_CONFIGURED: &str = "Garbage collection needs the backend in the configuration: put it back if you have \
                                removed it";

/// Sets the state of a backend. Returns once every shard knows it.
pub async fn set_state(
    proposer: &Proposer,
    backend: BackendId,
    state: BackendState,
    request: Option<RequestId>,
) -> Result<BackendRow, Error> {
    let request = request.unwrap_or_else(|| request_id("", "", ""));
    let operation = Operation::SetBackendState { backend, state };
    let answer = proposer.commit_as(request, GroupId::CONTROL, operation).await?;
    match accepted(&format!("backend {backend}"), answer)? {
        Response::Backend(row) => Ok(settle_backend(proposer.catalog(), row).await?),
        _ => Err(Error::UnexpectedAnswer { question: "set backend state" }),
    }
}

/// Checks whether a change is allowed. `apply` refuses most of this too, but gives no advice, and
/// does not know all shards.
pub async fn ensure_allowed(
    ctx: &DecommissionContext,
    row: &BackendRow,
    all: &[BackendRow],
    to: BackendState,
) -> Result<(), Error> {
    let name = short_backend(row, all);
    let refuse = |why: String| Err(Error::Unmet(format!("backend {name} {why}")));
    let is_drained = to == BackendState::Draining && row.state == BackendState::Active;
    if is_drained && is_archive(ctx, row).await? {
        let (blobs, _) = live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?;
        if blobs > 0 {
            return refuse(format!(
                "is an archive, and restoring its {blobs} blob(s) has a price: `vaultaire tier evacuate {} --to TIER --dry-run` shows it",
                row.tier()
            ));
        }
    }
    match (to, row.state) {
        (BackendState::Draining, BackendState::Active) => {
            let takes = |other: &BackendRow| {
                other.id != row.id && other.state == BackendState::Active && other.settled
            };
            match all.iter().any(takes) {
                true => ensure_room_for_copies(ctx, row, all, &name).await,
                false => refuse(
                    "is the only backend that accepts new objects; add another first".to_owned(),
                ),
            }
        }
        (BackendState::Removed, BackendState::Active) => refuse(format!(
            "is in use: move its data with `vaultaire backend drain {name}` first; if the data is \
             lost, run `vaultaire backend remove {name} --lost`"
        )),
        (BackendState::Removed, BackendState::Draining | BackendState::Lost) => {
            let (mut blobs, _) = live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?;
            if blobs == 0 && row.state == BackendState::Lost {
                blobs = NeededSources::on(ctx, row).await?.count;
            }

            match blobs {
                0 if row.state == BackendState::Draining => {
                    ensure_no_rule_needs(ctx, row, all, &name).await?;
                    ensure_dispensable(ctx, row, &name).await?;
                    ensure_reconciled(ctx, &name).await
                }
                0 => Ok(()),
                _ if row.state == BackendState::Lost => refuse(format!(
                    "had {blobs} blob(s) that have no copy elsewhere yet; `vaultaire backend \
                     losses {name}` lists those that the rebuild cannot copy. If it is a disk that \
                     can still be read, run `vaultaire backend recover {name} --from DIRECTORY`; \
                     otherwise delete or overwrite only those objects. The backend is then removed \
                     automatically"
                )),
                _ => refuse(format!(
                    "still holds {blobs} blob(s); wait until `vaultaire backend list` shows none"
                )),
            }
        }
        (BackendState::Active | BackendState::Draining, BackendState::Lost) => refuse(format!(
            "is permanently lost; a new disk in its place becomes a new backend when its node \
                 starts, and `vaultaire backend recover {name} --from DIRECTORY` reads the old one"
        )),
        _ => Ok(()),
    }
}

/// Rejects a drain that could never finish, because a bucket needs copies on more nodes or disks than would remain.
async fn ensure_room_for_copies(
    ctx: &DecommissionContext,
    row: &BackendRow,
    all: &[BackendRow],
    name: &str,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let takes_copies = |other: &&BackendRow| {
        other.id != row.id
            && other.state == BackendState::Active
            && (other.tier() == row.tier() || ctx.targets.takes_new_objects(other.tier()))
    };
    let others: Vec<&BackendRow> = all.iter().filter(takes_copies).collect();
    // A shared store provides its own redundancy.
    let has_store = others.iter().any(|other| other.node.is_none());
    if has_store || live_data_of(catalog, FRESH, row.id).await?.0 == 0 {
        return Ok(());
    }
    if row.node.is_none() {
        return ensure_nodes_for_cloud_data(ctx, DiskCount::of(others).nodes, name).await;
    }

    // The widest failure domain that disappears with this disk limits the number of copies.
    let with = DiskCount::of(others.iter().copied().chain([row]));
    let without = DiskCount::of(others);
    let (left, domain) = if row.disk.is_none() || without.nodes < with.nodes {
        (without.nodes, "node")
    } else if without.devices < with.devices {
        (without.devices, "disk")
    } else {
        (without.directories, "disk")
    };

    let mut after = None;
    loop {
        let page = queries::buckets(catalog, FRESH, after, String::new(), queries::PAGE).await?;
        let Some(last) = page.last() else { return Ok(()) };
        after = Some(last.name.clone());
        let wanted = |bucket: &Bucket| bucket.copies.map_or(0, |copies| copies.count);
        if let Some(bucket) = page.iter().find(|bucket| wanted(bucket) > left) {
            let (copies, bucket) = (wanted(bucket), &bucket.name);
            return Err(Error::Unmet(format!(
                "backend {name} cannot be drained: bucket {bucket} requires {copies} copies on \
                 different {domain}s, and without this disk only {left} {domain}(s) can store one. \
                 Add a {domain} to its tier, or run `vaultaire bucket copies {bucket} \
                 {left}`"
            )));
        }
    }
}

/// A copy in a cloud is replaced only by a full set of copies on different nodes. The buckets of its blobs are not known
/// without a scan, so this rejects the drain only if no bucket can have such a set.
async fn ensure_nodes_for_cloud_data(
    ctx: &DecommissionContext,
    nodes: u32,
    name: &str,
) -> Result<(), Error> {
    let buckets = buckets::all(&ctx.proposer).await?;
    let wanted = buckets.iter().map(|bucket| bucket.copies.unwrap_or_default().count);
    let Some(copies) = wanted.min().filter(|copies| *copies > nodes) else { return Ok(()) };

    Err(Error::Unmet(format!(
        "backend {name} cannot be drained: its objects need at least {copies} copies on different \
         nodes, and only {nodes} node(s) can store one. Add a node, or accept fewer copies: run \
         `vaultaire bucket copies BUCKET {nodes}` for each bucket with objects in this backend"
    )))
}

/// Without a backend in its tier, a lifecycle rule would queue moves that never end.
async fn ensure_no_rule_needs(
    ctx: &DecommissionContext,
    row: &BackendRow,
    all: &[BackendRow],
    name: &str,
) -> Result<(), Error> {
    let tier = row.tier();
    if all.iter().any(|other| other.id != row.id && other.tier() == tier && !other.state.is_gone())
    {
        return Ok(());
    }

    let catalog = ctx.proposer.catalog();
    for bucket in buckets::all(&ctx.proposer).await? {
        if bucket.rules.lifecycle == LifecycleState::Absent {
            continue;
        }

        let rules = queries::bucket_extras(catalog, FRESH, bucket.id).await?.lifecycle;
        if TieredRules::of(catalog, &ctx.targets, bucket.id, rules).await?.lead_to(tier) {
            return Err(Error::Unmet(format!(
                "backend {name} is the last one of tier {tier}, to which a lifecycle rule of bucket \
                 {} moves objects: remove that transition, or add another backend to the tier first",
                bucket.name
            )));
        }
    }
    Ok(())
}

/// A drain moves only the blobs that the metadata knows, and `reconcile` cannot see a removed backend.
async fn ensure_reconciled(ctx: &DecommissionContext, name: &str) -> Result<(), Error> {
    if queries::cluster_status(ctx.proposer.catalog(), FRESH).await?.unreconciled_since.is_none() {
        return Ok(());
    }
    Err(Error::Unmet(format!(
        "backend {name} may hold objects that the metadata does not know: keep it in the configuration \
         until you have completed `vaultaire cluster reconcile`"
    )))
}

/// Checks that nothing needs the garbage of a backend that has no live blobs.
async fn ensure_dispensable(
    ctx: &DecommissionContext,
    row: &BackendRow,
    name: &str,
) -> Result<(), Error> {
    let needed = NeededSources::on(ctx, row).await?;
    if needed.count > 0 {
        return Err(Error::Unmet(format!("backend {name} {}", needed.refusal(name))));
    }
    ensure_unneeded(ctx, row, name).await
}

/// Checks that no backup still refers to deleted objects on the backend, or to the former copies of moved ones.
async fn ensure_unneeded(
    ctx: &DecommissionContext,
    row: &BackendRow,
    name: &str,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let kept_ms = queries::cluster_status(catalog, FRESH).await?.kept_for_backups_ms;
    if kept_ms == 0 {
        return Ok(());
    }

    let now = ctx.proposer.clock().now();
    let expired = TimeMs(now.0.saturating_sub(kept_ms));
    let overdue = TimeMs(now.0.saturating_sub(COLLECTION_MS));
    let mut last: Option<TimeMs> = None;
    let mut is_retained = false;
    for shard in ctx.proposer.shards() {
        let reader = BulkReader { proposer: &ctx.proposer, shard, consistency: FRESH };
        last = last.max(reader.last_garbage_time(row.id).await?);

        if !is_retained {
            let retained = reader.retained_totals(row.id, overdue.max(expired)).await?;
            is_retained = retained.blobs > reader.garbage_totals(row.id, expired).await?.blobs;
        }
    }
    let Some(last) = last.filter(|last| *last > expired) else { return Ok(()) };

    let shown = |time: TimeMs| {
        humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_millis(time.0))
    };
    if is_retained {
        return Err(Error::Unmet(format!(
            "backend {name} holds data that backups refer to until {} at the latest: wait, or \
             release the data of deleted objects with `vaultaire backup release`. The former copies \
             of moved objects are deleted after `gc.drain`. {STAYS_CONFIGURED}",
            shown(last.plus_ms(kept_ms))
        )));
    }

    // Until then nothing is collected, so waiting would not help.
    ensure_reconciled(ctx, name).await?;
    Err(Error::Unmet(format!(
        "backend {name} still holds the former copies of moved objects: try again when garbage \
         collection has deleted them, shortly after {} (`gc.drain`). {STAYS_CONFIGURED}",
        shown(last)
    )))
}

async fn is_archive(ctx: &DecommissionContext, row: &BackendRow) -> Result<bool, Error> {
    let (_, tiers) = queries::tiers(ctx.proposer.catalog(), FRESH).await?;
    Ok(tiers.iter().any(|tier| tier.name == row.tier() && tier.archive_class().is_some()))
}

/// Checks that a backend may be declared lost. If it still responds, or holds the only copy of a blob, the caller must
/// accept the number of blobs that may be lost, because even an unreachable backend may return.
pub async fn ensure_lost(
    ctx: &DecommissionContext,
    row: &BackendRow,
    all: &[BackendRow],
    accepted_losses: Option<u64>,
) -> Result<(), Error> {
    let name = short_backend(row, all);
    let answering = losses::answering(ctx).await;
    let answers = || {
        format!("responds, so it is not lost: move its data with `vaultaire backend drain {name}`")
    };
    let mut doubt = match (answering.contains(&row.id), can_judge_silence(ctx, row)) {
        _ if row.is_failing => None,
        (true, _) => Some(answers()),
        (false, false) => Some(
            "is not configured on this node, or not found yet, so this node cannot tell whether \
             it is lost: use another node"
                .to_owned(),
        ),
        (false, true) => None,
    };
    let (blobs, _) = live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?;
    let sources = NeededSources::on(ctx, row).await?;
    if accepted_losses.is_some_and(|accepted| blobs + sources.count <= accepted) {
        // A backend cannot lose more than it holds. This saves a scan that may take hours.
        return Ok(());
    }

    let mut only = losses::only_copies(ctx, &[row.id], &answering).await?;
    if only.blobs == 0 && sources.count > accepted_losses.unwrap_or(0) {
        return Err(Error::Unmet(format!("backend {name} {}", sources.refusal(&name))));
    }
    only.add_sources(&sources);

    // Its node may have been restarted during the scan.
    if doubt.is_none() && !row.is_failing && losses::answering(ctx).await.contains(&row.id) {
        doubt = Some(answers());
    }
    if let Some(warning) = retained_losses::warning(ctx, &[row.id], &answering).await? {
        doubt.get_or_insert_with(|| format!("does not answer; {warning}"));
    }

    let is_allowed = match accepted_losses {
        Some(accepted) => only.blobs <= accepted,
        None => only.blobs == 0 && doubt.is_none(),
    };
    if is_allowed {
        return Ok(());
    }
    let state = match row.is_failing {
        true => format!("is failing, and `vaultaire backend drain {name}` may still save its data"),
        false => "does not answer".to_owned(),
    };
    let seen = doubt.unwrap_or(state);
    let lost = match only.blobs {
        0 => "use --accept-loss 0 to remove it anyway".to_owned(),
        blobs => format!(
            "{only}; `vaultaire backend losses {name}` lists the affected objects; --accept-loss \
             {blobs} removes it anyway, and only objects with another source are then repaired"
        ),
    };
    Err(Error::Unmet(format!("backend {name} {seen}; {lost}")))
}

/// Whether a lack of response means that a backend is gone: only if it is this node's disk, or this node knows it.
fn can_judge_silence(ctx: &DecommissionContext, row: &BackendRow) -> bool {
    row.node == Some(ctx.node)
        || ctx.registry.get(row.id).is_ok()
        || ctx.absent.why(row.id).is_some()
}

/// What happens to the disks of a node that is removed.
#[derive(Clone, Copy, Debug)]
pub enum DiskRemoval {
    /// They must be empty.
    Empty,
    /// They are lost, with at most this many blobs that have no copy elsewhere.
    Lost { accepted_losses: u64 },
}

/// Removes the disks of a node that leaves the cluster. If this fails, the node has to stay.
pub async fn abandon_disks(
    ctx: &DecommissionContext,
    node: NodeId,
    disks: DiskRemoval,
    validate_only: bool,
) -> Result<(), Error> {
    let rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    let own = rows.iter().filter(|row| row.node == Some(node) && !row.state.is_gone());
    let own: Vec<&BackendRow> = own.collect();
    match disks {
        DiskRemoval::Empty => {
            for row in &own {
                ensure_empty(ctx, row, &rows).await?;
            }
        }
        DiskRemoval::Lost { accepted_losses } => {
            ensure_copied(ctx, node, &own, accepted_losses).await?;
        }
    }
    if validate_only {
        return Ok(());
    }
    for row in own {
        let proposer = &ctx.proposer;
        match disks {
            DiskRemoval::Empty => {
                // A draining backend takes nothing new, so it stays empty if it is empty now.
                set_state(proposer, row.id, BackendState::Draining, None).await?;
                ensure_empty(ctx, row, &rows).await?;
                set_state(proposer, row.id, BackendState::Removed, None).await?;
            }
            DiskRemoval::Lost { .. } => {
                set_state(proposer, row.id, BackendState::Lost, None).await?;
            }
        }
    }
    Ok(())
}

async fn ensure_empty(
    ctx: &DecommissionContext,
    row: &BackendRow,
    all: &[BackendRow],
) -> Result<(), Error> {
    let (blobs, _) = live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?;
    let name = short_backend(row, all);
    if blobs == 0 {
        return ensure_dispensable(ctx, row, &name).await;
    }
    Err(Error::Unmet(format!(
        "its disk {name} holds {blobs} blob(s): move them with `vaultaire backend drain {name} \
         --wait` first; if the node is permanently lost, use --lost"
    )))
}

/// Checks that a node's disks hold the only copy of no more blobs than the caller accepts. The disks may still respond,
/// because a node that is named by its ID is unlikely to be removed by mistake.
async fn ensure_copied(
    ctx: &DecommissionContext,
    node: NodeId,
    own: &[&BackendRow],
    accepted_losses: u64,
) -> Result<(), Error> {
    let answering = losses::answering(ctx).await;
    let going: Vec<BackendId> = own.iter().map(|row| row.id).collect();
    let mut only = losses::only_copies(ctx, &going, &answering).await?;
    for row in own {
        only.add_sources(&NeededSources::beside(ctx, row, &going).await?);
    }

    if accepted_losses == 0
        && let Some(warning) = retained_losses::warning(ctx, &going, &answering).await?
    {
        return Err(Error::Unmet(format!(
            "on the disks of node {node}, {warning}; {} existing blob(s) have no other copy; \
             --accept-loss {} removes the node anyway",
            only.blobs,
            only.blobs.max(1)
        )));
    }
    if only.blobs <= accepted_losses {
        return Ok(());
    }
    Err(Error::Unmet(format!(
        "on the disks of node {node}, {only}; if the disks are reachable, move the data with \
         `vaultaire backend drain`; --accept-loss {} removes the node anyway, and only \
         `vaultaire backend recover` can then read the data from its disks",
        only.blobs
    )))
}
