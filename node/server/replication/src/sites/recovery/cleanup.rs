//! Permanently removes the deleted versions in recovery areas (where mirrored buckets keep them) once their recovery
//! period has passed, and removes deleted buckets that have none left. Versions that were deleted only with their
//! bucket are reported instead.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::command::replication::MirrorChange;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::mirror::RECOVERY_MS;
use vaultaire_proto::{GroupId, Operation};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::metrics::Metrics;

use super::{area_of, candidates, label};
use crate::sites::entries::{FRESH, STALE};
use crate::sites::versions;

pub const PROBLEMS: &str = "deleted buckets";

const PAUSE: Duration = Duration::from_secs(5);

/// A review of the deleted buckets is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 20;

/// Expiration runs rarely, because it lists every recovery area.
const EXPIRATION_PAUSE: Duration = Duration::from_secs(3600);

pub async fn run(proposer: Proposer, metrics: Arc<Metrics>) {
    let mut next_expiration = Instant::now();
    let mut pause = PAUSE;

    loop {
        sleep(pause).await;

        let began = Instant::now();
        match review_buckets(&proposer).await {
            Ok(problems) => metrics.health.set(PROBLEMS, problems),
            Err(error) => tracing::debug!(%error, "deleted buckets could not be reviewed"),
        }
        pause = began.elapsed().saturating_mul(PAUSE_FACTOR).clamp(PAUSE, EXPIRATION_PAUSE);

        if began >= next_expiration {
            match expire_all(&proposer).await {
                Ok(()) => next_expiration = Instant::now() + EXPIRATION_PAUSE,
                Err(error) => tracing::debug!(%error, "deleted versions could not be expired"),
            }
        }
    }
}

async fn review_buckets(proposer: &Proposer) -> Result<Vec<Problem>, Error> {
    let mut problems = Vec::new();

    // Until all shards have applied a bucket's deletion, some may still accept writes.
    let mut deleted = queries::deleted_buckets(proposer.catalog(), STALE).await?;
    deleted.retain(|bucket| bucket.settled);

    for bucket in deleted {
        let had_uploads = discard_uploads(proposer, &bucket).await?;

        if versions::exist(proposer, bucket.id).await? {
            let name = label(&bucket);
            let message = format!(
                "bucket {name} was deleted at another site, and this site keeps versions whose deletion it has not received"
            );
            problems.push(Problem::with_next_step(Code::DeletedBucketKept, &name, &message));
        } else if !had_uploads && !versions::exist(proposer, bucket.id.recovery_area()).await? {
            let forget = Operation::ForgetDeletedBucket { bucket: bucket.id };
            proposer.commit_accepted("a deleted bucket", GroupId::CONTROL, forget).await?;
        }
    }
    Ok(problems)
}

/// Aborts one page of uploads, as DeleteBucket would have. Returns whether there were any.
async fn discard_uploads(proposer: &Proposer, bucket: &Bucket) -> Result<bool, Error> {
    let list = ListUploads { bucket: bucket.id, limit: queries::PAGE, ..ListUploads::default() };
    let page = queries::list_uploads(proposer.catalog(), FRESH, list).await?;

    let changes = Vec::from_iter(page.items.into_iter().filter_map(|item| match item {
        ListItem::Entry(listed) => {
            Some((listed.key, MirrorChange::DiscardUpload { upload: listed.id }))
        }
        ListItem::Prefix(_) => None,
    }));
    let had_uploads = !changes.is_empty();

    versions::change(proposer, bucket, changes).await?;
    Ok(had_uploads)
}

async fn expire_all(proposer: &Proposer) -> Result<(), Error> {
    for bucket in candidates(proposer).await? {
        expire(proposer, &area_of(proposer, &bucket).await?).await?;
    }
    Ok(())
}

/// The shard decides by its own time whether a version is due.
async fn expire(proposer: &Proposer, area: &Bucket) -> Result<(), Error> {
    let mut after = None;

    loop {
        if queries::cluster_status(proposer.catalog(), FRESH)
            .await?
            .deletions_wait_since()
            .is_some()
        {
            return Ok(());
        }

        let mut page = versions::page(proposer, area.id, "", after).await?;
        let now = proposer.clock().now();
        page.versions
            .retain(|listed| now.since_ms(listed.entry.mirror().deleted_at) >= RECOVERY_MS);

        let changes = page.versions.into_iter().map(|listed| {
            let version = listed.entry.id();
            let null = listed.entry.null();
            (listed.key, MirrorChange::Destroy { version, null, is_forced: false })
        });
        versions::change(proposer, area, changes.collect()).await?;

        if page.next.is_none() {
            return Ok(());
        }
        after = page.next;
    }
}
