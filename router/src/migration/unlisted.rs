//! Indexes objects that a migration's source bucket serves but does not list, such as `a/b` beside `a` at MinIO.
//!
//! Such an object is *unlisted* if it has no row and is older than the last *audit*, the comparison of the source
//! bucket with the catalog. A newer one is an out-of-band write. Requests ask the source bucket before they rely on
//! an object's absence. So do deletions: they then record the object as stale, which keeps a later request from
//! finding the deleted object again.

use futures::future::BoxFuture;
use http::StatusCode;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{MigrationChange, Occasion};
use vaultaire_proto::row::migration::PendingWriteBack;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{GroupId, ObjectKey, Operation, Response};
use vaultaire_storage::provider::Support;
use vaultaire_storage::source_bucket::ownership_marker;

use super::{FRESH, MigratingBucket, Observation, bucket, failure, is_fenced};
use crate::error::Error;
use crate::source_errors::changing;
use crate::{commit, limits, request_id};

impl MigratingBucket {
    /// Indexes the key's unlisted object, if it has one. In a versioned bucket that is its current version, and
    /// the one that `version` names.
    pub(crate) fn discover<'a>(
        &'a self,
        key: &'a ObjectKey,
        version: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if self.is_versioned() {
                return self.discover_versions(key, version).await;
            }
            if !self.may_hide(key).await? {
                return Ok(());
            }

            for _ in 0..limits::RESOLVE_ATTEMPTS_MAX {
                let seen = self.look(key).await?;
                if !self.is_unlisted(&seen).await? || self.index_unlisted(&seen).await? {
                    return Ok(());
                }
            }
            Err(changing())
        })
    }

    /// Like `discover`. Returns whether the migration accounts for the object: it has a row, a client has
    /// deleted or replaced it, or it is an out-of-band write.
    pub async fn look_up(&self, key: &ObjectKey, version: Option<&str>) -> Result<bool, Error> {
        self.discover(key, version).await?;
        if !self.is_versioned() {
            self.report_direct_write(key).await?;
        }

        if self.has_row(key, version).await? {
            return Ok(true);
        }
        if self.is_versioned() {
            return self.account_for(key, version).await;
        }
        if is_known(&self.beside(key, None).await?) {
            return Ok(true);
        }

        let shard = self.ctx.shard(&self.row, key);
        let out_of_band_writes = queries::out_of_band_writes(
            &*self.ctx.catalog,
            FRESH,
            shard,
            self.row.id,
            key.to_string(),
            1,
        )
        .await?;
        Ok(out_of_band_writes.iter().any(|out_of_band_write| out_of_band_write.key == *key))
    }

    /// An audit compares only listed keys and those that have not moved, so it misses this write.
    async fn report_direct_write(&self, key: &ObjectKey) -> Result<(), Error> {
        let seen = self.look(key).await?;
        if seen.is_explained() || self.commit_observation(&seen, Occasion::Doubt).await? {
            return Ok(());
        }
        Err(changing())
    }

    /// Rules out most keys without a listing, which costs more than a HEAD.
    async fn may_hide(&self, key: &ObjectKey) -> Result<bool, Error> {
        let Ok(object) = self.original(key) else { return Ok(false) };
        if key.as_str() == ownership_marker::KEY || self.lists_completely() {
            return Ok(false);
        }

        let extras = queries::bucket_extras(&*self.ctx.catalog, FRESH, self.row.id).await?;
        if extras.migration.terms.is_store_gone || is_known(&self.beside(key, None).await?) {
            return Ok(false);
        }

        match object.head().await {
            // The key is invalid there, or its object needs a customer's key. A listing tells which.
            Err(error) if error.has_status(StatusCode::BAD_REQUEST) => Ok(true),
            head => Ok(head.map_err(failure)?.is_some()),
        }
    }

    pub fn lists_completely(&self) -> bool {
        self.client().capabilities().complete_listing == Support::Yes
    }

    pub async fn is_unlisted(&self, seen: &Observation) -> Result<bool, Error> {
        let catalog = &*self.ctx.catalog;
        let Some(found) = &seen.found else { return Ok(false) };
        if is_known(seen) || self.lists_completely() || !is_fenced(catalog).await? {
            return Ok(false);
        }

        let last_audit =
            queries::bucket_extras(catalog, FRESH, self.row.id).await?.migration.last_audit;
        if !last_audit.is_some_and(|audit| found.is_older_than(audit.began)) {
            return Ok(false);
        }

        let shard = self.ctx.shard(&self.row, &seen.key);
        let from = seen.key.to_string();
        let out_of_band_writes =
            queries::out_of_band_writes(catalog, FRESH, shard, self.row.id, from, 1).await?;
        Ok(out_of_band_writes.iter().all(|out_of_band_write| out_of_band_write.key != seen.key))
    }

    /// False: the key or the bucket has changed meanwhile.
    pub async fn index_unlisted(&self, seen: &Observation) -> Result<bool, Error> {
        self.cancel_finish().await?;

        let is_indexed = self.commit_observation(seen, Occasion::Unlisted).await?;
        if is_indexed {
            tracing::info!(bucket = %self.row.name, key = %seen.key, "an object that the source did not list was indexed");
        }
        Ok(is_indexed)
    }

    /// Cancels `adopt finish`. A finishing bucket indexes no more objects, and must not finish without this one.
    pub(super) async fn cancel_finish(&self) -> Result<(), Error> {
        let catalog = &*self.ctx.catalog;
        let row = settle_bucket(catalog, bucket(&self.ctx, self.row.id).await?).await?;
        if row.rules.adoption != Some(AdoptionMode::Finishing) {
            return Ok(());
        }

        let mode = Some(AdoptionMode::Owned);
        let response = self
            .change_migration(MigrationChange::Mode { generation: row.generation, mode })
            .await?;
        settle_bucket(catalog, bucket(&self.ctx, self.row.id).await?).await?;

        if matches!(response, Response::Bucket(_)) {
            tracing::warn!(bucket = %row.name, "`adopt finish` was cancelled: the source has objects that it did not list");
            // The source may list more of them by now.
            self.change_migration(MigrationChange::BeginAudit).await?;
        }
        Ok(())
    }

    async fn change_migration(&self, change: MigrationChange) -> Result<Response, Error> {
        let operation = Operation::ChangeMigration { bucket: self.row.id, change };
        commit::commit(&self.ctx, GroupId::CONTROL, request_id::fresh(), operation).await
    }
}

/// Whether the rows already describe an object at the source bucket.
fn is_known(rows: &Observation) -> bool {
    rows.head.as_ref().is_some_and(|head| head.is_original())
        || rows.pending_write_back.as_ref().is_some_and(PendingWriteBack::has_remains)
}
