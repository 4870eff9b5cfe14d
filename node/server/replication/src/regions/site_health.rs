//! Reports local conditions that make a site serve clients differently from the other sites, and that the replication
//! backlog does not show.

use std::collections::BTreeMap;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::lifecycle::sites::shared_entry;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::lifecycle::LifecycleState;
use vaultaire_proto::row::named_key::{self, OF_RING};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::row::switchover::Switchover;
use vaultaire_proto::row::{BackendState, Bucket, NodePhase};
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::digest::Agreement;
use vaultaire_proto::site::membership::{SiteView, is_mirroring};
use vaultaire_proto::{Catalog, Consistency, TimeMs};
use vaultaire_router::lost_copies::LostCopies;
use vaultaire_router::regions::repairing::{has_shared_copies, is_alone};
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem};

use crate::regions::{filling, stored_switchovers};

const STALE: Consistency = Consistency::Stale;

/// The end of a write block that lasts until an operator cancels it.
const UNTIL_CANCELLED: Option<TimeMs> = Some(TimeMs(u64::MAX));

/// The differences between the sites, and the write blocks, held lifecycle rules and missing keys of this one.
pub async fn problems(proposer: &Proposer) -> Result<Vec<Problem>, Error> {
    let now = proposer.clock().now();
    let sites = queries::sites(proposer.catalog(), STALE, SiteQuery::Members).await?;
    let mut problems = of_mirroring(&sites);
    if queries::cluster_status(proposer.catalog(), STALE).await?.unreconciled_since.is_some() {
        let lag = filling::obstacle(proposer, &sites).await?;
        problems.extend(lag.map(|why| Problem::new(Code::SiteLags, CLUSTER, why)));
    }

    let remotes = region_clients::all(proposer.catalog(), STALE).await?;
    problems.extend(remotes.iter().filter(|remote| remote.is_restored).map(|Remote { name, .. }| {
        let message = format!(
            "a restore has paused replication to {name}: run `vaultaire replication remote resume {name}`"
        );
        Problem::new(Code::ReplicationBlocked, name, message)
    }));

    let switchover = stored_switchovers::find(proposer, STALE, None).await?;
    if let Some(row) = switchover.filter(|row| row.blocked_until() > Some(now)) {
        problems.push(Problem::new(Code::WritesBlocked, CLUSTER, describe_block(&row)));
    }

    let keys = key_names(proposer.catalog(), STALE).await?;
    problems.extend(keys_of_other_sites(&sites, &keys));

    for bucket in buckets::all(proposer).await? {
        let mut found = of_bucket(&bucket, now);
        if sites.membership.is_some() {
            found.extend(missing_default_key(proposer.catalog(), &bucket, &keys).await?);
        }
        if !found.is_empty() && shared_entry(proposer.catalog(), &bucket).await?.is_some() {
            problems.extend(found);
        }
    }
    Ok(problems)
}

fn of_mirroring(sites: &SiteView) -> Vec<Problem> {
    let peers = filling::peers(sites);
    let Some(own) = sites.membership.as_ref().filter(|_| !peers.is_empty()) else {
        return Vec::new();
    };

    if !is_mirroring(&sites.entries) {
        let message = "the sites can come to differ, because deletions by version ID and expirations do not replicate";
        return vec![Problem::with_next_step(Code::SitesNotMirrored, CLUSTER, message)];
    }

    let differing = peers.iter().filter_map(|peer| {
        let Agreement { differences, bucket, key, .. } = own.progress(&peer.access_key).agreement;
        let things = format!(
            "version(s) differ between this site and {}, such as one of {key:?} in bucket {bucket}",
            peer.name
        );
        Problem::counted(Code::SitesDiffer, &peer.name, differences, &things)
    });
    differing.collect()
}

fn describe_block(switchover: &Switchover) -> String {
    let to = &switchover.plan.to;
    let state = if switchover.is_running() { "is in progress" } else { "has moved the clients" };
    format!(
        "this site refuses writes, because a switchover to {to} {state}; a failback from {to}, or \
         `vaultaire site switchover --cancel` at this site, ends the block"
    )
}

fn of_bucket(bucket: &Bucket, now: TimeMs) -> Vec<Problem> {
    let name = bucket.name.as_str();
    let mut problems = Vec::new();

    if bucket.rules.switchover_until > Some(now) {
        let message = format!(
            "bucket {name} refuses writes because of a switchover; before clients return, run \
             `vaultaire replication switchover {name} --cancel` at this site"
        );
        problems.push(Problem::new(Code::WritesBlocked, name, message));
    }
    if bucket.rules.lifecycle == LifecycleState::Held {
        let message = format!(
            "bucket {name} has lifecycle rules that need confirmation at this site; run `vaultaire \
             bucket lifecycle preview {name}`, then `vaultaire bucket lifecycle confirm {name}`, \
             even if you have confirmed them at another site"
        );
        problems.push(Problem::new(Code::LifecycleHeld, name, message));
    }
    problems
}

/// The named encryption keys that uploads can use at this site.
pub async fn key_names(
    catalog: &dyn Catalog,
    consistency: Consistency,
) -> Result<Vec<String>, Error> {
    let keys = queries::named_keys(catalog, consistency, None).await?;
    Ok(keys.into_iter().filter(|key| !key.is_deleted).map(|key| key.name).collect())
}

/// Any upload can name a key, and no setting shows which ones the clients of another site use.
fn keys_of_other_sites(sites: &SiteView, own_keys: &[String]) -> Vec<Problem> {
    let peers = filling::peers(sites);
    let mut missing = BTreeMap::new();
    for entry in &sites.entries {
        let site = &entry.subject.name;
        if peers.iter().any(|peer| peer.name == *site) {
            let keys = entry.key_names().into_iter().filter(|key| !own_keys.contains(key));
            missing.extend(keys.map(|key| (key, site)));
        }
    }

    let problems = missing.into_iter().map(|(key, site)| {
        let message = format!(
            "this site lacks the encryption key {key} of site {site}, so uploads and replicas that \
             name it fail: run `vaultaire encryption key create {key}` at this site, and export the keys"
        );
        Problem::new(Code::NamedKeyMissing, &key, message)
    });
    problems.collect()
}

/// A bucket's default encryption replicates, but named keys do not.
async fn missing_default_key(
    catalog: &dyn Catalog,
    bucket: &Bucket,
    own_keys: &[String],
) -> Result<Option<Problem>, Error> {
    if !bucket.rules.encrypts {
        return Ok(None);
    }

    let encryption = queries::bucket_extras(catalog, STALE, bucket.id).await?.encryption;
    let key = named_key::name_of(encryption.key_id.as_deref().unwrap_or_default());
    if ["", OF_RING].contains(&key) || own_keys.iter().any(|own| own == key) {
        return Ok(None);
    }

    let name = bucket.name.as_str();
    let message = format!(
        "uploads to bucket {name} fail, because this site lacks its encryption key {key}: run \
         `vaultaire encryption key create {key}` at this site"
    );
    Ok(Some(Problem::new(Code::KeyUnusable, name, message)))
}

/// Why clients should stay at the other sites, even if this one has all their changes.
pub async fn obstacle(
    proposer: &Proposer,
    sites: &SiteView,
    remotes: &[Remote],
) -> Result<Option<String>, Error> {
    if let Some(why) = incomplete_restore(proposer, sites, remotes).await? {
        return Ok(Some(why));
    }
    if let Some(switchover) = stored_switchovers::holding_site(proposer, STALE).await? {
        return Ok(Some(describe_block(&switchover)));
    }
    if remotes.is_empty() {
        return Ok(None);
    }

    let why = "a switchover blocks writes to all buckets here: `vaultaire replication status` lists \
        them, and `vaultaire replication switchover BUCKET --cancel` ends a block";
    Ok(is_switched_over(proposer).await?.then(|| why.to_owned()))
}

/// Why clients would read more objects in another region. Corrupt objects do not count, and neither do
/// lost ones that never replicated.
pub async fn missing_data(
    catalog: &dyn Catalog,
    examined: &LostCopies,
    problems: &[Problem],
) -> Result<Option<String>, Error> {
    let find = |code| problems.iter().find(|problem| problem.code == code).map(Problem::line);
    if let Some(why) = find(Code::ObjectsUnavailable).or_else(|| find(Code::KeyUnusable)) {
        return Ok(Some(why));
    }

    // The backup may name copies that were moved and deleted afterwards.
    let is_restored = queries::cluster_status(catalog, STALE).await?.unreconciled_since.is_some();
    if let Some(why) = find(Code::CopiesInRepair).filter(|_| is_restored) {
        return Ok(Some(why));
    }

    let unreadable = find(Code::ObjectsUnreadable);
    let rows = queries::backends(catalog, STALE).await?;
    for row in rows.iter().filter(|row| row.state == BackendState::Lost) {
        // Health counts an object as unreadable only after its repair from another region has failed.
        let had_only_copies = (row.node.is_none() || is_alone(row, &rows)).then(|| {
            format!("the objects of the lost backend {} are being repaired", full_backend(row))
        });
        let why = unreadable.clone().or(had_only_copies);
        if why.is_some() && has_shared_copies(catalog, examined, row.id).await? {
            return Ok(why);
        }
    }
    Ok(None)
}

pub async fn incomplete_restore(
    proposer: &Proposer,
    sites: &SiteView,
    remotes: &[Remote],
) -> Result<Option<String>, Error> {
    let peers = filling::peers(sites);
    if peers.is_empty() && remotes.is_empty() {
        return Ok(None);
    }

    if let Some(disk) = disk_missing_after_restore(proposer.catalog()).await? {
        return Ok(Some(format!(
            "this cluster was restored, and cannot read the data on disk {disk}: join that machine \
             again, or run `vaultaire backend remove {disk} --lost`"
        )));
    }

    let is_site = |remote: &Remote| peers.iter().any(|peer| peer.name == remote.name);
    if let Some(Remote { name, .. }) = remotes.iter().find(|one| one.is_restored && is_site(one)) {
        return Ok(Some(format!(
            "this site was restored, and sends no writes to {name}: complete the restore, then run \
             `vaultaire replication remote resume {name}`"
        )));
    }
    Ok(None)
}

async fn disk_missing_after_restore(catalog: &dyn Catalog) -> Result<Option<String>, Error> {
    if queries::cluster_status(catalog, STALE).await?.unreconciled_since.is_none() {
        return Ok(None);
    }

    let nodes = queries::nodes(catalog, STALE).await?;
    let is_removed =
        |id| nodes.iter().any(|node| node.id == id && node.phase == NodePhase::Removed);
    let mut disks = queries::backends(catalog, STALE).await?;
    disks.retain(|disk| !disk.state.is_gone() && disk.node.is_some_and(is_removed));

    let live = queries::live_data(catalog, STALE).await?;
    disks.retain(|disk| live.get(&disk.id).is_some_and(|(blobs, _)| *blobs > 0));
    Ok(disks.first().map(full_backend))
}

/// Whether a switchover has moved all clients away from this site. Blocks on individual buckets do not count. Neither
/// does the timed block of a running switchover, since the other site may still lack writes.
async fn is_switched_over(proposer: &Proposer) -> Result<bool, Error> {
    let all = buckets::all(proposer).await?;
    Ok(!all.is_empty() && all.iter().all(|bucket| bucket.rules.switchover_until == UNTIL_CANCELLED))
}
