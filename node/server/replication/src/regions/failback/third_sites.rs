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

/// Sets [`Sender::missed_writes`] of each site that has such writes, whether or not that site can serve clients.
pub async fn note_missed_writes(
    proposer: &Proposer,
    sites: &SiteView,
    senders: &mut [Sender],
) -> Result<(), Error> {
    // A site that was removed here is no sender any more, but the others may not know that yet.
    let reachable = senders.iter().filter(|sender| sender.is_reachable);
    let reachable = Vec::from_iter(reachable.map(|sender| sender.name.clone()));

    for sender in senders {
        let peer = filling::peers(sites).into_iter().find(|peer| peer.name == sender.name);
        let Some((own, peer)) = sites.membership.as_ref().zip(peer) else { continue };
        let agreed_at = own.progress(&peer.access_key).agreement.agreed_at;

        for (bucket, writes) in &sender.received {
            if !reachable.contains(&writes.site)
                && lacks(proposer, bucket, writes, agreed_at).await?
            {
                sender.missed_writes = Some(describe(bucket, &sender.name, &writes.site));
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
    let of_site = notes.iter().filter(|note| note.sender == writes.site);
    let own_noted_at = of_site.map(|note| note.noted_at).max();

    Ok(is_behind(writes, own_until, own_noted_at))
}

/// Compares with this site's recovery point for the third site, and with its last progress report from there.
fn is_behind(
    writes: &ReceivedWrites,
    own_until: Option<TimeMs>,
    own_noted_at: Option<TimeMs>,
) -> bool {
    let is_ahead = |one: TimeMs, other: TimeMs| one.since_ms(other) >= DIFFERENCE_MAX_MS;
    let Some(own_noted_at) = own_noted_at else { return true };

    // A site without a recovery point can have any write up to its last contact. The other site makes the same
    // comparison, and at most one of the two may count as behind, or they would wait for each other.
    let their_until = Some(writes.until).filter(|until| *until != TimeMs(0));
    match (their_until, own_until) {
        (Some(theirs), Some(own)) => is_ahead(theirs, own),
        (Some(theirs), None) => !is_ahead(own_noted_at, theirs),
        (None, Some(own)) => is_ahead(writes.noted_at, own),
        (None, None) => is_ahead(writes.noted_at, own_noted_at),
    }
}

fn describe(bucket: &BucketName, reachable: &str, unreachable: &str) -> String {
    format!(
        "bucket {bucket} may lack writes that {reachable} has received from {unreachable}, which \
         cannot be reached: wait for its return or for the next comparison of the sites. If it is \
         lost, run `vaultaire site remove {unreachable} --force`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const EARLY: TimeMs = TimeMs(100_000);
    const LATE: TimeMs = TimeMs(EARLY.0 + DIFFERENCE_MAX_MS);

    fn received(until: TimeMs) -> ReceivedWrites {
        ReceivedWrites { site: "ap".to_owned(), until, noted_at: LATE }
    }

    #[test]
    fn a_recent_contact_does_not_replace_a_recovery_point() {
        assert!(is_behind(&received(LATE), Some(EARLY), Some(LATE)));
        assert!(is_behind(&received(LATE), None, Some(LATE)));
        assert!(!is_behind(&received(EARLY), Some(EARLY), Some(EARLY)));
    }

    #[test]
    fn a_site_without_a_recovery_point_may_have_writes_up_to_its_last_contact() {
        let filling = received(TimeMs(0));

        assert!(is_behind(&filling, Some(EARLY), Some(EARLY)));
        assert!(is_behind(&filling, None, Some(EARLY)));
        assert!(!is_behind(&filling, Some(LATE), Some(LATE)));
        assert!(!is_behind(&filling, None, Some(LATE)));
    }

    #[test]
    fn two_sites_are_never_behind_each_other() {
        let contacts = [EARLY, EARLY.plus_ms(1), LATE, LATE.plus_ms(DIFFERENCE_MAX_MS)];
        let untils = contacts.map(Some).into_iter().chain([None]);
        let sites = Vec::from_iter(untils.flat_map(|until| contacts.map(|at| (until, at))));

        let waits = |own: (Option<TimeMs>, TimeMs), (until, noted_at): (Option<TimeMs>, TimeMs)| {
            let writes = ReceivedWrites { noted_at, ..received(until.unwrap_or_default()) };
            is_behind(&writes, own.0, Some(own.1))
        };
        for one in &sites {
            for other in &sites {
                assert!(!(waits(*one, *other) && waits(*other, *one)), "{one:?} {other:?}");
            }
        }
    }
}
