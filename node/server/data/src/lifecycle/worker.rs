//! Executes the lifecycle rules of buckets, on the control group's leader. Versions expire only at midnight, so every
//! bucket is scanned once a day, and again after a change of its configuration.
//!
//! New rules that would remove more than `gc.brake_percent` of the bucket at once are held until an operator confirms
//! them. The mass-deletion guard on blob deletions would act too late, since the metadata would already be gone.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::command::{Expire, Expiring, RuleCondition, SendToTier, Target, shard_of};
use vaultaire_proto::lifecycle::{Expired, day};
use vaultaire_proto::row::lifecycle::LifecycleState;
use vaultaire_proto::row::watermark::leads_to;
use vaultaire_proto::row::{Bucket, BucketPhase, Versioning};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketId, Consistency, GroupId, Operation, Rejection, Response, TimeMs};
use vaultaire_router::accesses::{Access, AccessKind, AccessLog};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;

use crate::data::DataContext;
use crate::lifecycle::scan::{BucketScan, DueChanges, DueMove, Preview, TieredRules};
use crate::lifecycle::sites::{SiteCheck, Verdict};
use crate::region_clients::RegionClients;

pub const PAUSE: Duration = Duration::from_secs(5);

const COMMANDS_IN_FLIGHT: usize = 32;

/// At this percentage, rules never wait.
const ALL_PERCENT: u32 = 100;

/// After this long, transitions and upload aborts proceed without the expirations that wait for other sites.
const SHORT_WAIT_MS: u64 = 60_000;
/// A wait for other sites is reported as a problem once a version is overdue by this long.
const LONG_WAIT_MS: u64 = 3_600_000;

#[derive(Debug)]
pub struct LifecycleWorker {
    throttle: Throttle,
    /// The day and the generation of each bucket when it was read last.
    done: BTreeMap<BucketId, (u64, u64)>,
    sites: SiteCheck,
    waits: BTreeMap<BucketId, Wait>,
    /// A problem for each bucket whose rules need confirmation.
    held: Vec<Problem>,
}

/// A bucket whose expirations wait for the changes of other sites.
#[derive(Debug, Default)]
struct Wait {
    cutoff: Option<TimeMs>,
    /// The day and the generation for which all other actions are done.
    scanned: Option<(u64, u64)>,
    /// The day and the generation for which the objects that have arrived give no reason to hold the rules.
    checked: Option<(u64, u64)>,
    /// When the earliest postponed expiration was due.
    due: Option<TimeMs>,
    problem: Option<Problem>,
}

/// What a scan does with the versions that are due to expire.
#[derive(Debug)]
enum Expirations<'a> {
    Apply,
    Postpone { first_due: &'a mut Option<TimeMs> },
}

/// Whether a bucket has to be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Done,
    Again,
}

impl LifecycleWorker {
    /// `deletes_per_second` limits the removal of versions.
    pub fn new(deletes_per_second: u32) -> Self {
        Self {
            throttle: Throttle::new(deletes_per_second.into()),
            done: BTreeMap::new(),
            sites: SiteCheck::default(),
            waits: BTreeMap::new(),
            held: Vec::new(),
        }
    }

    /// Without these clients, nothing expires in a bucket that is shared with other sites.
    pub fn with_regions(self, clients: Option<Arc<RegionClients>>) -> Self {
        Self { sites: SiteCheck::new(clients), ..self }
    }

    /// Reads the buckets that are due.
    pub async fn step(&mut self, context: &DataContext) {
        if !(context.leads)(GroupId::CONTROL) {
            self.done.clear();
            self.waits.clear();
            self.held.clear();
        } else if let Err(error) = self.read_buckets(context).await {
            tracing::warn!(%error, "lifecycle rules could not be applied; will retry");
        }

        self.sites.forget_answers();
        let problems = self.waits.values().filter_map(|wait| wait.problem.clone());
        context.metrics.health.set("lifecycle", problems.chain(self.held.iter().cloned()));
    }

    async fn read_buckets(&mut self, context: &DataContext) -> Result<(), Error> {
        let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
        let former = std::mem::take(&mut self.done);
        let mut waits = std::mem::take(&mut self.waits);
        let mut held = Vec::new();
        let mut is_paused = false;
        let mut after = None;
        loop {
            let page =
                queries::buckets(catalog, stale, after, String::new(), queries::PAGE).await?;
            let Some(last) = page.last() else {
                self.held = held;
                return Ok(());
            };
            after = Some(last.name.clone());
            held.extend(page.iter().filter_map(hold_of));

            for row in page {
                let now = context.proposer.clock().now();
                let seen = (day(now), row.generation);
                if former.get(&row.id) == Some(&seen) {
                    self.done.insert(row.id, seen);
                    continue;
                }
                if row.phase != BucketPhase::Open || !row.settled {
                    continue;
                }
                let progress = match row.rules.lifecycle {
                    LifecycleState::Absent | LifecycleState::Held => continue,
                    LifecycleState::Active if is_paused => continue,
                    LifecycleState::Unchecked | LifecycleState::Active => {
                        let wait = waits.remove(&row.id).unwrap_or_default();
                        self.carry_out_or_wait(context, &row, now, wait).await
                    }
                };
                match progress {
                    Ok(Progress::Done) => {
                        self.done.insert(row.id, seen);
                    }
                    Ok(Progress::Again) => {}
                    Err(Error::DeletionsPaused) => is_paused = true,
                    Err(error) => {
                        tracing::warn!(bucket = %row.name, %error, "the lifecycle rules of a bucket could not be applied; will retry");
                    }
                }
            }
        }
    }

    async fn carry_out_or_wait(
        &mut self,
        context: &DataContext,
        bucket: &Bucket,
        now: TimeMs,
        mut wait: Wait,
    ) -> Result<Progress, Error> {
        let verdict = self.sites.judge(&context.proposer, bucket, now, wait.cutoff).await?;

        // A site that still lacks objects cannot tell how much new rules would remove, and its
        // expirations would replicate to a site that holds the rules.
        let is_complete = matches!(verdict, Verdict::CompleteUntil(_));
        let is_check_due = is_complete || wait.checked != Some((day(now), bucket.generation));
        if bucket.rules.lifecycle == LifecycleState::Unchecked && is_check_due {
            let Some(state) = check(context, bucket, now).await? else {
                return Ok(Progress::Again);
            };
            if is_complete || state == LifecycleState::Held {
                decide(&context.proposer, bucket, state).await?;
                return Ok(Progress::Again);
            }
            wait.checked = Some((day(now), bucket.generation));
        }

        let (cutoff, why) = match verdict {
            Verdict::CompleteUntil(until) => {
                let progress = self.carry_out(context, bucket, until, Expirations::Apply).await?;
                return Ok(if day(until) == day(now) { progress } else { Progress::Again });
            }
            Verdict::Behind { cutoff, why } => (Some(cutoff), why),
            Verdict::Stalled { why } => (None, why),
        };

        // The usual wait is too short to be worth a second scan.
        let is_short = cutoff.is_some_and(|cutoff| now.since_ms(cutoff) < SHORT_WAIT_MS);
        let seen = Some((day(now), bucket.generation));
        if !is_short && wait.scanned != seen {
            wait.due = None;
            let postpone = Expirations::Postpone { first_due: &mut wait.due };
            if self.carry_out(context, bucket, now, postpone).await? == Progress::Done {
                wait.scanned = seen;
            }
        }

        let problem = wait.due.filter(|due| now.since_ms(*due) >= LONG_WAIT_MS).map(|_| {
            let message = format!("no version expires in bucket {}, because {why}", bucket.name);
            Problem::with_next_step(Code::ExpirationWaits, bucket.name.as_str(), &message)
        });
        self.waits.insert(bucket.id, Wait { cutoff, problem, ..wait });
        Ok(Progress::Again)
    }

    async fn carry_out(
        &self,
        context: &DataContext,
        bucket: &Bucket,
        now: TimeMs,
        mut expirations: Expirations<'_>,
    ) -> Result<Progress, Error> {
        // Otherwise a large bucket would be scanned repeatedly in vain while deletions are paused.
        context.may_delete().await?;
        let Some(rules) = rules(context, bucket).await? else {
            return Ok(Progress::Again);
        };
        let mut scan = BucketScan::of_affected(context.proposer.catalog(), bucket.id, &rules, now);
        let status =
            queries::cluster_status(context.proposer.catalog(), Consistency::Stale).await?;
        while let Some(mut page) = scan.page().await? {
            if let Expirations::Postpone { first_due } = &mut expirations {
                let is_upload = |one: &Expired| matches!(one.what, Expiring::Upload(_));
                let postponed = page.expired.iter().filter(|one| !is_upload(one));
                **first_due = postponed.map(|one| one.due).chain(**first_due).min();
                page.expired.retain(is_upload);
            }

            // A rule does not move an object back to its tier after a capacity watermark has moved it on from there.
            page.moves.retain(|due| {
                let is_further = |former: &String| leads_to(&status.watermarks, &due.tier, former);
                !due.former_tier.as_ref().is_some_and(is_further)
            });
            if page == DueChanges::default() {
                continue;
            }
            context.may_delete().await?;
            if !(context.leads)(GroupId::CONTROL) {
                return Ok(Progress::Again);
            }
            let expiries = page.expired.into_iter();
            let expiries = expiries.map(|expired| self.expire(context, bucket, expired).boxed());
            let moves = page.moves.into_iter().map(|due| self.send(context, bucket, due).boxed());
            let changes: Vec<_> = expiries.chain(moves).collect();
            let mut outcomes = stream::iter(changes).buffer_unordered(COMMANDS_IN_FLIGHT);
            while let Some(outcome) = outcomes.next().await {
                if outcome? == Progress::Again {
                    return Ok(Progress::Again);
                }
            }
        }
        Ok(Progress::Done)
    }

    async fn expire(
        &self,
        context: &DataContext,
        bucket: &Bucket,
        expired: Expired,
    ) -> Result<Progress, Error> {
        self.throttle.take(1).await;
        let Expired { key, what, due, tags, .. } = expired;
        let shard = shard_of(bucket.id, &key, context.proposer.catalog().cluster().shards);
        let ends_object = matches!(what, Expiring::Current(_));
        let target =
            Target { bucket: bucket.id, bucket_generation: bucket.generation, key: key.clone() };

        let expire = Operation::Expire(Expire { target, owner: bucket.owner, due, what, tags });
        match context.proposer.commit(shard, expire).await? {
            Response::Deleted(_) | Response::Done => {
                context.metrics.expired();

                // Otherwise savings would count the object only until its last read.
                if let Some(log) = context.notes.as_ref().filter(|_| ends_object) {
                    let at = context.proposer.clock().now();
                    log.note(Access {
                        at,
                        bucket: &bucket.name,
                        key: &key,
                        kind: AccessKind::Delete,
                    });
                }
                Ok(Progress::Done)
            }
            Response::Rejected(rejection) => Ok(after(rejection)),
            _ => Err(Error::UnexpectedAnswer { question: "expiry" }),
        }
    }

    /// Queues the move of an object to another tier. `tiers::mover` copies its data.
    async fn send(
        &self,
        context: &DataContext,
        bucket: &Bucket,
        due_move: DueMove,
    ) -> Result<Progress, Error> {
        self.throttle.take(1).await;
        let DueMove { key, version, tier, after: former, due, tags, .. } = due_move;
        let shard = shard_of(bucket.id, &key, context.proposer.catalog().cluster().shards);
        let target = Target { bucket: bucket.id, bucket_generation: bucket.generation, key };
        let send = SendToTier { target, version, tier, after: former, risk_nano_usd: None };
        let rule = Some(RuleCondition { due, tags });
        match context.proposer.commit(shard, Operation::SendToTier { send, rule }).await? {
            Response::SentToTier { .. } => {
                context.metrics.sent_by_rule();
                Ok(Progress::Done)
            }
            Response::Rejected(rejection) => Ok(after(rejection)),
            _ => Err(Error::UnexpectedAnswer { question: "transition by a rule" }),
        }
    }
}

/// The health check of sites reports their buckets, so that `site status` shows those too.
fn hold_of(bucket: &Bucket) -> Option<Problem> {
    let is_held =
        bucket.rules.lifecycle == LifecycleState::Held && bucket.phase == BucketPhase::Open;
    if !is_held || bucket.rules.has_site_replicas {
        return None;
    }

    let name = bucket.name.as_str();
    let message = format!(
        "bucket {name} has lifecycle rules that need confirmation; run `vaultaire bucket lifecycle \
         preview {name}`, then `vaultaire bucket lifecycle confirm {name}`"
    );
    Some(Problem::new(Code::LifecycleHeld, name, message))
}

/// Decides whether the bucket must be scanned again after an action was rejected.
fn after(rejection: Rejection) -> Progress {
    match rejection {
        Rejection::NotDue => {
            tracing::warn!(
                "this node's clock is ahead of the other nodes, so lifecycle rules do not act on it; correct the clock"
            );
            Progress::Again
        }
        Rejection::StaleConfig | Rejection::ConfigAhead => Progress::Again,
        // It was replaced, removed, locked or sent elsewhere meanwhile.
        _ => Progress::Done,
    }
}

/// The rules that a bucket had at the generation of `bucket`, or None if it has changed since.
async fn rules(context: &DataContext, bucket: &Bucket) -> Result<Option<TieredRules>, Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    let extras = queries::bucket_extras(catalog, fresh, bucket.id).await?;
    // Only in this order does an equal generation mean that the rules belong to it.
    let row = queries::bucket_by_id(catalog, fresh, bucket.id).await?;
    if row.is_none_or(|row| row.generation != bucket.generation) {
        return Ok(None);
    }
    TieredRules::of(catalog, &context.targets, bucket.id, extras.lifecycle).await.map(Some)
}

/// Computes the effect that the rules of a bucket would have at a given time.
pub async fn preview(
    proposer: &Proposer,
    bucket: &Bucket,
    rules: &TieredRules,
    at: TimeMs,
) -> Result<Preview, Error> {
    let keeps_versions = bucket.versioning == Versioning::Enabled;
    let mut scan = BucketScan::new(proposer.catalog(), bucket.id, rules, at);
    if keeps_versions {
        scan = scan.looking_ahead_from(proposer.clock().now());
    }

    Preview::of(scan, keeps_versions).await
}

/// Whether new rules may be carried out or must be held. `None`: they have changed again.
async fn check(
    context: &DataContext,
    bucket: &Bucket,
    now: TimeMs,
) -> Result<Option<LifecycleState>, Error> {
    let Some(rules) = rules(context, bucket).await? else { return Ok(None) };
    let percent = context.garbage.guard_percent;
    let is_too_much = percent < ALL_PERCENT
        && preview(&context.proposer, bucket, &rules, now).await?.exceeds(percent);
    let state = match is_too_much {
        true => LifecycleState::Held,
        false => LifecycleState::Active,
    };
    if state == LifecycleState::Held {
        tracing::warn!(bucket = %bucket.name, percent,
            "new lifecycle rules would remove more than this share of the bucket at once, so they \
             are blocked: review them with `vaultaire bucket lifecycle preview`, and allow them with \
             `vaultaire bucket lifecycle confirm`");
    }
    Ok(Some(state))
}

/// Approves or holds the rules that a bucket has at its current generation.
pub async fn decide(
    proposer: &Proposer,
    bucket: &Bucket,
    state: LifecycleState,
) -> Result<(), Error> {
    let change = BucketChange::CheckLifecycle { generation: bucket.generation, state };
    let change = Operation::ChangeBucket { bucket: bucket.id, change };
    let subject = format!("bucket {}", bucket.name);
    match proposer.commit_accepted(&subject, GroupId::CONTROL, change).await? {
        Response::Bucket(row) => {
            settle_bucket(proposer.catalog(), row).await?;
            Ok(())
        }
        _ => Err(Error::UnexpectedAnswer { question: "lifecycle rules" }),
    }
}
