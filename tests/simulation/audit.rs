//! The checks after all faults: every group serves on every node, all replicas have equal rows, the
//! rows keep their invariants, and the clients' histories are linearizable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use vaultaire_cluster::raft::members::TargetMembership;
use vaultaire_cluster::raft::replica::GroupMetrics;
use vaultaire_data::recovery::marks;
use vaultaire_proto::catalog::{ListedUpload, queries};
use vaultaire_proto::object::{Blob, Body, Location, TierAssignment, Version, VersionEntry};
use vaultaire_proto::row::{BackendState, BlobState};
use vaultaire_proto::state::upload::PART_NUMBER_MAX;
use vaultaire_proto::state::{invariants, snapshot};
use vaultaire_proto::{
    Answer, BackendId, BackendKey, BlobKey, Catalog, Consistency, GroupId, Query,
};
use vaultaire_storage::pack;

use super::bootstrap::{BUCKET, CLUSTER, COLD, SHARDS, TIERS};
use super::client::Clients;
use super::content;
use super::history::Event;
use super::linear::{self, Verdict};
use super::node::{Nodes, RunningNode};
use super::upload::uploads;
use super::world::World;

/// How long a healed cluster may take until all groups serve and all replicas are equal.
const CONVERGES_MAX: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

const POSITIONS_INTERVAL: Duration = Duration::from_millis(50);

/// How long it may take to read all objects through every node.
const READ_MAX: Duration = Duration::from_secs(60);

/// How long a barrier may take in a healthy cluster.
const BARRIER_MAX: Duration = Duration::from_secs(5);

/// How long it may take until no orphaned bytes are left. Epochs must be retired, closed and swept
/// twice, after the clocks have caught up with the stamped times.
const BYTES_MAX: Duration = Duration::from_secs(150);

/// How often to read a copy that comes damaged or not at all. Backends fail in one of twenty reads.
const READS_MAX: u32 = 12;

/// What buckets want if nobody says otherwise. Then any disk may go.
const COPIES_MIN: usize = 2;

/// More versions than a run writes.
const VERSIONS_MAX: usize = 10_000;

/// Lets the clients' objects be read and everything be checked in a cluster without faults, after all
/// other clients have ended. Returns how long the cluster took to converge.
pub async fn check_all(world: &World, nodes: &Nodes, clients: &Clients) -> Option<Duration> {
    let converged = converge(world, nodes).await?;
    clients.abort_some(&world.dice.fork("uploads")).await;
    clients.read_all(READ_MAX).await;
    check_rows(world, nodes);
    check_bytes(world, nodes).await;
    Some(converged)
}

/// Checks again and again that no node has applied more than its log has. Its rows would be those of
/// entries that the others may never see.
pub async fn watch_positions(world: Arc<World>) {
    loop {
        for (node, replica) in world.network.groups() {
            let GroupMetrics { group, applied, last_log, .. } = replica.metrics();
            // openraft says nothing of the log before its first step.
            let is_known = last_log > 0;
            if is_known && applied > last_log {
                let what =
                    format!("node {node} has applied entries of group {group} up to {applied}");
                world.fail(format!("{what}, and its log ends at {last_log}"));
            }
        }
        sleep(POSITIONS_INTERVAL).await;
    }
}

/// Waits until the cluster has converged. Returns how long that took, or none if it did not.
pub async fn converge(world: &World, nodes: &Nodes) -> Option<Duration> {
    let began = Instant::now();
    loop {
        let Err(why) = check_equal(nodes).await else {
            world.trace.add(format_args!("converged"));
            return Some(began.elapsed());
        };
        if began.elapsed() >= CONVERGES_MAX {
            world.fail(format!("the healed cluster did not converge: {why}"));
            return None;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether every group serves on every node, and all replicas are equal.
pub async fn check_equal(nodes: &Nodes) -> Result<(), String> {
    let mut running: Vec<Arc<RunningNode>> = Vec::new();
    for node in nodes.values() {
        running.push(node.ready().ok_or_else(|| format!("node {} does not run", node.id))?);
    }
    for ready in &running {
        for replica in ready.groups.replicas() {
            let passed = timeout(BARRIER_MAX, replica.barrier.pass()).await;
            if !matches!(passed, Ok(Ok(()))) {
                return Err(format!("group {} does not serve: {passed:?}", replica.id));
            }
            let voters = TargetMembership::new(nodes.keys().copied().collect(), Vec::new());
            if !matches!(replica.has(&voters), Ok(true)) {
                return Err(format!("somebody has no vote in group {}", replica.id));
            }
        }
    }
    for at in 0..running[0].groups.replicas().len() {
        let states = running.iter().map(|ready| {
            let replica = &ready.groups.replicas()[at];
            let view = replica.table.view();
            (replica.table.applied(), snapshot::state_hash(&view))
        });
        let states: Vec<_> = states.collect();
        if states.iter().any(|state| *state != states[0]) {
            return Err(format!("replicas of group {at} differ: {states:?}"));
        }
    }
    Ok(())
}

/// Checks the invariants of each shard's rows.
pub fn check_rows(world: &World, nodes: &Nodes) {
    let Some(ready) = nodes.values().find_map(|node| node.ready()) else { return };
    for replica in ready.groups.replicas().iter().filter(|replica| replica.id.is_shard()) {
        let view = replica.table.view();
        world.trace.add(format_args!("rows {} {:032x}", replica.id, snapshot::state_hash(&view)));
        for violation in invariants::check(&view) {
            world.fail(format!("rows of shard {}: {violation}", replica.id));
        }
    }
}

/// Checks that everything that a version refers to exists, and that all else is deleted in the end.
pub async fn check_bytes(world: &World, nodes: &Nodes) {
    for node in nodes.values() {
        if let Some(ready) = node.ready() {
            ready.gateway.open_all((1..=SHARDS).map(GroupId)).await;
        }
    }
    let began = Instant::now();
    let mut found = Err("no node runs".to_owned());
    while began.elapsed() < BYTES_MAX {
        if let Some(ready) = nodes.values().find_map(|node| node.ready()) {
            found = check_blobs(world, &ready).await;
            if found == Ok(()) {
                world.trace.add(format_args!("bytes agree"));
                return;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    world.fail(format!("bytes and rows do not agree: {found:?}"));
}

/// Every copy that a version or an open upload refers to.
pub async fn wanted(ready: &RunningNode) -> Result<BTreeSet<Place>, String> {
    Ok(blobs(ready).await?.iter().flat_map(places).collect())
}

/// Every copy that has a row, also of what is garbage.
pub async fn known(ready: &RunningNode) -> Result<BTreeSet<Place>, String> {
    let (catalog, fresh) = (&*ready.catalog, Consistency::Linearizable);
    let mut known = BTreeSet::new();
    for shard in (1..=SHARDS).map(GroupId) {
        let rows = queries::blobs(catalog, fresh, shard, None, VERSIONS_MAX).await;
        let rows = rows.map_err(|error| error.to_string())?;
        known.extend(rows.into_iter().map(|(copy, _)| place(&copy)));
    }
    Ok(known)
}

/// The blobs of all versions and open uploads.
pub async fn blobs(ready: &RunningNode) -> Result<Vec<Blob>, String> {
    let mut blobs = Vec::new();
    for version in versions(ready).await? {
        blobs.extend(blobs_of(&version)?.into_iter().cloned());
    }
    blobs.extend(parts(ready).await?);
    Ok(blobs)
}

async fn versions(ready: &RunningNode) -> Result<Vec<Version>, String> {
    let mut all = Vec::new();
    for shard in (1..=SHARDS).map(GroupId) {
        let query = Query::Versions { shard, after: None, limit: VERSIONS_MAX };
        let answer = ready.catalog.query(query, Consistency::Linearizable).await;
        let Ok(Answer::Versions(versions)) = answer else {
            return Err(format!("the versions of shard {shard} are not answered"));
        };
        all.extend(versions.into_iter().filter_map(|(_, entry)| match entry {
            VersionEntry::Object(version) => Some(version),
            VersionEntry::DeleteMarker(_) => None,
        }));
    }
    Ok(all)
}

async fn check_blobs(world: &World, ready: &RunningNode) -> Result<(), String> {
    for version in versions(ready).await? {
        check_tier(&version, &blobs_of(&version)?)?;
    }
    for shard in (1..=SHARDS).map(GroupId) {
        check_no_moves(ready, shard).await?;
        check_drained(ready, shard).await?;
        check_erased(ready, shard).await?;
    }
    let blobs = blobs(ready).await?;
    if let Some(alone) = blobs.iter().find(|blob| disks(blob) < COPIES_MIN) {
        return Err(format!("a disk must not go, since one has the only copy: {:?}", alone.copies));
    }
    let wanted: BTreeSet<Place> = blobs.iter().flat_map(places).collect();
    // Listed after the rows were read. If blobs were moved meanwhile, the next attempt finds them.
    let there = listed(world).await;
    if let Some((backend, key)) = wanted.iter().find(|place| !there.contains(place)) {
        return Err(format!("a version or an upload refers to {key} on {backend}, which is gone"));
    }
    let is_left = |place: &&Place| !wanted.contains(place) && !world.is_forgotten(place);
    if let Some((backend, key)) = there.iter().find(is_left) {
        let (of, epoch) = (there.len(), epoch_of(ready, key).await);
        let what = format!("{key} on {backend} belongs to nobody, of {of} blobs");
        return Err(format!("{what}; its epoch: {epoch}"));
    }
    for blob in &blobs {
        for copy in &blob.copies {
            check_copy(world, *copy, blob.crc64nvme).await?;
        }
    }
    Ok(())
}

/// Checks a copy against its row, including copies that no client has read. A damaged read may be
/// an error of the backend, so only repeated ones count.
async fn check_copy(world: &World, copy: Location, crc64nvme: u64) -> Result<(), String> {
    let (backend, key) = (copy.backend, &copy.key.backend_key(CLUSTER));
    let store = world.registry.get(backend).expect("it was never lost");
    let mut last = None;
    for _ in 0..READS_MAX {
        let got = match store.get(key, None).await {
            Ok(object) => object.collect(content::BYTES_MAX).await,
            Err(error) => Err(error),
        };
        match got {
            Ok(bytes) if content::crc64nvme(&bytes) == Some(crc64nvme) => return Ok(()),
            got => last = Some(got.map(|bytes| bytes.len())),
        }
    }
    Err(format!("{key} on {backend} is not what its row says: {last:?}"))
}

/// On how many disks a blob is. Every backend is the disk of another node.
fn disks(blob: &Blob) -> usize {
    blob.copies.iter().map(|copy| copy.backend).collect::<BTreeSet<_>>().len()
}

fn blobs_of(version: &Version) -> Result<Vec<&Blob>, String> {
    match &version.body {
        Body::Whole(blob) => Ok(vec![blob]),
        Body::Parts(parts) => Ok(parts.iter().map(|part| &part.blob).collect()),
        Body::Manifest { .. } => Err(format!("nobody wrote so many parts: {version:?}")),
        Body::Original { .. } => Err(format!("nobody adopted the bucket: {version:?}")),
    }
}

/// The parts of all open uploads.
async fn parts(ready: &RunningNode) -> Result<Vec<Blob>, String> {
    let open = uploads(Some(ready)).await.ok_or("uploads are not answered")?;
    let mut blobs = Vec::new();
    for ListedUpload { key, id, .. } in open {
        let limit = usize::from(PART_NUMBER_MAX);
        let query = Query::Parts { bucket: BUCKET, key, upload: id, after: 0, limit };
        match ready.catalog.query(query, Consistency::Linearizable).await {
            Ok(Answer::Parts(Some((_, rows)))) => {
                blobs.extend(rows.into_iter().map(|row| row.part.blob));
            }
            other => return Err(format!("the parts of {id:?} are answered {other:?}")),
        }
    }
    Ok(blobs)
}

/// Where a copy lies. The members of a pack share one.
pub type Place = (BackendId, BackendKey);

pub fn places(blob: &Blob) -> Vec<Place> {
    blob.copies.iter().map(place).collect()
}

fn place(copy: &Location) -> Place {
    (copy.backend, copy.stored().key.backend_key(CLUSTER))
}

/// The epoch of an orphaned key, for the message.
async fn epoch_of(ready: &RunningNode, key: &BackendKey) -> String {
    let Some(blob) = BlobKey::from_backend_key(key, CLUSTER) else { return "none".to_owned() };
    let query = Query::Epochs { shard: blob.shard };
    let Ok(Answer::Epochs(rows)) = ready.catalog.query(query, Consistency::Stale).await else {
        return "not answered".to_owned();
    };
    let row = rows.into_iter().find(|row| row.node == blob.node && row.id == blob.epoch);
    row.map_or("gone".to_owned(), |row| format!("{row:?}"))
}

/// Everything that lies on the backends.
pub async fn listed(world: &World) -> BTreeSet<Place> {
    let mut there = BTreeSet::new();
    for backend in world.registry.all() {
        // The backends still fail now and then.
        let listed = loop {
            match backend.list("", None, VERSIONS_MAX).await {
                Ok(listed) => break listed,
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        };
        let blobs = listed.into_iter().filter(|one| !one.key.as_str().starts_with(marks::FOLDER));
        there.extend(blobs.map(|listed| (backend.id(), listed.key)));
    }
    there
}

/// The checksum of each blob and pack member on backends that do not fail.
pub async fn contents(world: &World) -> Vec<(Place, u64)> {
    let mut contents = Vec::new();
    for place in listed(world).await {
        let backend = world.registry.get(place.0).expect("it was never lost");
        let object = match backend.get(&place.1, None).await {
            Err(error) if error.is_not_found() => continue,
            object => object.expect("the backend does not fail"),
        };
        let bytes = object.collect(content::BYTES_MAX).await.expect("it was just opened");

        let members = pack::table(&bytes).into_iter().flatten().map(|member| member.crc64nvme);
        contents.extend(members.chain(content::crc64nvme(&bytes)).map(|crc| (place.clone(), crc)));
    }
    contents
}

/// Checks that all copies of a version are in the tier that it was sent to.
fn check_tier(version: &Version, blobs: &[&Blob]) -> Result<(), String> {
    let Some(TierAssignment { tier, .. }) = &version.tiered else { return Ok(()) };
    let is_there = |copy: &Location| COLD.contains(&copy.backend) == (tier == TIERS[1]);
    match blobs.iter().flat_map(|blob| &blob.copies).find(|copy| !is_there(copy)) {
        Some(copy) => Err(format!("{copy:?} of version {} is not in tier {tier}", version.id)),
        None => Ok(()),
    }
}

async fn check_no_moves(ready: &RunningNode, shard: GroupId) -> Result<(), String> {
    let query = Query::Transitions { shard, after: 0, limit: 1 };
    match ready.catalog.query(query, Consistency::Linearizable).await {
        Ok(Answer::Transitions { rows, .. }) if rows.is_empty() => Ok(()),
        other => Err(format!("on their way in shard {shard}: {other:?}")),
    }
}

/// Checks that no pack keeps the bytes of a member that has left, unless deletions wait for an operator.
async fn check_erased(ready: &RunningNode, shard: GroupId) -> Result<(), String> {
    let (catalog, stale) = (&*ready.catalog, Consistency::Stale);
    let status =
        queries::cluster_status(catalog, stale).await.map_err(|error| error.to_string())?;
    let rows = queries::blobs(catalog, stale, shard, None, VERSIONS_MAX)
        .await
        .map_err(|error| error.to_string())?;
    match rows
        .iter()
        .find(|(_, row)| matches!(row.state, BlobState::Pack(usage) if usage.shrunk.is_some()))
    {
        Some((pack, _)) if status.deletions_wait_since().is_none() => {
            Err(format!("{pack:?} is not compacted"))
        }
        Some(_) | None => Ok(()),
    }
}

async fn check_drained(ready: &RunningNode, shard: GroupId) -> Result<(), String> {
    let query = Query::ShardBackends { shard };
    let answer = ready.catalog.query(query, Consistency::Linearizable).await;
    let Ok(Answer::ShardBackends(rows)) = answer else {
        return Err(format!("the backends of shard {shard} are not answered"));
    };
    let held = rows.iter().find(|(_, row)| row.state != BackendState::Active && row.live_blobs > 0);
    held.map_or(Ok(()), |(backend, row)| {
        Err(format!("backend {backend} is drained and holds {} blobs", row.live_blobs))
    })
}

/// Checks the clients' histories. Returns the number of keys that could not be decided.
pub fn check_histories(world: &World, clients: &Clients) -> u64 {
    let mut undecided = 0;
    for (key, events) in clients.history.events() {
        match linear::check(&events) {
            Verdict::Linearizable => {}
            Verdict::Undecided => undecided += 1,
            Verdict::Violated => {
                world.fail(format!("{key} is not linearizable: {}", describe(&events)));
            }
        }
    }
    undecided
}

fn describe(events: &[Event]) -> String {
    let line = |event: &Event| {
        let ended = event.ended.map_or_else(|| "-".to_owned(), |ended| ended.to_string());
        format!("\n  {}..{ended} {:?} {:?}", event.began, event.action, event.outcome)
    };
    events.iter().map(line).collect()
}
