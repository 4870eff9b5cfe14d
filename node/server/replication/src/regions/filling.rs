//! A site that begins without objects, as the replacement of a lost one does, or that was restored from a backup,
//! takes no clients until all other sites have sent their objects. Its recovery points show when they have.

use std::collections::BTreeSet;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::replication;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::{SiteMember, SiteView};
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{BucketId, BucketName, Catalog, Consistency, GroupId};
use vaultaire_router::sites;

const STALE: Consistency = Consistency::Stale;

/// A shared bucket that lacks objects of another site.
#[derive(Debug)]
pub struct Gap {
    pub bucket: BucketName,
    pub site: String,
    /// An operator has allowed stale reads.
    pub is_accepted: bool,
}

/// Whether this cluster has another region, or had one that was removed. A site that left the others itself does not
/// count.
pub async fn knows_another_region(catalog: &dyn Catalog) -> Result<bool, Error> {
    if !queries::knows_regions(catalog, STALE).await? {
        return Ok(false);
    }

    let remotes = region_clients::all(catalog, STALE).await?;
    let membership = sites::members(catalog).await?.membership;
    let contacts = queries::links(catalog, STALE, GroupId(1), None).await?.contacts;
    let has_sent = contacts.iter().any(|contact| contact.heard.is_some() && !contact.is_foreign);
    let has_received = !queries::recovery_point_notes(catalog, STALE).await?.is_empty();

    Ok(remotes.iter().any(|remote| remote.foreign_region.is_none())
        || membership.is_some_and(|own| !own.removed_keys.is_empty())
        || has_sent && has_received)
}

/// Whether a cluster can be assumed to have no clients: it has no objects, or it is not ready anyway.
pub async fn is_unused(proposer: &Proposer, requires_remote: bool) -> Result<bool, Error> {
    let catalog = proposer.catalog();
    if requires_remote && !knows_another_region(catalog).await? {
        return Ok(true);
    }

    for bucket in buckets::all(proposer).await? {
        for shard in proposer.shards() {
            let row = queries::shard_bucket(catalog, Consistency::Linearizable, shard, bucket.id);
            if row.await?.is_some_and(|row| row.objects > 0) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Why a site that is being filled cannot take clients yet. `sites` has the entries of all sites.
pub async fn obstacle(proposer: &Proposer, sites: &SiteView) -> Result<Option<String>, Error> {
    let is_filling = sites.membership.as_ref().is_some_and(|own| own.is_filling);
    if !is_filling || peers(sites).is_empty() {
        return Ok(None);
    }

    let gaps = gaps(proposer, sites).await?;
    let lack = match gaps.iter().find(|gap| !gap.is_accepted) {
        Some(Gap { bucket, site, .. }) => format!(
            "bucket {bucket} may lack objects from {site}: `vaultaire replication status` there shows \
             why, and `vaultaire replication allow-stale-reads {bucket}` accepts the gap"
        ),
        None => {
            "is still receiving buckets and identities: `vaultaire site status` shows the progress"
                .to_owned()
        }
    };
    let why = format!(
        "this site is new or was restored, and {lack}. Until then it may accept revoked keys. Remove a \
         site that is gone with `vaultaire site remove NAME --force`; but if sites have joined or were \
         rebuilt after the backup, replace this one by an empty cluster"
    );
    Ok(Some(why))
}

pub async fn gaps(proposer: &Proposer, sites: &SiteView) -> Result<Vec<Gap>, Error> {
    let catalog = proposer.catalog();
    let notes = queries::recovery_point_notes(catalog, STALE).await?;

    let mut complete_buckets = Vec::new();
    for peer in peers(sites) {
        let of_peer: Vec<_> =
            notes.iter().filter(|note| note.cluster == peer.cluster).cloned().collect();
        let recovery_points = replication::recovery_points(&of_peer)
            .into_iter()
            .map(|(_, recovery_point)| recovery_point);
        let complete = recovery_points
            .filter(|recovery_point| recovery_point.until.is_some() && recovery_point.except == 0);
        let ids: BTreeSet<BucketId> =
            complete.map(|recovery_point| recovery_point.bucket).collect();
        complete_buckets.push((peer.name, ids));
    }

    let now = proposer.clock().now();
    let mut gaps = Vec::new();
    for bucket in buckets::all(proposer).await? {
        let behind = complete_buckets.iter().find(|(_, ids)| !ids.contains(&bucket.id));
        let Some((peer, _)) = behind else { continue };

        let subject = SubjectKind::Bucket.named(bucket.name.as_str());
        let entries = queries::sites(catalog, STALE, SiteQuery::Entry { subject }).await?.entries;
        if entries.iter().any(SiteEntry::is_shared_here) {
            let is_accepted = bucket.rules.stale_reads_until.is_some_and(|until| until > now);
            gaps.push(Gap { bucket: bucket.name, site: peer.clone(), is_accepted });
        }
    }
    Ok(gaps)
}

/// The other sites that have completed their join.
pub fn peers(sites: &SiteView) -> Vec<SiteMember> {
    let own = sites.membership.as_ref().map(|own| &own.name);
    let members = sites.entries.iter().filter_map(SiteEntry::member);
    members.filter(|member| Some(&member.name) != own && !member.is_pending).collect()
}
