//! Makes a plan: gathers its input, computes and stores it, and sends objects to their tiers.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live;
use vaultaire_learner::live::day::{BucketRules, Day};
use vaultaire_learner::live::proposals::Proposal;
use vaultaire_learner::live::savings::{Move, Savings};
use vaultaire_learner::model::weights;
use vaultaire_learner::progress::Progress;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{ConfigureTiering, SendToTier, Target};
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::row::{Bucket, Tiering, TransitionTotals};
use vaultaire_proto::{BucketId, Consistency, GroupId, Operation, Rejection, Response, TimeMs};

use super::budgets::{Budget, Share};
use super::gather::{self, PlanInputs};
use super::{records, renewals};
use crate::accesses::notes::AccessLogBuffer;
use crate::accesses::objects::{InternalBucket, is_lost, parse_key};

/// Objects in the internal bucket: the last savings, their model, and the last plan carried out.
pub const SAVINGS: &str = "learner/savings.json";
const MODEL: &str = "learner/model";
const CARRIED_OUT: &str = "learner/carried-out.json";

/// A model is used this long at most, and no longer than half of the time it was trained on.
const MODEL_AGE_S_MAX: u64 = 30 * DAY_S;

const SEED: u64 = 1;

/// How many past moves are reported.
const PAST_MOVES_MAX: usize = 100;

const SENDS_IN_FLIGHT: usize = 32;

#[derive(Debug)]
pub struct Planner {
    pub objects: InternalBucket,
    pub notes: Arc<AccessLogBuffer>,
    /// The cache for log files.
    pub folder: PathBuf,
    /// Held while a plan is made or the log is tidied up.
    pub lock: Mutex<()>,
}

/// The last plan that was carried out completely. The next one considers only objects that have
/// changed since.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct CarriedOut {
    until_s: u64,
    /// Sum of the generations of all tierings. If it changes, all objects are considered again.
    settings: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanOptions {
    /// Also compute the cost of simple rules and the lowest possible cost, as is done each month.
    pub compare: bool,
    /// Consider all objects, not only those that have changed since the last plan.
    pub all: bool,
    /// The midnight to plan for. `None` is the next one.
    pub until_s: Option<u64>,
}

impl Planner {
    pub async fn savings(&self) -> Result<Option<Savings>, Error> {
        let Some(bytes) = self.read(SAVINGS).await? else { return Ok(None) };
        // A later release may have written a format that this one cannot read.
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// Sums up the objects on their way between tiers.
    pub async fn underway(&self) -> Result<TransitionTotals, Error> {
        let proposer = &self.objects.proposer;
        let mut all = TransitionTotals::default();
        for shard in proposer.shards() {
            let stale = Consistency::Stale;
            let found = queries::transitions(proposer.catalog(), stale, shard, 0, 0).await?;
            all.objects = all.objects.saturating_add(found.underway.objects);
            all.size_bytes = all.size_bytes.saturating_add(found.underway.size_bytes);
        }
        Ok(all)
    }

    pub async fn is_paused(&self) -> Result<bool, Error> {
        let catalog = self.objects.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        Ok(status.transitions_paused_at.is_some())
    }

    pub async fn read(&self, name: &str) -> Result<Option<Bytes>, Error> {
        let Some(bucket) = self.objects.bucket().await? else { return Ok(None) };
        match self.objects.get(&bucket, &parse_key(name)?).await {
            // The learner can recreate all its objects.
            Err(error) if is_lost(&error) => {
                tracing::warn!(name, %error, "an object of the learner's is lost and made again");
                Ok(None)
            }
            found => found,
        }
    }

    /// Makes and carries out a plan. `now` is the cluster's time, the midnights are those of the
    /// log.
    pub async fn run(&self, now: TimeMs, wanted: PlanOptions) -> Result<Savings, Error> {
        let _one_at_a_time = self.lock.lock().await;
        let former = self.savings().await?.unwrap_or_default();
        let clock = self.notes.clock;
        let next_s = (clock.of(now).0 / 1000 + 1).next_multiple_of(DAY_S);
        let now_s = wanted.until_s.unwrap_or(next_s);
        let inputs = gather::gather(&self.objects, &self.folder, self.notes.clock, now_s).await?;
        let rules = self.rules(&inputs, &former).await?;
        let model = self.read(MODEL).await?;
        let before = self.read(CARRIED_OUT).await?.unwrap_or_default();
        let before: CarriedOut = serde_json::from_slice(&before).unwrap_or_default();
        let settings = inputs.buckets.values().map(|(_, tiering)| tiering.generation).sum();
        // A plan from the future was made with a wrong clock.
        let is_future = former.until > now_s;
        // Once a month all objects are considered again, including those that no budget had room
        // for, until such a plan was carried out completely.
        let is_month_open = month(before.until_s) != month(now_s);
        let plans_all = wanted.all || is_month_open || is_future || before.settings != settings;
        let planned_s = if plans_all { 0 } else { before.until_s };
        let compare = wanted.compare || month(former.until) != month(now_s);
        let work = tokio::task::spawn_blocking(move || {
            let planned = plan(&inputs, &rules, model, (now_s, planned_s), compare);
            planned.map(|planned| (planned, inputs, rules))
        });
        let (planned, inputs, rules) = work
            .await
            .map_err(|error| Error::Engine { what: "the learner", why: error.to_string() })??;
        let live::Planned { mut savings, proposals, renewals, model } = planned;
        if !compare && !is_future {
            (savings.rules, savings.least) = (former.rules, former.least);
            savings.compared = former.compared;
            savings.rules.retain(|name, _| live::compared::is_possible(name, &inputs.book));
        }
        savings.demonstration = clock.demonstration(now);
        let is_live =
            |of_plan: &&Move| savings.buckets.get(&of_plan.bucket).is_some_and(|own| own.live);
        let moved: Vec<Move> = savings.moves.iter().filter(is_live).cloned().collect();
        savings.moved = moved.into_iter().chain(former.moved).take(PAST_MOVES_MAX).collect();
        let bucket = self.objects.make_bucket().await?;
        if let Some(model) = model {
            self.objects.put(&bucket, MODEL, with_timestamp(now_s, &model)).await?;
        }
        let books = rules.iter().map(|(name, own)| (name, own.terms.applied_to(&inputs.book)));
        let books: BTreeMap<&String, Book> = books.collect();
        let reasons = proposals.iter().filter_map(|own| Some(own.record(books.get(&own.bucket)?)));
        records::store(&self.objects, &bucket, now_s, reasons).await?;
        renewals::ask(&self.objects, &inputs, &renewals).await?;
        if self.carry_out(&inputs, &savings, &proposals).await? {
            let carried_out = json(&CarriedOut { until_s: now_s, settings })?;
            self.objects.put(&bucket, CARRIED_OUT, carried_out).await?;
        }
        // Stored last, so that the plan is made again if anything before fails.
        self.objects.put(&bucket, SAVINGS, json(&savings)?).await?;
        Ok(savings)
    }

    async fn rules(
        &self,
        inputs: &PlanInputs,
        former: &Savings,
    ) -> Result<BTreeMap<String, BucketRules>, Error> {
        let mut rules = BTreeMap::new();
        for (bucket, tiering) in inputs.buckets.values() {
            let shares = self.shares(bucket.id).await?;
            let risked = shares.values().map(|share| share.risked).fold(0, u64::saturating_add);
            let saved = saved(former, bucket.name.as_str());
            let tiers = tiering.tiers.iter().filter_map(|tier| inputs.book.tier(tier));
            let of_one = BucketRules {
                allowed: tiers.collect(),
                live: tiering.live,
                budget: to_i64(tiering.budget_nano_usd.saturating_add(saved)),
                risked: to_i64(risked),
                terms: gather::terms(&self.objects, bucket).await?,
            };
            rules.insert(bucket.name.to_string(), of_one);
        }
        Ok(rules)
    }

    /// Reads what moves of a bucket have risked and may risk in each shard.
    pub async fn shares(&self, bucket: BucketId) -> Result<BTreeMap<GroupId, Share>, Error> {
        let proposer = &self.objects.proposer;
        let mut shares = BTreeMap::new();
        for shard in proposer.shards() {
            let fresh = Consistency::Linearizable;
            let row = queries::shard_tiering(proposer.catalog(), fresh, shard, bucket).await?;
            let row = row.unwrap_or_default();
            let (risked, allowed) = (row.risked_nano_usd, row.allowed_nano_usd);
            shares.insert(shard, Share { risked, allowed });
        }
        Ok(shares)
    }

    /// Sends the tiering of a bucket and the shares of its budget to all shards.
    pub async fn configure(
        &self,
        bucket: BucketId,
        tiering: &Tiering,
        shares: &BTreeMap<GroupId, Share>,
    ) -> Result<(), Error> {
        for (shard, share) in shares {
            let configure = Operation::ConfigureTiering(ConfigureTiering {
                bucket,
                generation: tiering.generation,
                live: tiering.live,
                tiers: tiering.tiers.clone(),
                allowed_nano_usd: share.allowed,
            });
            let proposer = &self.objects.proposer;
            proposer.commit_accepted("the tiering of a bucket", *shard, configure).await?;
        }
        Ok(())
    }

    /// Sends objects to their tiers. Returns false if some could not be sent.
    async fn carry_out(
        &self,
        inputs: &PlanInputs,
        savings: &Savings,
        proposals: &[Proposal],
    ) -> Result<bool, Error> {
        let mut sends = Vec::new();
        for (bucket, tiering) in inputs.buckets.values().filter(|(_, tiering)| tiering.live) {
            let total = tiering.budget_nano_usd;
            let total = total.saturating_add(saved(savings, bucket.name.as_str()));
            let mut budget = Budget::new(total, self.shares(bucket.id).await?);
            for proposal in proposals.iter().filter(|own| own.bucket == bucket.name.as_str()) {
                let Some(send) = self.send(inputs, bucket, proposal)? else { continue };
                if budget.take(send.0, send.1.risk_nano_usd.unwrap_or(0)) {
                    sends.push(send);
                }
            }
            self.configure(bucket.id, tiering, &budget.shares).await?;
        }
        let sends: Vec<_> =
            sends.into_iter().map(|(shard, send)| self.commit(shard, send)).collect();
        let outcomes: Vec<Result<(), Error>> =
            stream::iter(sends).buffer_unordered(SENDS_IN_FLIGHT).collect().await;
        let failed = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        let Some(error) = failed.clone().next() else { return Ok(true) };
        tracing::warn!(%error, objects = failed.count(), "some objects are not sent to their tier; the next plan has them again");
        Ok(false)
    }

    /// Builds the command for a proposal. Returns `None` if the object has changed since the log.
    fn send(
        &self,
        inputs: &PlanInputs,
        bucket: &Bucket,
        proposal: &Proposal,
    ) -> Result<Option<(GroupId, SendToTier)>, Error> {
        let object_key = (bucket.id, parse_key(&proposal.key)?);
        let Some(object) = inputs.stock.get(&object_key) else { return Ok(None) };
        let written = TimeMs(object.written_s.saturating_mul(1000));
        if self.notes.clock.of(written).0 / 1000 >= proposal.at_s {
            return Ok(None);
        }
        let Some(tier) = inputs.book.tiers.get(proposal.to) else { return Ok(None) };
        let target =
            Target { bucket: bucket.id, bucket_generation: bucket.generation, key: object_key.1 };
        let send = SendToTier {
            target,
            version: object.version,
            tier: tier.name.clone(),
            after: object.sent.as_ref().map(|(_, transition, _)| *transition),
            risk_nano_usd: Some(u64::try_from(proposal.risk).unwrap_or(0)),
        };
        Ok(Some((object.shard, send)))
    }

    async fn commit(&self, shard: GroupId, send: SendToTier) -> Result<(), Error> {
        let key = send.target.key.clone();
        match self
            .objects
            .proposer
            .commit(shard, Operation::SendToTier { send, rule: None })
            .await?
        {
            // The object has changed meanwhile. The next plan considers its new state.
            Response::SentToTier { .. }
            | Response::Rejected(
                Rejection::Superseded | Rejection::NoSuchVersion | Rejection::NoSuchBucket,
            ) => Ok(()),
            other => Err(unexpected(key.as_str(), "send to tier", other)),
        }
    }
}

/// What moves have saved a bucket so far. This may be risked again.
pub fn saved(savings: &Savings, bucket: &str) -> u64 {
    let ledger = savings.buckets.get(bucket);
    let saved = ledger.map_or(0, |ledger| ledger.all_hot.saturating_sub(ledger.paid));
    u64::try_from(saved).unwrap_or(0)
}

fn plan(
    inputs: &PlanInputs,
    rules: &BTreeMap<String, BucketRules>,
    model: Option<Bytes>,
    (now_s, planned_s): (u64, u64),
    compare: bool,
) -> Result<live::Planned, Error> {
    let first_s = inputs.log.first_s;
    let model =
        model.and_then(|bytes| usable_model((first_s, now_s), &bytes).map(weights::from_bytes));
    // A model that cannot be read is trained again.
    let model = model.and_then(Result::ok).map(Arc::new);
    let day = Day {
        log: &inputs.log,
        book: &inputs.book,
        from_s: first_s,
        now_s,
        planned_s,
        placed: &inputs.placed,
        gone: &inputs.gone,
        sent: &inputs.sent,
        buckets: rules,
        model,
        seed: SEED,
        threads: NonZeroUsize::MIN,
        compare,
    };
    live::plan(&day, &Progress::default()).map_err(Error::simulation)
}

fn month(at_s: u64) -> (u32, u8) {
    let date = Date::of_day(at_s / DAY_S);
    (date.year, date.month)
}

/// Puts the time of training before a model.
fn with_timestamp(now_s: u64, model: &[u8]) -> Bytes {
    Bytes::from([&now_s.to_be_bytes(), model].concat())
}

/// Returns the model, or `None` if it is too old.
fn usable_model((first_s, now_s): (u64, u64), bytes: &[u8]) -> Option<&[u8]> {
    let (trained_s, model) = bytes.split_first_chunk::<8>()?;
    let trained_s = u64::from_be_bytes(*trained_s);
    let serves_s = (trained_s.saturating_sub(first_s) / 2).min(MODEL_AGE_S_MAX);
    (trained_s..trained_s.saturating_add(serves_s)).contains(&now_s).then_some(model)
}

fn to_i64(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}

pub fn json(value: &impl Serialize) -> Result<Bytes, Error> {
    let text = serde_json::to_vec(value);
    text.map(Bytes::from).map_err(|error| Error::Engine { what: "JSON", why: error.to_string() })
}
