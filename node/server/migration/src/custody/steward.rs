//! Leads one bucket through its modes, and tells in its row what is in the way.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::data::source_buckets::with_strays;
use vaultaire_proto::command::custody::CustodyChange;
use vaultaire_proto::rejection::RejectionKind;
use vaultaire_proto::row::custody::Custody;
use vaultaire_proto::row::origin::AdoptionMode::{
    Clearing, Closing, Indexing, Owned, Parted, Parting, ReadOnly, Returning, Shared,
};
use vaultaire_proto::{BucketId, Operation, Response};
use vaultaire_router::custody::Custodian;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;

use super::copies::FinalCheck;
use super::listings::OpenListings;
use super::remains::Deleter;
use super::rollback::{self, SourceCheck};
use super::uploads::UploadWait;
use super::{Estate, PAUSE, audit, homeward, unanswered};
use crate::custody::progress::Progress;

/// Requests to a store cost money, so the pause doubles with each failure.
const BACKOFF: Backoff = Backoff::new(PAUSE, Duration::from_secs(300));

/// Then a store that does not answer keeps the deed, and the bucket goes on without it.
const DEED_FAILURES_MAX: u32 = 4;

const AUDITED_EVERY_MS: u64 = 7 * 24 * 60 * 60 * 1000;
const OBSTACLE_CHARS_MAX: usize = 2000;

pub struct Steward {
    deleter: Deleter,
    final_check: FinalCheck,
    source_check: SourceCheck,
    listings: OpenListings,
    upload_wait: UploadWait,
    limits: Arc<MoveLimits>,
    failures: u32,
}

impl Steward {
    pub fn new(context: &WorkerContext, limits: Arc<MoveLimits>) -> Self {
        Self {
            deleter: Deleter::new(&context.garbage),
            final_check: FinalCheck::default(),
            source_check: SourceCheck::default(),
            listings: OpenListings::default(),
            upload_wait: UploadWait::default(),
            limits,
            failures: 0,
        }
    }

    pub async fn run(mut self, context: WorkerContext, custodian: Custodian, id: BucketId) {
        let (mut rest, mut was_read) = (None, true);
        loop {
            let read = Estate::read(&context.proposer, &custodian, id).await;
            if was_read && let Err(error) = &read {
                tracing::info!(bucket = id.0, %error, "a migration is suspended for now");
            }
            was_read = read.is_ok();
            let Ok(estate) = read else {
                sleep(PAUSE).await;
                continue;
            };
            // Every command of an operator changes one of the two, and so ends a rest.
            let mut orders = (estate.row().generation, estate.custody.clone());
            if rest
                .as_ref()
                .is_none_or(|(former, until)| *former != orders || *until <= Instant::now())
            {
                let outcome = self.step(&context, &estate).boxed().await;
                self.failures = if outcome.is_ok() { 0 } else { self.failures + 1 };
                let pause = self.failures.checked_sub(1).map_or(Duration::ZERO, |n| BACKOFF.nth(n));
                orders.1.obstacle = report(&estate, &outcome).await;
                rest = Some((orders, Instant::now() + pause));
                if matches!(outcome, Ok(Progress::Made)) {
                    continue;
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn step(
        &mut self,
        context: &WorkerContext,
        estate: &Estate<'_>,
    ) -> Result<Progress, Error> {
        let outcome = match estate.mode {
            ReadOnly | Shared => Ok(Progress::Idle),
            Indexing => {
                audit::advance(estate, &mut self.listings, &mut self.upload_wait).boxed().await
            }
            Owned => self.keep(context, estate).boxed().await,
            Parting => self.part(context, estate).boxed().await,
            Returning | Closing if estate.is_versioned() => {
                rollback::step(estate, &mut self.source_check).boxed().await
            }
            Returning | Closing => {
                homeward::step(context, estate, &mut self.deleter, &self.limits).boxed().await
            }
            Clearing | Parted => self.purge(estate).boxed().await,
        };
        match outcome {
            Err(error @ Error::DeletionsPaused) => Ok(Progress::Held(error.to_string())),
            Err(Error::Rejected { rejection, .. })
                if rejection.kind() == RejectionKind::Overtaken =>
            {
                Ok(Progress::Idle)
            }
            outcome => outcome,
        }
    }

    async fn keep(
        &mut self,
        context: &WorkerContext,
        estate: &Estate<'_>,
    ) -> Result<Progress, Error> {
        let (Custody { audit, last_audit, .. }, now) =
            (&estate.custody, context.proposer.clock().now());
        if audit.is_none()
            && last_audit.as_ref().is_none_or(|last| now.since_ms(last.began) >= AUDITED_EVERY_MS)
        {
            estate.change(CustodyChange::BeginAudit).await?;
        }
        let audited = audit::advance(estate, &mut self.listings, &mut self.upload_wait).await?;
        let collected = match estate.totals().await?.strays {
            0 => self.deleter.collect(context, estate).await?,
            strays => Progress::Held(with_strays(estate.row(), strays)),
        };
        Ok(if collected == Progress::Idle { audited } else { collected })
    }

    /// No shard takes a new original in this mode, so totals without one stay true.
    async fn part(
        &mut self,
        context: &WorkerContext,
        estate: &Estate<'_>,
    ) -> Result<Progress, Error> {
        let (totals, Custody { terms, audit, .. }) = (estate.totals().await?, &estate.custody);
        let has_copies = totals.remnants > 0 || estate.is_versioned();
        let next = match estate.check_parting(&totals, terms.is_store_gone) {
            Err(_) => Owned,
            Ok(()) if terms.is_store_gone => Parted,
            Ok(()) if totals.remnants > 0 && !terms.keeps_originals => {
                // Only a comparison after the last deletion shows what the deleted objects hid.
                if audit.as_ref().is_none_or(|audit| !audit.after.is_empty()) {
                    estate.change(CustodyChange::BeginAudit).await?;
                }
                return self.deleter.collect(context, estate).await;
            }
            Ok(()) if has_copies && !self.final_check.is_complete(estate) => {
                return self.final_check.advance(estate).await;
            }
            Ok(()) if audit.is_some() => {
                return audit::advance(estate, &mut self.listings, &mut self.upload_wait).await;
            }
            // The operator may have chosen to keep the originals after `finish`.
            Ok(()) => match estate.doubt_completeness(&totals).await? {
                Some(doubt) => return Ok(Progress::Held(doubt)),
                None => Parted,
            },
        };
        estate.enter(Some(next)).await.map(|()| Progress::Made)
    }

    async fn purge(&self, estate: &Estate<'_>) -> Result<Progress, Error> {
        let (bucket, mut is_left) = (estate.row().id, false);
        for shard in estate.proposer.shards() {
            let Response::Pruned { more } =
                estate.proposer.commit(shard, Operation::PurgeOrigin { bucket }).await?
            else {
                return Err(Error::Unmet(format!(
                    "shard {shard} has objects that would be lost with their metadata, as happens \
                     after a restore; use `--mode own` again"
                )));
            };
            is_left |= more;
        }
        if !is_left {
            // An origin that must stay unchanged keeps its deed, unless it is used again.
            let is_left_alone = estate.custody.terms.is_store_gone
                || estate.is_versioned()
                || estate.keeps_origin_unchanged && estate.mode == Parted;
            if !is_left_alone && self.failures < DEED_FAILURES_MAX {
                estate.deed().remove(estate.bucket.client()).await.map_err(unanswered)?;
            }
            estate.enter((estate.mode == Clearing).then_some(Shared)).await?;
        }
        Ok(Progress::Made)
    }
}

/// Returns the obstacle that the bucket's row has afterwards.
async fn report(estate: &Estate<'_>, outcome: &Result<Progress, Error>) -> String {
    let obstacle = match outcome {
        Ok(Progress::Made | Progress::Idle) => String::new(),
        Ok(Progress::Held(why)) => why.clone(),
        Err(error) => error.to_string().chars().take(OBSTACLE_CHARS_MAX).collect(),
    };
    if obstacle == estate.custody.obstacle {
        return obstacle;
    }
    if !obstacle.is_empty() {
        tracing::warn!(bucket = %estate.row().name, obstacle, "a migration is blocked");
    }
    if let Err(error) = estate.change(CustodyChange::Obstacle(obstacle.clone())).await {
        tracing::debug!(%error, "the reason for a blocked migration could not be recorded; will retry");
        return estate.custody.obstacle.clone();
    }
    obstacle
}
