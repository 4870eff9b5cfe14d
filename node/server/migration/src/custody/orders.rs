//! What operators ask of a bucket that the cluster owns, or is to own. A steward does what takes time.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::source_buckets::{failed, with_strays};
use vaultaire_proto::TimeMs;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::custody::{CustodyChange, Occasion};
use vaultaire_proto::row::custody::{CustodyTerms, OriginTotals, Stray};
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::origin::AdoptionMode::{
    Clearing, Closing, Indexing, Owned, Parted, Parting, ReadOnly, Returning, Shared,
};
use vaultaire_router::custody::is_fenced;
use vaultaire_storage::origin::deed::{self, Deed};
use vaultaire_storage::origin::refusal::OriginError;

use super::{Estate, FRESH, KEYS_AT_ONCE, unanswered};

#[derive(Clone, Copy, Debug, Default)]
pub struct OwnOptions {
    /// None: as before.
    pub keeps_originals: Option<bool>,
    /// The bucket does not take over its origin's rules for keys.
    pub has_exact_keys: bool,
    /// None: as before.
    pub accepts_unverified: Option<bool>,
}

impl Estate<'_> {
    /// Claims the origin, also anew, and compares it with the rows.
    pub async fn own(&self, options: OwnOptions) -> Result<(), Error> {
        self.check_not_parted()?;
        let begins = matches!(self.mode, ReadOnly | Shared | Clearing);
        if options.has_exact_keys && !begins && !self.row().rules.keys.is_exact() {
            return Err(Error::Unmet(
                "--exact-keys applies only when a migration begins; roll this one back first"
                    .to_owned(),
            ));
        }

        let claimed = self.deed().claim(self.bucket.client()).await.map_err(|error| {
            let next = match error {
                OriginError::Refused(_) => {
                    "to migrate the bucket, the key needs s3:PutObject and s3:DeleteObject"
                }
                _ => "repeat the command when it responds",
            };
            Error::Unmet(format!("the source {error}; {next}"))
        })?;
        let CustodyTerms { checks_writes, checks_deletions, .. } = claimed.ok_or_else(|| {
            Error::Unmet(format!(
                "another cluster owns the bucket; if that cluster is permanently lost, delete {} \
                 from the source bucket",
                deed::KEY
            ))
        })?;
        if let Some(accepts) = options.accepts_unverified {
            self.accept_unverified(accepts).await?;
        }
        if let Some(keeps) = options.keeps_originals {
            self.change(CustodyChange::KeepOriginals(keeps)).await?;
        }
        self.change(CustodyChange::Claimed { checks_writes, checks_deletions }).await?;
        match self.mode {
            ReadOnly | Shared | Clearing => return self.begin_indexing(options).await,
            Returning | Closing | Parting => self.enter(Some(Owned)).await?,
            Indexing | Owned | Parted => {}
        }
        self.change(CustodyChange::BeginAudit).await
    }

    async fn begin_indexing(&self, options: OwnOptions) -> Result<(), Error> {
        let keys = if options.has_exact_keys {
            KeyRules::default()
        } else {
            self.bucket.origin_key_rules().await.map_err(failed)?
        };

        if is_fenced(self.proposer.catalog()).await? {
            let generation = self.row().generation;
            self.change(CustodyChange::BeginIndexing { generation, keys }).await?;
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
        self.change(CustodyChange::KeepOriginals(keeps_originals)).await
    }

    pub async fn accept_unverified(&self, accepts: bool) -> Result<(), Error> {
        self.change(CustodyChange::AcceptUnverified(accepts)).await
    }

    pub async fn go_home(&self) -> Result<(), Error> {
        match self.mode {
            Indexing => self.enter(Some(Clearing)).await,
            Owned | Parting => self.enter(Some(Returning)).await,
            // The steward then tries again at once, however long it meant to pause.
            Returning => self.change(CustodyChange::Obstacle(String::new())).await,
            ReadOnly | Shared | Closing | Clearing | Parted => self.check_not_parted(),
        }
    }

    /// Makes it an ordinary bucket, once its origin is emptied and has nothing unknown.
    pub async fn finish(&self, is_store_gone: bool) -> Result<(), Error> {
        let name = &self.row().name;
        if !matches!(self.mode, Owned | Parting) {
            return Err(Error::Unmet(format!(
                "the cluster must own the bucket first: run `vaultaire adopt {name} --mode own`, \
                 and wait until `vaultaire adopt status {name}` confirms it"
            )));
        }

        let totals = self.totals().await?;
        self.check_parting(&totals, is_store_gone)?;
        // If the source does not answer now, the steward asks again.
        if !is_store_gone && let Ok(Some(doubt)) = self.doubt_completeness(&totals).await {
            return Err(Error::Unmet(doubt));
        }

        self.change(CustodyChange::StoreGone(is_store_gone)).await?;
        if self.mode == Owned { self.enter(Some(Parting)).await } else { Ok(()) }
    }

    /// Lets the bucket finish although its origin may still have unlisted objects.
    pub async fn accept_unlisted(&mut self) -> Result<(), Error> {
        self.check_has_rows()?;
        self.change(CustodyChange::AcceptUnlisted).await?;
        self.custody.terms.accepts_unlisted = true;
        Ok(())
    }

    /// Why a comparison cannot prove that all objects were moved. An emptied origin hides nothing.
    pub(super) async fn doubt_completeness(
        &self,
        totals: &OriginTotals,
    ) -> Result<Option<String>, Error> {
        let terms = self.custody.terms;
        if !terms.keeps_originals || totals.remnants == 0 || terms.accepts_unlisted {
            return Ok(None);
        }

        // The response identifies the provider.
        Deed::read(self.bucket.client()).await.map_err(unanswered)?;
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

    pub(super) fn check_parting(
        &self,
        totals: &OriginTotals,
        is_store_gone: bool,
    ) -> Result<(), Error> {
        let (name, OriginTotals { originals, strays, .. }) = (&self.row().name, totals);
        if *originals > 0 {
            return Err(Error::Unmet(format!(
                "{originals} of its objects are only in the source bucket: move them with \
                 `vaultaire tier move s3://{name}/ --prefix --to TIER`, or delete them"
            )));
        }
        if *strays > 0 && !is_store_gone {
            Err(Error::Unmet(with_strays(self.row(), *strays)))
        } else {
            Ok(())
        }
    }

    pub async fn compare(&self) -> Result<(), Error> {
        self.check_has_rows()?;
        match self.mode {
            Indexing | Owned | Parting => self.change(CustodyChange::BeginAudit).await,
            _ => Err(Error::Unmet(
                "the bucket's migration is ending, so there is nothing to compare".to_owned(),
            )),
        }
    }

    pub async fn release_brake(&self, until: TimeMs) -> Result<(), Error> {
        self.check_has_rows()?;
        self.change(CustodyChange::ReleaseBrake(until)).await
    }

    /// The first strays below a prefix, from a key on.
    pub async fn strays(
        &self,
        prefix: &str,
        from: &str,
        limit: usize,
    ) -> Result<Vec<Stray>, Error> {
        self.check_has_rows()?;
        let (catalog, mut all) = (self.proposer.catalog(), Vec::new());
        for shard in self.proposer.shards() {
            all.extend(
                queries::strays(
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
        all.retain(|stray| stray.key.as_str().starts_with(prefix));
        all.sort_by(|one, other| one.key.cmp(&other.key));
        all.truncate(limit);
        Ok(all)
    }

    /// A key stays a stray if it is busy, or was changed again.
    pub async fn resolve(&self, strays: &[Stray], decision: Occasion) -> Result<(), Error> {
        let sightings =
            Vec::from_iter(strays.iter().map(|stray| self.bucket.sight(&stray.key, decision)));
        stream::iter(sightings)
            .buffer_unordered(KEYS_AT_ONCE)
            .map_ok(drop)
            .try_collect()
            .await
            .map_err(failed)
    }

    pub(super) fn check_has_rows(&self) -> Result<(), Error> {
        let name = &self.row().name;
        self.mode.has_rows().then_some(()).ok_or_else(|| {
            Error::Unmet(format!(
                "this applies only to a bucket that is being migrated: `vaultaire adopt {name} --mode own`"
            ))
        })
    }

    fn check_not_parted(&self) -> Result<(), Error> {
        match self.mode == Parted {
            true => Err(Error::Unmet(
                "the bucket is detached from its source, and is about to become an ordinary bucket"
                    .to_owned(),
            )),
            false => Ok(()),
        }
    }
}
