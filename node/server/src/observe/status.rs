//! The admin calls behind `vaultaire node status` and `vaultaire node workers`: the state of this node and its Raft
//! groups. They need no quorum, and show what this node has applied.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::TornTail;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::replica::{GroupMetrics, Role};
use vaultaire_data::backends;
use vaultaire_data::backends::BackendsContext;
use vaultaire_data::members::MembersContext;
use vaultaire_identity::users::IdentityContext;
use vaultaire_keys::encryption::{self, KeyRing};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BucketPhase;
use vaultaire_proto::row::events::Outbox;
use vaultaire_proto::{BucketName, Consistency, NodeId, UserId};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::workers::Workers;
use vaultaire_runtime::{admin, handlers};

use crate::observe::monitor::HealthMonitor;

/// Counting stops after this many pages, and the count is then a lower bound.
const PAGES_MAX: usize = 100;

/// What the reports about this node and the cluster need.
#[derive(Debug)]
pub struct StatusContext {
    pub proposer: Proposer,
    pub groups: Arc<Groups>,
    pub monitor: Arc<HealthMonitor>,
    pub workers: Arc<Workers>,
    pub node: NodeId,
    pub node_name: String,
    pub data_dir: PathBuf,
    /// The incomplete tail that start-up truncated from the journal.
    pub cut: Option<TornTail>,
    pub started: Instant,
    pub backends: Arc<BackendsContext>,
    pub members: Arc<MembersContext>,
    pub identity: Arc<IdentityContext>,
}

handlers! {
    context: StatusContext;
    GetStatusRequest => status, reads;
    ListWorkersRequest => workers, reads;
    RunWorkerRequest => run_worker, |request| Effect::on(&request.name).running_again();
}

async fn status(
    ctx: &StatusContext,
    _: admin::GetStatusRequest,
) -> Result<admin::GetStatusResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let cluster = catalog.cluster();
    let nodes = queries::nodes(catalog, Consistency::Stale).await?.len();
    let tables = ctx.data_dir.join("tables");
    let tables_bytes = tokio::task::spawn_blocking(move || folder_bytes(&tables)).await;
    let uptime = ctx.started.elapsed().as_millis();
    // A gateway may ask an older node, which does not support these two queries.
    let ring = encryption::read(&ctx.proposer, Consistency::Stale).await.ok();
    let outbox = outbox(ctx).await.unwrap_or_default();
    Ok(admin::GetStatusResponse {
        node: format!("{}{}", names::NODES, ctx.node),
        node_name: ctx.node_name.clone(),
        cluster_id: cluster.cluster.to_string(),
        generation: cluster.generation,
        region: cluster.region.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_ms: u64::try_from(uptime).unwrap_or(u64::MAX),
        groups: ctx.groups.metrics().iter().map(group).collect(),
        journal: Some(journal(ctx)),
        tables: Some(admin::Tables { size_bytes: tables_bytes.unwrap_or_default() }),
        backends: backends::all(&ctx.backends, Consistency::Stale).await?,
        counts: Some(counts(ctx).await?),
        nodes: u32::try_from(nodes).unwrap_or(u32::MAX),
        ring_key: ring.as_ref().map_or(0, KeyRing::newest),
        exported_ring_key: ring.map_or(0, |ring| ring.exported),
        events_waiting: outbox.waiting,
        events_lost: outbox.lost,
    })
}

async fn workers(
    ctx: &StatusContext,
    _: admin::ListWorkersRequest,
) -> Result<admin::ListWorkersResponse, Error> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let workers = ctx.workers.statuses().into_iter().map(|status| admin::Worker {
        name: status.name.to_owned(),
        pause_ms: millis(status.pause),
        steps: status.steps,
        panics: status.panics,
        last_step_ms: status.last_step.map(millis),
        busy_ms: status.busy_since.map(|since| millis(since.elapsed())),
    });
    let node = format!("{}{}", names::NODES, ctx.node);
    Ok(admin::ListWorkersResponse { node, workers: workers.collect() })
}

async fn run_worker(
    ctx: &StatusContext,
    request: admin::RunWorkerRequest,
) -> Result<admin::RunWorkerResponse, Error> {
    let Some(before) = ctx.workers.wake(&request.name) else {
        return Err(Error::Usage(format!(
            "this node has no worker named {:?}; `vaultaire node workers` lists the names",
            request.name
        )));
    };

    Ok(admin::RunWorkerResponse {
        node: format!("{}{}", names::NODES, ctx.node),
        step: before.next_step(),
        panics: before.panics,
    })
}

/// The total backlog of events for all webhooks.
async fn outbox(ctx: &StatusContext) -> Result<Outbox, Error> {
    let mut sum = Outbox::default();
    for shard in ctx.proposer.shards() {
        let outboxes = queries::outboxes(ctx.proposer.catalog(), Consistency::Stale, shard).await?;
        for (_, outbox) in outboxes {
            sum.waiting = sum.waiting.saturating_add(outbox.waiting);
            sum.lost = sum.lost.saturating_add(outbox.lost);
        }
    }
    Ok(sum)
}

fn group(metrics: &GroupMetrics) -> admin::Group {
    let role = match metrics.role {
        Role::Leader => admin::Role::Leader,
        Role::Follower => admin::Role::Follower,
        Role::Candidate => admin::Role::Candidate,
        Role::Learner => admin::Role::Learner,
        Role::Stopped => admin::Role::Shutdown,
    };
    // Raft numbers its entries from one: zero means that there is none yet.
    let some = |index: u64| (index > 0).then_some(index);
    admin::Group {
        name: format!("{}{}", names::GROUPS, metrics.group),
        role: role.into(),
        term: metrics.term,
        leader: metrics.leader.map(|id| format!("{}{id}", names::NODES)).unwrap_or_default(),
        last_index: some(metrics.last_log),
        committed_index: some(metrics.committed),
        applied_index: some(metrics.applied),
        purged_index: some(metrics.purged),
        snapshot_index: some(metrics.snapshot),
    }
}

fn journal(ctx: &StatusContext) -> admin::Journal {
    let stats = ctx.groups.journal();
    let (cut_bytes, cut_detail) = match &ctx.cut {
        Some(cut) => {
            (cut.bytes, format!("segment {}, offset {}: a torn tail", cut.segment, cut.offset))
        }
        None => (0, String::new()),
    };
    admin::Journal {
        syncs: stats.syncs,
        records: stats.records,
        segments: stats.segments,
        size_bytes: stats.live_bytes,
        cut_bytes,
        cut_detail,
    }
}

/// The bytes of all files below a folder; files that vanish while they are counted do not count.
fn folder_bytes(folder: &Path) -> u64 {
    let mut bytes = 0_u64;
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => folders.push(entry.path()),
                Ok(metadata) => bytes = bytes.saturating_add(metadata.len()),
                Err(_) => {}
            }
        }
    }
    bytes
}

/// Objects and bytes are exact, since the shards count them as they apply.
async fn counts(ctx: &StatusContext) -> Result<admin::Counts, Error> {
    let mut counts = admin::Counts::default();
    count_buckets(ctx, &mut counts).await?;
    let catalog = ctx.proposer.catalog();
    let stale = Consistency::Stale;
    let mut after: Option<UserId> = None;
    for _ in 0..PAGES_MAX {
        let page = queries::users(catalog, stale, after, queries::PAGE).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.id);
        counts.users += u64::try_from(page.len()).unwrap_or(u64::MAX);
    }
    let mut after: Option<String> = None;
    for _ in 0..PAGES_MAX {
        let page = queries::access_keys(catalog, stale, None, after, queries::PAGE).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.access_key.clone());
        counts.keys += u64::try_from(page.len()).unwrap_or(u64::MAX);
    }
    Ok(counts)
}

async fn count_buckets(ctx: &StatusContext, counts: &mut admin::Counts) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let stale = Consistency::Stale;
    let mut after: Option<BucketName> = None;
    for _ in 0..PAGES_MAX {
        let page = queries::buckets(catalog, stale, after, String::new(), queries::PAGE).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.name.clone());
        for bucket in page.iter().filter(|bucket| bucket.phase != BucketPhase::Deleted) {
            counts.buckets += 1;
            for shard in ctx.proposer.shards() {
                if let Some(held) = queries::shard_bucket(catalog, stale, shard, bucket.id).await? {
                    counts.objects = counts.objects.saturating_add(held.objects);
                    counts.size_bytes = counts.size_bytes.saturating_add(held.size_bytes);
                }
            }
        }
    }
    Ok(())
}
