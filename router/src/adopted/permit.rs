//! A *permit* is an expiring record in a shard that a node holds while it forwards a write to a source bucket.
//!
//! At a migration's *cutover*, the catalog takes over from the source bucket. A reader can see a forwarded write
//! before the catalog's rows reflect it, and a condition that the rows decide would then miss it. So the permit is
//! committed before the write can take effect, and a cutover waits for all permits. This is the node's side; the
//! controller's is `migration::cutover` in the migration crate.
//!
//! The mode of a permit also makes conflicting writes of a key wait, while a node checks a condition
//! that the source bucket would ignore.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{PERMIT_MS, PermitChange, PermitMode};
use vaultaire_proto::level::RETRY_SCOPE_LEVEL;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{
    BucketId, Consistency, GroupId, ObjectKey, Operation, Rejection, RequestId, Response,
};
use vaultaire_storage::backoff::Backoff;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::request_id::{self, ScopedRequestId};
use crate::{commit, limits, migration, source_errors};

const RENEWED_EVERY: Duration = Duration::from_millis(PERMIT_MS / 4);

/// The rest of the permit's time is left for a request that is on its way to the source bucket.
const VALID_FOR: Duration = Duration::from_millis(PERMIT_MS * 3 / 4);

/// A held permit, which is renewed in the background. If it is dropped without `release`, it expires, and a
/// migration then indexes its keys. The default value stands for a write that needs no permit.
#[derive(Debug, Default)]
pub struct Permit {
    /// One for each shard with a record.
    released: Vec<oneshot::Sender<()>>,
    /// When each record of an exclusive permit was last known to be valid. A record that has lapsed stays invalid.
    confirmed: Vec<Arc<Mutex<Instant>>>,
}

/// Where a permit is recorded.
struct PermitRecord {
    ctx: Arc<Context>,
    shard: GroupId,
    bucket: BucketId,
    id: RequestId,
    confirmed: Arc<Mutex<Instant>>,
}

impl Permit {
    /// Waits while a cutover blocks writes. None: the bucket no longer forwards writes.
    pub async fn acquire(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: &Bucket,
        keys: &[ObjectKey],
        mode: PermitMode,
    ) -> Result<Option<Self>, Error> {
        // A migrating bucket forwards only the end of an earlier upload, which no reader gets before its row.
        if keys.is_empty() || !bucket.rules.is_forwarded() {
            return Ok(Some(Self::default()));
        }
        if !migration::is_fenced(&*ctx.catalog).await? {
            return Ok(Some(Self::default()));
        }

        let mode = if ctx.catalog.supports(RETRY_SCOPE_LEVEL) { mode } else { PermitMode::Shared };
        let is_checked = mode == PermitMode::Exclusive;

        // All writes of a key use the same shard. Acquiring shards in order prevents deadlocks.
        let mut by_shard = BTreeMap::<GroupId, Vec<ObjectKey>>::new();
        for key in keys {
            let shard = ctx.shard(bucket, &KeyRules::ALL.normalize(key));
            by_shard.entry(shard).or_default().push(key.clone());
        }

        let mut permit = Self::default();
        for (shard, keys) in by_shard {
            let record = PermitRecord {
                ctx: Arc::clone(ctx),
                shard,
                bucket: bucket.id,
                id: request_id::fresh(),
                confirmed: Arc::new(Mutex::new(Instant::now())),
            };
            let granted = record.grant(call, bucket.clone(), &keys, mode).await;
            if !matches!(granted, Ok(true)) {
                permit.release();
                return granted.map(|_| None);
            }

            permit.confirmed.extend(is_checked.then(|| Arc::clone(&record.confirmed)));
            let (tx, rx) = oneshot::channel();
            tokio::spawn(record.keep(rx));
            permit.released.push(tx);
        }
        Ok(Some(permit))
    }

    pub fn is_held(&self) -> bool {
        !self.released.is_empty()
    }

    /// Cancels a request to the source bucket once the permit of a checked write may have expired, as after a pause
    /// of this process. Another write may then have changed the object that the node has checked.
    pub async fn protect<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut request = Box::pin(request);
        poll_fn(|task| {
            if self.confirmed.iter().any(|at| at.lock().elapsed() >= VALID_FOR) {
                let why = "The condition could not be confirmed in time. Try again.";
                return Poll::Ready(Err(Error::with(Code::SlowDown, why)));
            }
            request.as_mut().poll(task)
        })
        .await
    }

    /// Must be called once the rows reflect the write, or the source bucket has refused it. The client does not wait.
    pub fn release(self) {
        for released in self.released {
            _ = released.send(());
        }
    }
}

impl PermitRecord {
    /// Returns whether the bucket still forwards writes.
    async fn grant(
        &self,
        call: &Call,
        mut bucket: Bucket,
        keys: &[ObjectKey],
        mode: PermitMode,
    ) -> Result<bool, Error> {
        for _ in 0..limits::STALE_CONFIG_ATTEMPTS_MAX {
            bucket = wait_for_cutover(&self.ctx, bucket).await?;
            let is_read_only = bucket.rules.adoption == Some(AdoptionMode::ReadOnly);
            if is_read_only || !bucket.rules.is_forwarded() {
                return Ok(false);
            }

            let grant =
                PermitChange::Grant { generation: bucket.generation, keys: keys.to_vec(), mode };
            match self.commit_when_free(call, grant).await? {
                Response::Rejected(Rejection::StaleConfig) => {
                    bucket = migration::bucket(&self.ctx, bucket.id).await?;
                }
                Response::Rejected(rejection) => return Err(rejection.into()),
                _ => return Ok(true),
            }
        }
        Err(source_errors::changing())
    }

    /// Waits while another permit excludes this one.
    async fn commit_when_free(&self, call: &Call, grant: PermitChange) -> Result<Response, Error> {
        // A write with an unknown outcome keeps its permit until that expires.
        let deadline = commit::deadline() + Duration::from_millis(PERMIT_MS);
        let backoff = Backoff::new(limits::BACKOFF_FIRST, limits::BACKOFF_MAX);
        let mut pause = backoff.first();

        while Instant::now() < deadline {
            *self.confirmed.lock() = Instant::now();
            match self.commit(call.request_id(), grant.clone()).await? {
                Response::Rejected(Rejection::OperationAborted) => sleep(pause).await,
                response => return Ok(response),
            }
            pause = backoff.after(pause);
        }
        Err(Error::with(Code::SlowDown, "Another write to this key is in progress. Try again."))
    }

    /// Renews the record until the `Permit` ends. A failed command is not repeated, since expiry has the same effect.
    async fn keep(self, mut released: oneshot::Receiver<()>) {
        loop {
            match timeout(RENEWED_EVERY, &mut released).await {
                Ok(Ok(())) => break,
                Ok(Err(_dropped)) => return,
                Err(_elapsed) => self.renew().await,
            }
        }
        _ = self.change(PermitChange::Release).await;
    }

    async fn renew(&self) {
        let began = Instant::now();
        let is_renewed = matches!(self.change(PermitChange::Renew).await, Ok(Response::Done));

        let mut confirmed = self.confirmed.lock();
        if is_renewed && confirmed.elapsed() < VALID_FOR {
            *confirmed = began;
        }
    }

    async fn change(&self, change: PermitChange) -> Result<Response, Error> {
        self.commit(request_id::fresh().into(), change).await
    }

    async fn commit(
        &self,
        request: ScopedRequestId,
        change: PermitChange,
    ) -> Result<Response, Error> {
        let operation = Operation::ChangePermit { bucket: self.bucket, id: self.id, change };
        commit::commit(&self.ctx, self.shard, request, operation).await
    }
}

/// Waits while the cutover blocks writes to the bucket, and returns the bucket's row from afterwards.
pub async fn wait_for_cutover(ctx: &Context, mut bucket: Bucket) -> Result<Bucket, Error> {
    let deadline = commit::deadline();
    while bucket.rules.adoption == Some(AdoptionMode::Indexing) {
        let extras = queries::bucket_extras(&*ctx.catalog, Consistency::Linearizable, bucket.id);
        if extras.await?.migration.audit.is_some_and(|audit| !audit.holds_writes) {
            break;
        }
        if Instant::now() >= deadline {
            return Err(source_errors::changing());
        }

        sleep(limits::BACKOFF_MAX).await;
        bucket = migration::bucket(ctx, bucket.id).await?;
    }
    Ok(bucket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_does_not_continue_after_its_permit_has_lapsed() {
        let permit =
            Permit { confirmed: vec![Arc::new(Mutex::new(Instant::now()))], ..Permit::default() };
        let request = async |pause| {
            sleep(pause).await;
            Ok(())
        };

        assert!(permit.protect(request(VALID_FOR / 2)).await.is_ok());
        assert_eq!(permit.protect(request(VALID_FOR)).await.unwrap_err().code(), "SlowDown");
    }
}
