//! The permit that a node holds while it forwards a write to an origin.
//!
//! A reader can see such a write before the rows show it, and a condition that the rows decide would
//! then miss it. So the write is recorded in a shard before it can take effect, and a cutover waits
//! for all permits. This is the node's side; the steward's is `custody::cutover` in the migration crate.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::custody::{PERMIT_MS, PermitChange};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::origin::AdoptionMode;
use vaultaire_proto::{
    BucketId, Consistency, GroupId, ObjectKey, Operation, Rejection, RequestId, Response,
};

use super::owned;
use crate::call::Context;
use crate::error::Error;
use crate::{commit, custody, limits, request_id};

const RENEWED_EVERY: Duration = Duration::from_millis(PERMIT_MS / 4);

/// It is renewed while it lives. If it is dropped without `release`, it expires, and a migration then
/// looks at its keys. The default stands for a write that needs no permit.
#[derive(Debug, Default)]
pub struct Permit {
    released: Option<oneshot::Sender<()>>,
}

/// Where a permit is recorded.
struct PermitRecord {
    ctx: Arc<Context>,
    shard: GroupId,
    bucket: BucketId,
    id: RequestId,
}

impl Permit {
    /// Waits while a cutover holds writes. None: the bucket forwards writes no more.
    pub async fn acquire(
        ctx: &Arc<Context>,
        bucket: &Bucket,
        keys: &[ObjectKey],
    ) -> Result<Option<Self>, Error> {
        // An owned bucket forwards only the end of an earlier upload, which no reader gets before its row.
        let Some(first) = keys.first().filter(|_| bucket.rules.is_forwarded()) else {
            return Ok(Some(Self::default()));
        };
        if !custody::is_fenced(&*ctx.catalog).await? {
            return Ok(Some(Self::default()));
        }

        let record = PermitRecord {
            ctx: Arc::clone(ctx),
            shard: ctx.shard(bucket, first),
            bucket: bucket.id,
            id: request_id::fresh(),
        };
        let mut bucket = bucket.clone();

        for _ in 0..limits::STALE_CONFIG_ATTEMPTS_MAX {
            bucket = wait_for_cutover(ctx, bucket).await?;
            let is_read_only = bucket.rules.adoption == Some(AdoptionMode::ReadOnly);
            if is_read_only || !bucket.rules.is_forwarded() {
                return Ok(None);
            }

            let grant = PermitChange::Grant { generation: bucket.generation, keys: keys.to_vec() };
            match record.change(grant).await? {
                Response::Rejected(Rejection::StaleConfig) => {
                    bucket = custody::bucket(ctx, bucket.id).await?;
                }
                Response::Rejected(rejection) => return Err(rejection.into()),
                _ => {
                    let (tx, rx) = oneshot::channel();
                    tokio::spawn(record.keep(rx));
                    return Ok(Some(Self { released: Some(tx) }));
                }
            }
        }
        Err(owned::changing())
    }

    /// Call it once the rows show the write, or the origin has refused it. The client does not wait.
    pub fn release(self) {
        if let Some(released) = self.released {
            _ = released.send(());
        }
    }
}

impl PermitRecord {
    /// Ends with the `Permit`. A command that fails is not repeated, since expiry has the same effect.
    async fn keep(self, mut released: oneshot::Receiver<()>) {
        loop {
            match timeout(RENEWED_EVERY, &mut released).await {
                Ok(Ok(())) => break,
                Ok(Err(_dropped)) => return,
                Err(_elapsed) => _ = self.change(PermitChange::Renew).await,
            }
        }
        _ = self.change(PermitChange::Release).await;
    }

    async fn change(&self, change: PermitChange) -> Result<Response, Error> {
        let operation = Operation::ChangePermit { bucket: self.bucket, id: self.id, change };
        commit::commit(&self.ctx, self.shard, request_id::fresh(), operation).await
    }
}

/// Waits while the audit of a bucket holds writes, and returns the bucket as it is then.
pub async fn wait_for_cutover(ctx: &Context, mut bucket: Bucket) -> Result<Bucket, Error> {
    let deadline = commit::deadline();
    while bucket.rules.adoption == Some(AdoptionMode::Indexing) {
        let extras = queries::bucket_extras(&*ctx.catalog, Consistency::Linearizable, bucket.id);
        if extras.await?.custody.audit.is_some_and(|audit| !audit.holds_writes) {
            break;
        }
        if Instant::now() >= deadline {
            return Err(owned::changing());
        }

        sleep(limits::BACKOFF_MAX).await;
        bucket = custody::bucket(ctx, bucket.id).await?;
    }
    Ok(bucket)
}
