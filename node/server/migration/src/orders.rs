//! The operator commands of a migration, such as starting, rolling back and finishing it. They validate the request and
//! change the bucket's row, and the `controller` does the long-running work. An *original* is an object whose data is
//! still in the source bucket.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::{failed, with_out_of_band_writes};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::{MigrationChange, Occasion};
use vaultaire_proto::row::history::SourceVersioning;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::migration::{MigrationTerms, OutOfBandWrite, SourceTotals};
use vaultaire_proto::row::source_bucket::AdoptionMode::{
    Clearing, Closing, Finished, Finishing, Indexing, Owned, ReadOnly, Returning, Shared,
};
use vaultaire_proto::{ObjectKey, Operation, TimeMs};
use vaultaire_router::migration::is_fenced;
use vaultaire_storage::source_bucket::histories::HistoryListing;
use vaultaire_storage::source_bucket::ownership_marker::{self, OwnershipMarker};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{key_probe, protection};

use crate::{FRESH, KEYS_AT_ONCE, MigrationState, rollback, unanswered};

const VERSIONS_ARE_KEPT: &str = "a migration never deletes from a versioned source bucket; omit \
    --keep-originals=false, and delete the source bucket yourself after `adopt finish`";

#[derive(Clone, Copy, Debug, Default)]
pub struct OwnOptions {
    /// `None` leaves the setting unchanged.
    pub keeps_originals: Option<bool>,
    /// Whether keys are compared exactly, instead of being normalized as the source bucket does.
    pub has_exact_keys: bool,
    /// `None` leaves the setting unchanged.
    pub accepts_unverified: Option<bool>,
}

impl MigrationState<'_> {
    /// Starts a migration, or claims its source bucket again, and has that bucket compared with the catalog.
    pub async fn own(&self, options: OwnOptions) -> Result<(), Error> {
        self.check_not_parted()?;
        let begins = matches!(self.mode, ReadOnly | Shared | Clearing);
        if options.has_exact_keys && !begins && !self.row().rules.keys.is_exact() {
            return Err(Error::Unmet(
                "--exact-keys applies only when a migration begins; roll this one back first"
                    .to_owned(),
            ));
        }

        let versions = if begins { self.source_versioning().await? } else { None };
        let MigrationTerms { checks_writes, checks_deletions, .. } =
            if versions.is_some() || self.is_versioned() {
                self.check_versions(options).await?;
                // A versioned source bucket is never written, so it cannot ignore a conditional request.
                MigrationTerms {
                    checks_writes: true,
                    checks_deletions: true,
                    ..MigrationTerms::default()
                }
            } else {
                self.claim(options).await?
            };

        if let Some(accepts) = options.accepts_unverified {
            self.accept_unverified(accepts).await?;
        }
        if let Some(keeps) = options.keeps_originals {
            self.change(MigrationChange::KeepOriginals(keeps)).await?;
        }
        self.change(MigrationChange::Claimed { checks_writes, checks_deletions }).await?;
        match self.mode {
            ReadOnly | Shared | Clearing => return self.begin_indexing(options, versions).await,
            Returning | Closing | Finishing => self.enter(Some(Owned)).await?,
            Indexing | Owned | Finished => {}
        }
        self.change(MigrationChange::BeginAudit).await
    }

    async fn claim(&self, options: OwnOptions) -> Result<MigrationTerms, Error> {
        // A repeated command must not write to a source bucket that stays unchanged.
        if self.mode.tracks_source()
            && self.keeps_source_unchanged
            && options.keeps_originals != Some(false)
            && OwnershipMarker::read(self.bucket.client()).await.map_err(unanswered)?
                == Some(self.ownership_marker())
        {
            return Ok(self.migration.terms);
        }

        let claimed =
            self.ownership_marker().claim(self.bucket.client()).await.map_err(|error| {
                let next = match error {
                    SourceError::Refused(_) => {
                        "to migrate the bucket, the key needs s3:PutObject and s3:DeleteObject"
                    }
                    _ => "repeat the command when it responds",
                };
                Error::Unmet(format!("the source {error}; {next}"))
            })?;
        claimed.ok_or_else(|| {
            Error::Unmet(format!(
                "another cluster owns the bucket; if that cluster is permanently lost, delete {} \
                 from the source bucket",
                ownership_marker::KEY
            ))
        })
    }

    async fn source_versioning(&self) -> Result<Option<SourceVersioning>, Error> {
        protection::versioning(self.bucket.client()).await.map_err(|error| {
            unreadable(&error, "s3:GetBucketVersioning and s3:GetBucketObjectLockConfiguration")
        })
    }

    /// Fails early if the versions of the source bucket cannot be migrated.
    async fn check_versions(&self, options: OwnOptions) -> Result<(), Error> {
        if options.keeps_originals == Some(false) {
            return Err(Error::Unmet(VERSIONS_ARE_KEPT.to_owned()));
        }
        if self.mode == Clearing {
            return Err(Error::Unmet(
                "the rollback is still removing the index; repeat the command when `vaultaire \
                 adopt status` shows the mode shared"
                    .to_owned(),
            ));
        }
        if !is_fenced(self.proposer.catalog()).await? {
            return Err(Error::Unmet(
                "a versioned bucket can be migrated once all nodes are upgraded".to_owned(),
            ));
        }

        let first_page = HistoryListing::new(self.bucket.client(), "").next_page().await;
        first_page.map_err(|error| unreadable(&error, "s3:ListBucketVersions"))?;

        // From then on, new versions get IDs that sort above the imported ones.
        for shard in self.proposer.shards() {
            self.proposer.commit_accepted("the index", shard, Operation::TrackMoveSources).await?;
        }
        Ok(())
    }

    async fn begin_indexing(
        &self,
        options: OwnOptions,
        versions: Option<SourceVersioning>,
    ) -> Result<(), Error> {
        let keys = if options.has_exact_keys {
            KeyRules::default()
        } else if versions.is_some() {
            key_probe::rules_by_upload(self.bucket.client()).await.map_err(|error| {
                let needed = format!(
                    "s3:PutObject and s3:ListMultipartUploadParts. To do without the source's \
                     normalization of keys instead, first run `vaultaire adopt {} --mode own \
                     --exact-keys`",
                    self.row().name
                );
                unreadable(&error, &needed)
            })?
        } else {
            self.bucket.source_key_rules().await.map_err(failed)?
        };

        if is_fenced(self.proposer.catalog()).await? {
            let generation = self.row().generation;
            self.change(MigrationChange::BeginIndexing { generation, keys, versions }).await?;
            tracing::info!(bucket = %self.row().name, ?keys, "a migration has begun");
            return Ok(());
        }
        if !keys.is_exact() {
            return Err(Error::Unmet(
                "the source normalizes keys, which the cluster can do once all nodes are \
                 upgraded; finish the upgrade, or pass --exact-keys"
                    .to_owned(),
            ));
        }
        self.enter(Some(Indexing)).await
    }

    pub async fn keep_originals(&self, keeps_originals: bool) -> Result<(), Error> {
        self.check_has_rows()?;
        if self.is_versioned() && !keeps_originals {
            return Err(Error::Unmet(VERSIONS_ARE_KEPT.to_owned()));
        }
        self.change(MigrationChange::KeepOriginals(keeps_originals)).await
    }

    pub async fn accept_unverified(&self, accepts: bool) -> Result<(), Error> {
        self.change(MigrationChange::AcceptUnverified(accepts)).await
    }

    pub async fn roll_back(&self) -> Result<(), Error> {
        if self.is_versioned() && self.mode.is_owned() {
            rollback::check_possible(self).await?;
        }

        match self.mode {
            Indexing => self.enter(Some(Clearing)).await,
            Owned | Finishing => self.enter(Some(Returning)).await,
            // Clearing the obstacle makes the controller retry at once, whatever its backoff.
            Returning => self.change(MigrationChange::Obstacle(String::new())).await,
            ReadOnly | Shared | Closing | Clearing | Finished => self.check_not_parted(),
        }
    }

    /// Ends the migration and makes the bucket an ordinary one, once its source bucket is emptied and has no unknown
    /// objects.
    pub async fn finish(&self, is_store_gone: bool) -> Result<(), Error> {
        let name = &self.row().name;
        if !matches!(self.mode, Owned | Finishing) {
            return Err(Error::Unmet(format!(
                "the cluster must own the bucket first: run `vaultaire adopt {name} --mode own`, \
                 and wait until `vaultaire adopt status {name}` confirms it"
            )));
        }

        if let Some(conflict) = self.versioning_conflict().await? {
            return Err(Error::Unmet(conflict));
        }

        let totals = self.totals().await?;
        self.check_parting(&totals, is_store_gone)?;
        // If the source does not answer now, the controller asks again.
        if !is_store_gone && let Ok(Some(doubt)) = self.doubt_completeness(&totals).await {
            return Err(Error::Unmet(doubt));
        }

        self.change(MigrationChange::StoreGone(is_store_gone)).await?;
        if self.mode == Owned { self.enter(Some(Finishing)).await } else { Ok(()) }
    }

    /// A warning that unlisted objects may be missed, for a source bucket that is not emptied and whose listings may be
    /// incomplete. That includes every unidentified provider.
    pub fn unlisted_warning(&self) -> Option<String> {
        let is_kept = self.is_versioned() || self.migration.terms.keeps_originals;
        (is_kept && !self.bucket.lists_completely()).then(|| {
            "It is not proven that everything was migrated: the source may have objects or \
             versions that it does not list, such as `a/b` beside `a` at MinIO, also behind a \
             proxy. They stay in the source bucket. Keep it until your applications have shown \
             that nothing is missing."
                .to_owned()
        })
    }

    /// Indexes those of these objects that the source bucket has and does not list. Each may name a version.
    /// Returns for each whether the migration accounts for it afterwards.
    pub async fn look_up(
        &self,
        objects: &[(ObjectKey, Option<String>)],
    ) -> Result<Vec<bool>, Error> {
        if !matches!(self.mode, Owned | Finishing) {
            return Err(Error::Unmet(
                "keys can be looked up only between the cutover and the end of a migration"
                    .to_owned(),
            ));
        }

        let lookups = Vec::from_iter(
            objects.iter().map(|(key, version)| self.look_up_one(key, version.as_deref())),
        );
        stream::iter(lookups).buffered(KEYS_AT_ONCE).try_collect().await
    }

    async fn look_up_one(&self, key: &ObjectKey, version: Option<&str>) -> Result<bool, Error> {
        let key = self.row().rules.keys.normalize(key);
        let found = self.bucket.look_up(&key, version).await;
        found.map_err(|error| {
            Error::Unmet(format!("{:?} cannot be read: {}", key.as_str(), failed(error)))
        })
    }

    /// Lets the bucket finish although its source bucket may still have unlisted objects.
    pub async fn accept_unlisted(&mut self) -> Result<(), Error> {
        self.check_has_rows()?;
        self.change(MigrationChange::AcceptUnlisted).await?;
        self.migration.terms.accepts_unlisted = true;
        Ok(())
    }

    /// Why a comparison cannot prove that all objects were moved. An emptied source bucket hides nothing.
    pub(crate) async fn doubt_completeness(
        &self,
        totals: &SourceTotals,
    ) -> Result<Option<String>, Error> {
        let terms = self.migration.terms;
        if !terms.keeps_originals || totals.stale_objects == 0 || terms.accepts_unlisted {
            return Ok(None);
        }

        // The response identifies the provider.
        OwnershipMarker::read(self.bucket.client()).await.map_err(unanswered)?;
        let name = &self.row().name;
        Ok(self.bucket.client().capabilities().has_folders().then(|| {
            format!(
                "the source can serve objects that it does not list, such as `a/b` beside `a` at \
                 MinIO, so only an emptied source proves that all were moved. Run `vaultaire \
                 adopt {name} --keep-originals=false`, or give up any unlisted objects with \
                 `vaultaire adopt finish {name} --accept-unlisted`"
            )
        }))
    }

    pub(crate) fn check_parting(
        &self,
        totals: &SourceTotals,
        is_store_gone: bool,
    ) -> Result<(), Error> {
        let (name, SourceTotals { originals, out_of_band_writes, .. }) = (&self.row().name, totals);
        if *originals > 0 {
            return Err(Error::Unmet(format!(
                "{originals} of its objects are only in the source bucket: move them with \
                 `vaultaire tier move s3://{name}/ --prefix --to TIER`, or delete them"
            )));
        }
        if *out_of_band_writes > 0 && !is_store_gone {
            Err(Error::Unmet(with_out_of_band_writes(self.row(), *out_of_band_writes)))
        } else {
            Ok(())
        }
    }

    pub async fn compare(&self) -> Result<(), Error> {
        self.check_has_rows()?;
        match self.mode {
            Indexing | Owned | Finishing => self.change(MigrationChange::BeginAudit).await,
            _ => Err(Error::Unmet(
                "the bucket's migration is ending, so there is nothing to compare".to_owned(),
            )),
        }
    }

    pub async fn release_deletion_guard(&self, until: TimeMs) -> Result<(), Error> {
        self.check_has_rows()?;
        self.change(MigrationChange::ReleaseDeletionGuard(until)).await
    }

    /// Lists a page of out-of-band writes (changes made directly in the source bucket) under a prefix, starting at a
    /// key.
    pub async fn out_of_band_writes(
        &self,
        prefix: &str,
        from: &str,
        limit: usize,
    ) -> Result<Vec<OutOfBandWrite>, Error> {
        self.check_has_rows()?;
        let (catalog, mut all) = (self.proposer.catalog(), Vec::new());
        for shard in self.proposer.shards() {
            all.extend(
                queries::out_of_band_writes(
                    catalog,
                    FRESH,
                    shard,
                    self.row().id,
                    from.max(prefix).to_owned(),
                    limit,
                )
                .await?,
            );
        }
        all.retain(|out_of_band_write| out_of_band_write.key.as_str().starts_with(prefix));
        all.sort_by(|one, other| one.key.cmp(&other.key));
        all.truncate(limit);
        Ok(all)
    }

    /// Resolves out-of-band writes. A key stays unresolved if it is busy, or was changed again.
    pub async fn resolve(
        &self,
        out_of_band_writes: &[OutOfBandWrite],
        decision: Occasion,
    ) -> Result<(), Error> {
        let observations = Vec::from_iter(
            out_of_band_writes
                .iter()
                .map(|out_of_band_write| self.bucket.observe(&out_of_band_write.key, decision)),
        );
        stream::iter(observations)
            .buffer_unordered(KEYS_AT_ONCE)
            .map_ok(drop)
            .try_collect()
            .await
            .map_err(failed)
    }

    pub(crate) fn check_has_rows(&self) -> Result<(), Error> {
        let name = &self.row().name;
        self.mode.has_rows().then_some(()).ok_or_else(|| {
            Error::Unmet(format!(
                "this applies only to a bucket that is being migrated: `vaultaire adopt {name} --mode own`"
            ))
        })
    }

    fn check_not_parted(&self) -> Result<(), Error> {
        match self.mode == Finished {
            true => Err(Error::Unmet(
                "the bucket is detached from its source, and is about to become an ordinary bucket"
                    .to_owned(),
            )),
            false => Ok(()),
        }
    }
}

fn unreadable(error: &SourceError, needed: &str) -> Error {
    let next = match error {
        SourceError::Refused(_) => format!("; to migrate the bucket, the key needs {needed}"),
        _ => String::new(),
    };
    Error::Unmet(format!("the source {error}{next}"))
}
