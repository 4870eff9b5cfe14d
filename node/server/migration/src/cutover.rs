//! The cutover of a migration, after which the catalog is authoritative instead of the source bucket. It follows an
//! audit (a comparison of the two) that found no difference.
//!
//! The audit has not seen the writes that nodes are still forwarding to the source bucket. Each such write has a
//! *permit*, which is a row in a shard. The controller closes a *fence*, after which no shard grants permits, and waits
//! until none is left. A node releases its permit once the rows show the write. If the node fails, the permit expires,
//! and the controller indexes its keys again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::sleep;
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::failed;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{MigrationChange, PERMIT_MS, PermitChange};
use vaultaire_proto::row::migration::{Audit, WritePermit};
use vaultaire_proto::{GroupId, ObjectKey, Operation};
use vaultaire_router::migration::is_fenced;

use crate::progress::Progress;
use crate::uploads::UploadWait;
use crate::{FRESH, KEYS_AT_ONCE, MigrationState};

const PAGE: usize = 256;

/// The longest time that writes are blocked for one slow forwarded write. A failed node's permits expire sooner.
const HOLD_MS_MAX: u64 = PERMIT_MS + PERMIT_MS / 2;

const DRAIN_PAUSE: Duration = Duration::from_millis(100);

/// Nodes of an older release take no permits, so their writes get this time to end.
const UNFENCED_WAIT: Duration = Duration::from_secs(2);

/// The oldest permits of each shard.
pub struct Permits(Vec<(GroupId, WritePermit)>);

/// Blocks writes after an audit that has found no difference.
pub async fn begin(
    migration: &MigrationState<'_>,
    audit: Audit,
    uploads: &mut UploadWait,
) -> Result<Progress, Error> {
    if !is_fenced(migration.proposer.catalog()).await? {
        record(migration, Audit { holds_writes: true, ..audit }).await?;
        return Ok(Progress::Made);
    }

    if let Some(obstacle) = Permits::read(migration).await?.slow_write(migration) {
        record(migration, audit).await?;
        return Ok(Progress::Held(obstacle));
    }

    if let Some(obstacle) = uploads.obstacle(migration, &audit).await {
        record(migration, audit).await?;
        return Ok(Progress::Held(obstacle));
    }

    migration.change(MigrationChange::Fence { audit }).await?;
    Ok(Progress::Made)
}

/// Ends the write block, by completing the cutover or by abandoning this attempt.
pub async fn finish(
    migration: &MigrationState<'_>,
    audit: &Audit,
    uploads: &mut UploadWait,
) -> Result<Progress, Error> {
    // The write block may be newer than the bucket generation that all shards are known to have applied.
    let row =
        queries::bucket_by_id(migration.proposer.catalog(), FRESH, migration.row().id).await?;
    if row.is_none_or(|row| row.generation != migration.row().generation) {
        return Ok(Progress::Idle);
    }
    if !is_fenced(migration.proposer.catalog()).await? {
        sleep(UNFENCED_WAIT).await;
    }

    let permits = Permits::read(migration).await?;
    if permits.0.is_empty() {
        // The last writes may have created versions that the rows cannot show.
        if let Err(error) = migration.check_versioning().await {
            record(migration, Audit { holds_writes: false, ..audit.clone() }).await?;
            return Err(error);
        }

        // An upload may have begun just before the fence.
        if let Some(obstacle) = uploads.obstacle(migration, audit).await {
            record(migration, Audit { holds_writes: false, ..audit.clone() }).await?;
            return Ok(Progress::Held(obstacle));
        }

        migration.change(MigrationChange::Audited { audit: audit.clone(), is_over: true }).await?;
        return Ok(Progress::Made);
    }

    let expired = permits.expire(migration).await;
    if expired.is_err() || permits.slow_write(migration).is_some() {
        record(migration, Audit { holds_writes: false, ..audit.clone() }).await?;
    }
    expired?;

    sleep(DRAIN_PAUSE).await;
    Ok(Progress::Made)
}

async fn record(migration: &MigrationState<'_>, audit: Audit) -> Result<(), Error> {
    migration.change(MigrationChange::Audited { audit, is_over: false }).await
}

impl Permits {
    pub async fn read(migration: &MigrationState<'_>) -> Result<Self, Error> {
        let catalog = migration.proposer.catalog();
        let mut all = Vec::new();

        if is_fenced(catalog).await? {
            for shard in migration.proposer.shards() {
                let page = queries::write_permits(catalog, FRESH, shard, migration.row().id, PAGE);
                all.extend(page.await?.into_iter().map(|permit| (shard, permit)));
            }
        }

        // IDs are random, and a simulation must be repeatable.
        all.sort_by_cached_key(|(_, permit)| (permit.began, permit.keys.clone()));
        Ok(Self(all))
    }

    pub fn keys(&self) -> BTreeSet<ObjectKey> {
        self.0.iter().flat_map(|(_, permit)| permit.keys.clone()).collect()
    }

    /// Finishes the writes that their nodes have abandoned.
    pub async fn expire(&self, migration: &MigrationState<'_>) -> Result<(), Error> {
        let now = migration.proposer.clock().now();
        let abandoned = self.0.iter().filter(|(_, permit)| permit.due <= now);
        let work =
            Vec::from_iter(abandoned.map(|(shard, permit)| expire(migration, *shard, permit)));

        stream::iter(work).buffered(KEYS_AT_ONCE).try_collect().await
    }

    /// The message for `adopt status` about a forwarded write that is too slow to block the others for.
    fn slow_write(&self, migration: &MigrationState<'_>) -> Option<String> {
        let now = migration.proposer.clock().now();
        let (_, oldest) = self.0.first()?;
        let key = oldest.keys.first()?.as_str();

        (now.since_ms(oldest.began) > HOLD_MS_MAX)
            .then(|| format!("the cutover waits until the source has finished a write of {key:?}"))
    }
}

async fn expire(
    migration: &MigrationState<'_>,
    shard: GroupId,
    permit: &WritePermit,
) -> Result<(), Error> {
    for key in &permit.keys {
        if !migration.bucket.follow_write(key).await.map_err(failed)? {
            return Ok(());
        }
    }

    // The shard refuses this if the permit was renewed meanwhile.
    let change = PermitChange::Expire(permit.due);
    let operation = Operation::ChangePermit { bucket: migration.row().id, id: permit.id, change };
    migration.proposer.commit(shard, operation).await?;
    Ok(())
}
