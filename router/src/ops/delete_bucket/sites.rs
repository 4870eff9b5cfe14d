//! DeleteBucket for a *mirrored* bucket, one in which all deletions replicate between sites. Its deletion takes effect
//! at all sites, so this site first waits for the others' writes, to know that the bucket is empty everywhere.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::{self, RecoveryPointNote};
use vaultaire_proto::time::Clock;
use vaultaire_proto::{BucketId, Catalog, Consistency, TimeMs, shard_commands};

use crate::error::Error;
use crate::error::code::Code;

const WAIT_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

const FRESH: Consistency = Consistency::Linearizable;

/// Waits until this site has everything that the others had written to the bucket when the request began.
pub async fn wait_until_complete(
    catalog: &dyn Catalog,
    clock: &dyn Clock,
    bucket: &Bucket,
) -> Result<(), Error> {
    let began = clock.now();
    let deadline = Instant::now() + WAIT_MAX;

    let mut rules = queries::bucket_extras(catalog, FRESH, bucket.id).await?.replication.rules;
    rules.retain(|rule| rule.is_of_site());

    for site in rules.iter().map(|rule| rule.remote.as_str()) {
        while !has_all_of(
            site,
            &queries::recovery_point_notes(catalog, FRESH).await?,
            bucket.id,
            began,
        ) {
            if Instant::now() >= deadline {
                let message = format!(
                    "Site {site} may have objects in this bucket that have not arrived here; try again when `vaultaire site status` shows no backlog."
                );
                return Err(Error::with(Code::OperationAborted, message));
            }
            sleep(PAUSE).await;
        }
    }

    // Versions whose deletion has not left by then stay at the other sites until an operator purges them.
    for shard in shard_commands::shards(catalog) {
        while Instant::now() < deadline {
            let links = queries::links(catalog, FRESH, shard, Some(bucket.id)).await?.links;
            if links.iter().all(|progress| progress.link.new.count == 0) {
                break;
            }
            sleep(PAUSE).await;
        }
    }
    Ok(())
}

fn has_all_of(site: &str, notes: &[RecoveryPointNote], bucket: BucketId, began: TimeMs) -> bool {
    let mut recovery_points = replication::recovery_points(notes).into_iter();
    let recovery_point = recovery_points
        .find(|(sender, recovery_point)| *sender == site && recovery_point.bucket == bucket);
    let Some(until) = recovery_point
        .filter(|(_, recovery_point)| recovery_point.except == 0)
        .and_then(|(_, recovery_point)| recovery_point.until)
    else {
        return false;
    };

    // The recovery point is by the other site's clock. Its latest progress report shows how the clocks differ.
    let latest = notes.iter().filter(|note| note.sender == site).max_by_key(|note| note.noted_at);
    latest.is_some_and(|note| {
        note.noted_at >= began && note.sent_at.since_ms(until) <= note.noted_at.since_ms(began)
    })
}
