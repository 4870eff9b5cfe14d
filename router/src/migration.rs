//! Copies single objects of a migrating bucket from and to its *source bucket* at another provider. Workers decide
//! which and when, so the errors here are worded for operators. An *original* is an object whose data is still in
//! the source bucket. A *pending write-back* is a row for a change that the source bucket does not have.
//!
//! `fetch` moves an original to a tier, `evidence` checks the copy, and `write_back` changes a key in the source
//! bucket. `obstacles` finds objects that cannot be written back, and `unlisted` indexes those that listings omit.
//! In a versioned bucket, `versions` compares a key's versions with its rows, and `locks` reads Object Lock settings.

pub mod fetch;
pub mod evidence;
pub mod write_back;
mod obstacles;
mod unlisted;
pub mod versions;
pub(crate) mod locks;

use std::sync::Arc;

use http::HeaderMap;
use http::header::ETAG;
use tokio::time::sleep;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{Occasion, OriginalChange};
use vaultaire_proto::level::FENCED_CUTOVER_LEVEL;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::migration::{self, Fingerprint, PendingWriteBack};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, BucketExtras, Versioning};
use vaultaire_proto::{
    BucketId, Catalog, CatalogError, Consistency, ETag, ObjectKey, Operation, Rejection, Response,
};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::tags::Original;
use vaultaire_storage::source_bucket::{SourceClient, key_probe, listing};

use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::source_connections::SourceConnection;
use crate::{commit, key_readings, limits, request_id, source_objects};

const FRESH: Consistency = Consistency::Linearizable;

#[derive(Clone, Debug)]
pub struct Migrator(Arc<Context>);

/// A bucket whose objects have rows in the catalog, with the connection to its source bucket.
#[derive(Debug)]
pub struct MigratingBucket {
    pub row: Bucket,
    ctx: Arc<Context>,
    source_bucket: Arc<SourceConnection>,
}

/// The rows of a key, and the object that was `found` under that key in the source bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    pub key: ObjectKey,
    pub head: Option<Version>,
    pub pending_write_back: Option<PendingWriteBack>,
    pub found: Option<Fingerprint>,
}

impl Migrator {
    pub fn new(ctx: Arc<Context>) -> Self {
        Self(ctx)
    }

    pub async fn open(&self, row: Bucket) -> Result<MigratingBucket, Error> {
        MigratingBucket::open(&self.0, row).await
    }
}

impl Observation {
    pub fn is_explained(&self) -> bool {
        migration::is_explained(
            self.head.as_ref(),
            self.pending_write_back.as_ref(),
            self.found.as_ref(),
        )
    }
}

impl MigratingBucket {
    pub(crate) async fn open(ctx: &Arc<Context>, row: Bucket) -> Result<Self, Error> {
        Ok(Self { source_bucket: ctx.source_connection(&row).await?, ctx: Arc::clone(ctx), row })
    }

    pub fn client(&self) -> &SourceClient {
        &self.source_bucket.client
    }

    pub fn is_versioned(&self) -> bool {
        self.row.versioning != Versioning::Off
    }

    pub(crate) async fn mode_now(&self) -> Result<Option<AdoptionMode>, Error> {
        Ok(bucket(&self.ctx, self.row.id).await?.rules.adoption)
    }

    /// Reads the rows of a key, and pairs them with an earlier result from the source bucket. The pending
    /// write-back is read first, so that its revision covers the current version (`head`) too.
    pub async fn beside(
        &self,
        key: &ObjectKey,
        found: Option<Fingerprint>,
    ) -> Result<Observation, Error> {
        let pending_write_back = pending_write_back(&self.ctx, &self.row, key).await?;
        Ok(Observation {
            key: key.clone(),
            head: head(&self.ctx, self.row.id, key).await?,
            pending_write_back,
            found,
        })
    }

    /// Reads the rows of a key, and then asks the source bucket.
    pub async fn look(&self, key: &ObjectKey) -> Result<Observation, Error> {
        let rows = self.beside(key, None).await?;
        // MinIO would list the other key's object under this one.
        if self.key_at_source(key).await? != *key {
            return Ok(rows);
        }

        Ok(Observation {
            found: listing::find(self.client(), key.as_str()).await.map_err(failure)?,
            ..rows
        })
    }

    /// How the source bucket normalizes keys. It must have the ownership marker.
    pub async fn source_key_rules(&self) -> Result<KeyRules, Error> {
        let rules =
            self.source_bucket.key_rules.get_or_try_init(|| key_probe::rules_of(self.client()));
        Box::pin(rules).await.copied().map_err(failure)
    }

    /// The key that a request for this one would reach.
    async fn key_at_source(&self, key: &ObjectKey) -> Result<ObjectKey, Error> {
        if KeyRules::ALL.normalize(key) == *key {
            return Ok(key.clone());
        }
        Ok(self.source_key_rules().await?.normalize(key))
    }

    /// Commits an observation to the key's shard. Returns whether the shard has accepted it.
    pub async fn commit_observation(
        &self,
        observation: &Observation,
        occasion: Occasion,
    ) -> Result<bool, Error> {
        let change = OriginalChange::Observation {
            head: observation.head.as_ref().map(|head| head.id),
            revision: observation.pending_write_back.as_ref().map(|row| row.revision),
            found: observation.found.clone(),
            occasion,
        };
        self.change(&observation.key, change).await
    }

    /// Observes a key and commits the result.
    pub async fn observe(&self, key: &ObjectKey, occasion: Occasion) -> Result<bool, Error> {
        if self.is_versioned() {
            let seen = self.look_at_versions(key, None).await?;
            return self.compare_versions(&seen, occasion).await;
        }
        self.commit_observation(&self.look(key).await?, occasion).await
    }

    /// Updates the rows of a key that a node may have written. False: other writes were faster each time.
    pub async fn follow_write(&self, key: &ObjectKey) -> Result<bool, Error> {
        note_key(self, &self.row.rules.keys.normalize(key), None, None).await
    }

    /// False: the key or the bucket has changed meanwhile, or it is too early.
    async fn change(&self, key: &ObjectKey, change: OriginalChange) -> Result<bool, Error> {
        let Bucket { id: bucket, owner, .. } = self.row;
        self.commit(key, Operation::ChangeOriginal { bucket, owner, key: key.clone(), change })
            .await
    }

    async fn commit(&self, key: &ObjectKey, operation: Operation) -> Result<bool, Error> {
        match commit::commit(
            &self.ctx,
            self.ctx.shard(&self.row, key),
            request_id::fresh(),
            operation,
        )
        .await?
        {
            Response::Rejected(Rejection::Superseded | Rejection::NotDue | Rejection::Unknown) => {
                Ok(false)
            }
            Response::Rejected(rejection) => Err(rejection.into()),
            _ => Ok(true),
        }
    }

    /// Refuses a key that a proxy may take for the bucket itself, or for something outside it.
    fn original<'a>(&'a self, key: &'a ObjectKey) -> Result<Original<'a>, Error> {
        key_readings::other_readings(key.as_str())?;
        Ok(Original { client: self.client(), key: key.as_str(), version: None })
    }
}

/// Whether every node has the commands of [`FENCED_CUTOVER_LEVEL`].
pub async fn is_fenced(catalog: &dyn Catalog) -> Result<bool, CatalogError> {
    Ok(catalog.supports(FENCED_CUTOVER_LEVEL)
        || queries::knows(catalog, FENCED_CUTOVER_LEVEL).await?)
}

/// Converts an error of the source bucket. A refusal keeps its status and its code.
fn failure(error: SourceError) -> Error {
    let message = format!("the source {error}");
    match error {
        SourceError::Refused(refusal) => {
            Error::relayed(&refusal.code, refusal.status, message, HeaderMap::new())
        }
        SourceError::Unsendable(_) => Error::with(Code::InvalidArgument, message),
        SourceError::Unreachable(_) | SourceError::Unfit { .. } | SourceError::Unsupported(_) => {
            Error::with(Code::ServiceUnavailable, message)
        }
    }
}

pub(crate) fn etag_in(headers: &HeaderMap) -> Option<ETag> {
    ETag::parse(headers.get(ETAG)?.to_str().ok()?).ok()
}

pub(crate) async fn bucket(ctx: &Context, id: BucketId) -> Result<Bucket, Error> {
    queries::bucket_by_id(&*ctx.catalog, FRESH, id)
        .await?
        .ok_or_else(|| Error::new(Code::NoSuchBucket))
}

/// The current object of a key, without the parts of a large one.
pub(crate) async fn head(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Option<Version>, Error> {
    Ok(source_objects::entry(ctx, bucket, key, None).await?.and_then(VersionEntry::object))
}

/// Whether no request may change the source bucket after the cutover. That holds for versioned buckets and for those
/// of `vaultaire migrate`. `--keep-originals` alone only prevents the deletion of objects.
pub fn keeps_source_unchanged(bucket: &Bucket, extras: &BucketExtras) -> bool {
    bucket.versioning != Versioning::Off
        || extras.migration.terms.keeps_originals && extras.import.is_some()
}

pub(crate) async fn pending_write_back(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
) -> Result<Option<PendingWriteBack>, Error> {
    let (shard, from) = (ctx.shard(bucket, key), key.as_str().to_owned());
    let mut page =
        queries::pending_write_backs(&*ctx.catalog, FRESH, shard, bucket.id, from, 1).await?;
    Ok(page.pop().filter(|row| row.key == *key))
}

/// An attempt fails if another write of the key gets its row first.
const NOTE_ATTEMPTS_MAX: u32 = 16;

/// Records the write of one key. Returns false if it must not be acknowledged, as when the key was changed in the
/// cluster meanwhile.
pub async fn note_key(
    bucket: &MigratingBucket,
    key: &ObjectKey,
    etag: Option<ETag>,
    version: Option<&str>,
) -> Result<bool, Error> {
    if bucket.is_versioned() {
        // A bucket that does not normalize keys does not know which spelling the source bucket has written.
        let other = KeyRules::ALL.normalize(key);
        return Ok(Box::pin(bucket.follow_versions(key, version)).await?
            && (other == *key || Box::pin(bucket.follow_versions(&other, version)).await?));
    }

    let mut counts = false;
    for attempt in 1..=NOTE_ATTEMPTS_MAX {
        let observation = bucket.look(key).await?;
        if counts && observation.is_explained() {
            break;
        }
        if !bucket.commit_observation(&observation, Occasion::Forwarded { etag }).await? {
            sleep(limits::BACKOFF_FIRST * attempt).await;
            continue;
        }
        // The row of an object that is still at the source bucket follows the source bucket, even if its tags were
        // changed here.
        counts |= observation.pending_write_back.is_none()
            || observation.head.as_ref().is_some_and(|head| head.is_original());
        // A deletion leaves nothing that a compare-and-set could see, so a new row needs a second look.
        if observation.pending_write_back.is_some()
            || observation.head.is_some()
            || observation.found.is_none()
        {
            break;
        }
    }
    // Once the migration is finishing, no new row may refer to an object in the source bucket.
    Ok(counts
        && !matches!(
            bucket.mode_now().await?,
            None | Some(AdoptionMode::Finishing | AdoptionMode::Finished)
        ))
}

/// Indexes the key's unlisted object in a migrating bucket, if it has one.
pub async fn discover(
    ctx: &Arc<Context>,
    bucket: &Bucket,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<(), Error> {
    if !bucket.rules.adoption.is_some_and(AdoptionMode::tracks_source) {
        return Ok(());
    }
    MigratingBucket::open(ctx, bucket.clone()).await?.discover(key, version).await
}
