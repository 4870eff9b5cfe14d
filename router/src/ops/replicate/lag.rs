//! Reports to another region how far replication from this cluster to its buckets lags behind, so that it can decide
//! whether clients may fail back to it. A *link* is a bucket with one replication destination.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{ReceivedWrites, RegionAnswer, RemoteLag, ShardReceipt};
use vaultaire_proto::row::link::{Link, LinkProgress, Links};
use vaultaire_proto::row::replication::{RecoveryPointNote, Remote, recovery_points};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::SiteView;
use vaultaire_proto::site::problem::Problem;
use vaultaire_proto::{BucketId, Consistency, TimeMs, shard_commands};

use super::notes::Sender;
use crate::call::Context;
use crate::error::Error;
use crate::sites;

pub async fn report(ctx: &Context, caller: Sender<'_>) -> Result<RegionAnswer, Error> {
    let catalog = &*ctx.catalog;

    // The sites are read before the links: a removal is marked until the passes of its links have begun.
    let sites = sites::members(catalog).await?;
    let awaits_passes =
        sites.entries.iter().any(|entry| entry.local.problem == Some(Problem::Forwarding));

    let asked = shard_commands::shards(catalog)
        .map(|shard| queries::links(catalog, Consistency::Linearizable, shard, None));
    let of_shards = try_join_all(asked).await?;
    let all_remotes = queries::remotes(catalog, Consistency::Stale).await?;
    let remotes = leading_to(caller, all_remotes, &of_shards);

    let status = queries::cluster_status(catalog, Consistency::Stale).await?;

    let notes = queries::recovery_point_notes(catalog, Consistency::Stale).await?;
    let received = received_from_third_sites(caller, &sites, &notes);

    let mut receipts = Vec::new();
    let mut buckets = BTreeMap::new();
    for (shard, links) in shard_commands::shards(catalog).zip(&of_shards) {
        let now = ctx.clock.now().max(links.clock);
        for remote in &remotes {
            let heard = links.heard(&remote.name);
            receipts.extend(heard.map(|heard| ShardReceipt { shard, receipt: heard.receipt }));

            // A backlog that was restored from a backup is outdated, and a test copy may never send it.
            if remote.is_paused_by_restore(&status) {
                continue;
            }

            for progress in &links.links {
                let link = &progress.link;
                let is_relevant = link.is_reported() || link.last_skipped().is_some();
                if link.remote != remote.name || !is_relevant {
                    continue;
                }

                let sum = buckets.entry(link.destination.clone()).or_insert_with(|| RemoteLag {
                    bucket: link.destination.clone(),
                    lag_ms: 0,
                    is_refilling: false,
                    problem: String::new(),
                    failed_ms: None,
                    is_resynchronizing: awaits_passes,
                    received: received.get(&link.bucket).cloned().unwrap_or_default(),
                });

                sum.lag_ms = sum.lag_ms.max(progress.lag_ms(now));
                sum.failed_ms = sum.failed_ms.into_iter().chain(failed_ms(progress, now)).min();
                sum.is_refilling |= link.is_refilling();
                sum.is_resynchronizing |= link.is_resynchronizing();
                if sum.problem.is_empty() {
                    problem(remote, link).clone_into(&mut sum.problem);
                }
            }
        }
    }

    let idle_ms = ctx.settings.regions.as_ref().map_or(u64::MAX, |regions| regions.idle_ms());
    let is_degraded = ctx.settings.regions.as_ref().is_some_and(|regions| regions.is_degraded());
    let site_sequence = sites.membership.map_or(0, |own| own.sequence);
    let buckets = buckets.into_values().collect();

    // The caller may have just received a rule that was set after the pause.
    let current = queries::cluster_status(catalog, Consistency::Linearizable).await?;
    let has_paused_deletions = current.deletions_paused_at.is_some();
    Ok(RegionAnswer::Lagging {
        receipts,
        buckets,
        idle_ms,
        site_sequence,
        has_paused_deletions,
        is_degraded,
    })
}

/// By bucket. A caller that is not a site learns nothing about the sites.
fn received_from_third_sites(
    caller: Sender<'_>,
    sites: &SiteView,
    notes: &[RecoveryPointNote],
) -> BTreeMap<BucketId, Vec<ReceivedWrites>> {
    let is_site =
        |name: &str| sites.entries.iter().filter_map(SiteEntry::member).any(|one| one.name == name);

    let mut received = BTreeMap::<_, Vec<_>>::new();
    for (site, recovery_point) in recovery_points(notes) {
        let noted_at =
            notes.iter().filter(|note| note.sender == site).map(|note| note.noted_at).max();
        let Some(noted_at) = noted_at else { continue };

        // New writes arrive even while older versions are on their way, and there is no recovery point.
        let until = recovery_point.until.unwrap_or_default();

        if site != caller.name && is_site(site) && is_site(caller.name) {
            let writes = ReceivedWrites { site: site.to_owned(), until, noted_at };
            received.entry(recovery_point.bucket).or_default().push(writes);
        }
    }
    received
}

/// One shard's part of [`RemoteLag::failed_ms`].
fn failed_ms(progress: &LinkProgress, now: TimeMs) -> Option<u64> {
    let link = &progress.link;
    if link.has_failed_refill() {
        return Some(0);
    }

    let newest = progress.newest_failed.max(link.last_skipped());
    newest.map(|at| now.since_ms(at))
}

/// The remotes that refer to the caller. A region that was created again has a new cluster ID, so only its
/// name identifies it.
fn leading_to(caller: Sender<'_>, mut remotes: Vec<Remote>, of_shards: &[Links]) -> Vec<Remote> {
    let has_answered = |remote: &Remote| {
        let mut heard = of_shards.iter().filter_map(|links| links.heard(&remote.name));
        heard.any(|heard| heard.cluster == caller.cluster)
    };

    if remotes.iter().any(has_answered) {
        remotes.retain(has_answered);
    } else {
        remotes.retain(|remote| remote.name == caller.name && remote.foreign_region.is_none());
    }
    remotes
}

fn problem<'a>(remote: &Remote, link: &'a Link) -> &'a str {
    if remote.is_paused {
        "replication is paused there"
    } else if link.is_disabled {
        "the replication rule is disabled there"
    } else {
        &link.problem
    }
}
