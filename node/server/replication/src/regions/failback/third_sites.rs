//! Finds writes of an unreachable site that a reachable one has, and that this site has missed. Sites send only their
//! own writes, so no backlog shows these. They arrive with the next comparison between the two reachable sites, or
//! when the unreachable one returns or is removed.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::ReceivedWrites;
use vaultaire_proto::row::replication::recovery_points;
use vaultaire_proto::site::membership::SiteView;
use vaultaire_proto::{BucketName, Consistency, TimeMs};

use super::state::Sender;
use crate::regions::filling;

/// Sites get their progress reports at different moments, so their recovery points always differ a little.
const DIFFERENCE_MAX_MS: u64 = 10_000;

/// Sets [`Sender::unknown`] of each site that has such writes and can serve clients.
pub async fn note_missed_writes(
    proposer: &Proposer,
    sites: &SiteView,
    senders: &mut [Sender],
) -> Result<(), Error> {
    // A site that was removed here is no sender any more, but the others may not know that yet.
    let reachable = senders.iter().filter(|sender| sender.is_reachable);
    let reachable = Vec::from_iter(reachable.map(|sender| sender.name.clone()));

    for sender in senders.iter_mut().filter(|one| one.unknown.is_none() && !one.is_degraded) {
        let peer = filling::peers(sites).into_iter().find(|peer| peer.name == sender.name);
        let Some((own, peer)) = sites.membership.as_ref().zip(peer) else { continue };
        let agreed_at = own.progress(&peer.access_key).agreement.agreed_at;

        for (bucket, writes) in &sender.received {
            if !reachable.contains(&writes.site)
                && lacks(proposer, bucket, writes, agreed_at).await?
            {
                sender.unknown = Some(describe(bucket, &sender.name, &writes.site));
                sender.has_missed_writes = true;
                break;
            }
        }
    }
    Ok(())
}

/// `agreed_at` is the time of the last agreement with the site that has the writes.
async fn lacks(
    proposer: &Proposer,
    name: &BucketName,
    writes: &ReceivedWrites,
    agreed_at: Option<TimeMs>,
) -> Result<bool, Error> {
    let catalog = proposer.catalog();
    let Some(bucket) = queries::bucket(catalog, Consistency::Stale, name.clone()).await? else {
        return Ok(false);
    };

    // Only mirrored buckets are compared.
    let is_compared = bucket.rules.is_mirrored && agreed_at >= Some(writes.noted_at);
    if is_compared || bucket.rules.stale_reads_until > Some(proposer.clock().now()) {
        return Ok(false);
    }

    let notes = queries::recovery_point_notes(catalog, Consistency::Stale).await?;
    let own = recovery_points(&notes)
        .into_iter()
        .find(|(site, recovery_point)| *site == writes.site && recovery_point.bucket == bucket.id);
    let own_until = own.and_then(|(_, recovery_point)| recovery_point.until);

    Ok(own_until.is_none_or(|until| writes.until.since_ms(until) >= DIFFERENCE_MAX_MS))
}

fn describe(bucket: &BucketName, reachable: &str, unreachable: &str) -> String {
    format!(
        "bucket {bucket} may lack writes that {reachable} has received from {unreachable}, which \
         cannot be reached: wait for its return or for the next comparison of the sites. If it is \
         lost, run `vaultaire site remove {unreachable} --force`"
    )
}
