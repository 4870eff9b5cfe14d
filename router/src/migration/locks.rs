//! Reads the retention and the legal hold of an *original*, a version whose data is still in the source bucket.
//!
//! Listings do not have locks, and indexing makes no request for each version. So a shard treats an original
//! as locked until its move, or a request that depends on its locks, has read them. A lock can still be set
//! directly at the source bucket after that, so the last check of a migration reads them again.

use http::HeaderMap;
use vaultaire_proto::command::migration::{OriginalChange, VersionsChange};
use vaultaire_proto::object::guards::Retention;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{ObjectKey, Operation, Response};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::tags::Original;

use super::{MigratingBucket, failure};
use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::source_errors::changing;
use crate::{commit, http_date, object_lock, request_id, source_objects};

impl MigratingBucket {
    /// Gives a moved version the stricter locks that its source bucket has now, or fails.
    pub async fn carry_over_locks(&self, key: &ObjectKey, moved: &Version) -> Result<(), Error> {
        if self.row.rules.lock.is_none() {
            return Ok(());
        }

        let object = Original { version: moved.source_id(), ..self.original(key)? };
        let (retention, legal_hold) = match read(object, &HeaderMap::new()).await {
            Err(error) if is_deleted(&error) => return Ok(()),
            locks => locks.map_err(failure)?,
        };

        let now = self.ctx.clock.now();
        let missing_retention = |version: &Version| {
            retention.filter(|at_source| version.lacks_source_retention(*at_source, now))
        };
        if missing_retention(moved).is_none() && !moved.lacks_source_hold(legal_hold) {
            return Ok(());
        }

        let locks = VersionsChange::SetLocks { version: moved.id, retention, legal_hold };
        if !self.change(key, OriginalChange::Versions(locks)).await? {
            return Err(changing());
        }

        // Of two retentions, one may be longer and the other in the stricter mode.
        let selector = Some(VersionSelector::Id(moved.id));
        let entry = source_objects::entry(&self.ctx, self.row.id, key, selector).await?;
        let locked = entry.and_then(VersionEntry::object);
        if let Some(missing) = locked.as_ref().and_then(missing_retention) {
            return Err(conflict(moved, missing));
        }

        tracing::info!(bucket = %self.row.name, %key, "a lock was copied from the source bucket after the move");
        Ok(())
    }
}

fn is_deleted(error: &SourceError) -> bool {
    let codes = ["NoSuchKey", "NoSuchVersion"];
    matches!(error, SourceError::Refused(refusal) if codes.contains(&refusal.code.as_str()))
}

fn conflict(moved: &Version, at_source: Retention) -> Error {
    let message = format!(
        "its version {} has {} retention until {} at the source, and another mode in the cluster. \
         In the cluster, set COMPLIANCE retention until the later of the two dates",
        moved.shown_id(),
        object_lock::mode_name(at_source.mode),
        http_date::iso8601(at_source.until)
    );
    Error::with(Code::InvalidRequest, message)
}

/// Reads the locks of the selected version into its row, if it is an original.
pub async fn load(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
) -> Result<(), Error> {
    if bucket.rules.lock.is_none() {
        return Ok(());
    }
    let found =
        source_objects::entry(ctx, bucket.id, key, selector).await?.and_then(VersionEntry::object);
    let Some(original) = found.filter(Version::has_unread_locks) else { return Ok(()) };

    let source_bucket = ctx.source_connection(bucket).await?;
    let object = Original {
        client: &source_bucket.client,
        key: key.as_str(),
        version: original.source_id(),
    };
    let (retention, legal_hold) = read(object, &HeaderMap::new()).await.map_err(|error| {
        tracing::warn!(bucket = %bucket.name, %key, %error, "the locks of a version cannot be read in the source bucket");
        let message = "The locks of this version cannot be read in the source bucket, so it stays \
            protected; try again.";
        Error::with(Code::ServiceUnavailable, message)
    })?;

    let locks = VersionsChange::SetLocks { version: original.id, retention, legal_hold };
    let operation = Operation::ChangeOriginal {
        bucket: bucket.id,
        owner: bucket.owner,
        key: key.clone(),
        change: OriginalChange::Versions(locks),
    };
    match commit::commit(ctx, ctx.shard(bucket, key), request_id::fresh(), operation).await? {
        Response::Done => Ok(()),
        _ => Err(changing()),
    }
}

/// Uses the lock headers of a GET where they are present. A missing header proves nothing, since stores omit
/// those that the access key may not read.
pub(super) async fn read(
    object: Original<'_>,
    headers: &HeaderMap,
) -> Result<(Option<Retention>, bool), SourceError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let mode = text(object_lock::MODE).and_then(|mode| object_lock::parse_mode(mode).ok());
    let until = text(object_lock::UNTIL).and_then(http_date::parse_any);
    let hold = text(object_lock::HOLD).and_then(|status| object_lock::parse_hold(status).ok());

    let retention = match mode.zip(until) {
        Some((mode, until)) => Some(Retention { mode, until }),
        None => object.retention().await?,
    };
    let legal_hold = match hold {
        Some(is_on) => is_on,
        None => object.legal_hold().await?,
    };
    Ok((retention, legal_hold))
}
