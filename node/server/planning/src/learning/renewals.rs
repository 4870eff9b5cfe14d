//! Extends the restored copies of archived objects that a plan expects to be read again. Archives charge no retrieval
//! fee for extending a copy before it expires.

use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::{InternalBucket, parse_key};
use vaultaire_data::pricing::gather::TieredBuckets;
use vaultaire_learner::live::PlannedRenewal;
use vaultaire_learner::logs::Renewal;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::archives::RequestRestore;
use vaultaire_proto::command::{Target, shard_of};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::archived::Restore;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};

const IN_FLIGHT: usize = 32;

/// A copy with less time left may expire before the request arrives, which would cause another restore.
const LEFT_MS_MIN: u64 = 60 * 60 * 1000;

/// Renews the copies in live buckets, unless moves are paused. If a renewal fails, the copy simply expires.
pub async fn ask(
    objects: &InternalBucket,
    buckets: &TieredBuckets,
    renewals: &[PlannedRenewal],
) -> Result<(), Error> {
    let status = queries::cluster_status(objects.proposer.catalog(), Consistency::Stale).await?;
    if status.transitions_paused_at.is_some() {
        return Ok(());
    }
    let renew = async |planned: &PlannedRenewal| {
        let Some((shard, request)) = request(objects, buckets, planned).await else { return };
        // A rejection means that the object or its restore has changed since the plan.
        if let Err(error) = objects.proposer.commit(shard, Operation::RequestRestore(request)).await
        {
            tracing::warn!(%shard, %error, "a restored copy could not be extended");
        }
    };
    let renewing: Vec<_> = renewals.iter().map(renew).collect();
    stream::iter(renewing).buffer_unordered(IN_FLIGHT).collect::<()>().await;
    Ok(())
}

async fn request(
    objects: &InternalBucket,
    buckets: &TieredBuckets,
    planned: &PlannedRenewal,
) -> Option<(GroupId, RequestRestore)> {
    let (bucket, _) = buckets
        .values()
        .find(|(row, tiering)| tiering.live && row.name.as_str() == planned.bucket)?;
    let (catalog, key) = (objects.proposer.catalog(), parse_key(&planned.key).ok()?);
    let found = queries::version(catalog, Consistency::Stale, bucket.id, key.clone(), None).await;
    let VersionEntry::Object(version) = found.ok()?? else { return None };
    let restore = version.archived?.restore?;
    let days = days(&restore, planned.renewal, objects.proposer.clock().now())?;
    let shard = shard_of(bucket.id, &key, catalog.cluster().shards);
    let target = Target { bucket: bucket.id, bucket_generation: bucket.generation, key };
    Some((
        shard,
        RequestRestore {
            target,
            version: version.id,
            days,
            speed: restore.speed,
            renews: true,
            replaces: Some(restore.number),
        },
    ))
}

/// The days to ask for. None: there is no copy to renew, or it lasts as long already.
fn days(restore: &Restore, renewal: Renewal, now: TimeMs) -> Option<u32> {
    // Archives round the expiry up to the end of the last day.
    let days = ((renewal.until_s - renewal.at_s) / DAY_S).checked_sub(1)?;
    let renewable = now.plus_ms(LEFT_MS_MIN)..now.plus_ms(days * DAY_S * 1000);
    let is_renewable = !restore.is_underway && renewable.contains(&restore.readable_until?);
    u32::try_from(days).ok().filter(|_| is_renewable)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::object::archived::RestoreSpeed;

    use super::*;

    #[test]
    fn only_a_copy_that_lasts_is_renewed_and_none_is_shortened() {
        let (now, week) = (TimeMs(DAY_S * 1000), Renewal { at_s: DAY_S, until_s: 8 * DAY_S });
        let asked = |left_s: Option<u64>, is_underway| {
            let readable_until = left_s.map(|left_s| now.plus_ms(left_s * 1000));
            let restore = Restore {
                number: 1,
                requested: TimeMs(0),
                days: 1,
                speed: RestoreSpeed::Bulk,
                is_underway,
                readable_until,
            };
            days(&restore, week, now)
        };
        assert_eq!(asked(Some(DAY_S), false), Some(6));
        for (left_s, is_underway) in
            [(Some(60), false), (Some(7 * DAY_S), false), (Some(DAY_S), true), (None, true)]
        {
            assert_eq!(asked(left_s, is_underway), None, "{left_s:?}");
        }
    }
}
