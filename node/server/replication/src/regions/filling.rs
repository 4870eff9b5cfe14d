//! A site that joins without objects, as the replacement of a lost one does, is an empty region until the
//! other sites have copied theirs. Its own recovery points tell when that is.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{Bucket, replication};
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::entry::{SiteEntry, SubjectKind};
use vaultaire_proto::site::membership::{JoinPhase, SiteView};

const STALE: Consistency = Consistency::Stale;

/// Whether a joining cluster has no clients to lose: it has no objects, or it is not ready anyway.
pub async fn is_unused(proposer: &Proposer, requires_remote: bool) -> Result<bool, Error> {
    let catalog = proposer.catalog();
    let remotes = region_clients::all(catalog, STALE).await?;
    if requires_remote && remotes.iter().all(|remote| remote.foreign_region.is_some()) {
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

/// Why a site that has joined empty cannot take clients yet. `sites` has the entries of all sites.
pub async fn obstacle(
    proposer: &Proposer,
    sites: &SiteView,
    is_waived: impl Fn(&Bucket) -> bool,
) -> Result<Option<String>, Error> {
    let Some(own) = sites.membership.as_ref().filter(|own| own.is_filling) else { return Ok(None) };
    if own.phase != JoinPhase::Joined {
        return Ok(Some("this site is still receiving buckets and identities".to_owned()));
    }

    let catalog = proposer.catalog();
    let notes = queries::mark_notes(catalog, STALE).await?;
    let mut peers: Vec<_> = sites.entries.iter().filter_map(SiteEntry::member).collect();
    peers.retain(|peer| peer.name != own.name && !peer.is_pending);

    let mut marks_of_peers = Vec::new();
    for peer in &peers {
        let is_of_peer = notes.iter().filter(|note| note.cluster == peer.cluster);
        let of_peer: Vec<_> = is_of_peer.cloned().collect();
        let marks: Vec<_> =
            replication::marks(&of_peer).into_iter().map(|(_, mark)| mark).collect();
        marks_of_peers.push((peer.name.as_str(), marks));
    }

    for bucket in buckets::all(proposer).await? {
        let subject = SubjectKind::Bucket.named(bucket.name.as_str());
        let entry =
            queries::sites(catalog, STALE, SiteQuery::Entry { subject }).await?.entries.pop();
        if is_waived(&bucket) || !entry.is_some_and(|entry| entry.is_shared_here()) {
            continue;
        }

        for (peer, marks) in &marks_of_peers {
            let mark = marks.iter().find(|mark| mark.bucket == bucket.id);
            if !mark.is_some_and(|mark| mark.until.is_some() && mark.except == 0) {
                return Ok(Some(format!(
                    "this site is new, and bucket {0} still lacks objects from \
                     {peer}: `vaultaire replication status` there shows why, and `vaultaire \
                     replication allow-stale-reads {0}` stops waiting for the bucket",
                    bucket.name
                )));
            }
        }
    }
    Ok(None)
}
