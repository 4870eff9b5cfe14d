//! The nightly tiering plan for the cluster's own (not adopted) buckets. It gathers the access log and the current
//! objects, computes the plan, queues its moves, and stores the savings report (the ledger).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::objects::json;
use vaultaire_data::pricing::gather::{self, TieredBuckets};
use vaultaire_learner::digest::Digest;
use vaultaire_learner::digest::joined::{DigestedObjects, Join};
use vaultaire_learner::digest::own::{InferredMove, OwnObjects};
use vaultaire_learner::live::day::{BucketRules, Day, Sharding};
use vaultaire_learner::live::savings::Savings;
use vaultaire_learner::live::{self, Planned};
use vaultaire_learner::progress::Progress;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, Consistency, TimeMs};

use super::baseline::Baseline;
use super::copy_records::CopyRecords;
use super::planner::{PlanOptions, Planner, SAVINGS, saved, to_i64};
use super::{models, noncurrent, records, renewals, sends, stock};

/// Objects in the internal bucket: the model of the last plans, and the last plan that was carried out.
const MODEL: &str = "learner/model";
const CARRIED_OUT: &str = "learner/carried-out.json";

/// A bucket's first requests may come through a node whose clock is behind.
const CLOCKS_APART_MS: u64 = 5 * 60 * 1000;

/// The last plan that was carried out completely. The next one considers only objects that have
/// changed since.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct CarriedOut {
    until_s: u64,
    /// Sum of the generations of all tierings and their buckets. If it changes, all objects are considered again.
    settings: u64,
    /// None: an earlier release made the plan.
    baseline: Option<Baseline>,
}

pub struct NightlyPlan<'a> {
    pub planner: &'a Planner,
    pub buckets: TieredBuckets,
    pub digest: Digest,
    /// The midnight to plan for.
    pub now_s: u64,
}

impl NightlyPlan<'_> {
    /// `now` is the cluster's time.
    pub async fn run(&self, now: TimeMs, wanted: PlanOptions) -> Result<(), Error> {
        let Self { planner, buckets, now_s, .. } = self;
        let (objects, now_s) = (&planner.objects, *now_s);
        let (former, book) = (
            planner.own_savings().await?.unwrap_or_default(),
            gather::cluster_book(objects).await?,
        );
        let mut copies = CopyRecords::read(objects).await?;
        let rules = self.rules(&book, &former, &mut copies).await?;
        let before = planner.read(CARRIED_OUT).await?.unwrap_or_default();
        let before: CarriedOut = serde_json::from_slice(&before).unwrap_or_default();

        let baseline = Baseline { hot_tier: book.hot_tier().name.clone(), node: planner.node.0 };
        let is_nightly = wanted.until_s.is_some();
        if !is_nightly && let Some(last) = &before.baseline {
            baseline.check_against(last, objects.proposer.catalog()).await?;
        }

        let settings =
            buckets.values().map(|(bucket, tiering)| bucket.generation + tiering.generation).sum();
        // A plan from the future was made with a wrong clock.
        let is_future = former.until > now_s;
        // Once a month all objects are considered again, including those that no budget had room
        // for, until such a plan was carried out completely.
        let is_month_open = month(before.until_s) != month(now_s);
        let plans_all = wanted.all || is_month_open || is_future || before.settings != settings;
        let planned_s = if plans_all { 0 } else { before.until_s };
        let compare = wanted.compare || month(former.until) != month(now_s);
        let mut planned = self.plan(book.clone(), rules.clone(), (planned_s, compare)).await?;
        let savings = &mut planned.savings;
        noncurrent::add_to(savings, planner, (buckets, &rules), &book).await?;

        // The days of a demonstration are not those of the meter.
        if !planner.notes.clock.is_simulated() {
            self.meter(savings, &former, &book, &rules).await;
        }
        if !compare && !is_future {
            (savings.rules, savings.least, savings.compared) =
                (former.rules, former.least, former.compared);
            savings.rules.retain(|name, _| live::compared::is_possible(name, &book));
        }
        if savings.unpriced_objects > 0 {
            tracing::warn!(
                objects = savings.unpriced_objects,
                "objects in tiers without a price are left where they are; `vaultaire tier price` sets one"
            );
        }
        savings.demonstration = planner.notes.clock.demonstration(now);
        savings.note_moves(former.moved);
        let bucket = objects.make_bucket().await?;
        copies.store(objects, &bucket).await?;
        if let Some(model) = &planned.model {
            objects.put(&bucket, MODEL, models::stored(now_s, model)).await?;
        }
        let books: BTreeMap<&String, Book> =
            rules.iter().map(|(name, own)| (name, own.terms.applied_to(&book))).collect();
        let best = blocking::batches(&planned.proposals, records::RECORDS_MAX)
            .try_next()
            .await?
            .unwrap_or_default();
        // A record claims that a move is the cheapest choice, which need not be true of a custom policy's moves.
        let is_planned =
            |bucket| rules.get(bucket).is_some_and(|rules: &BucketRules| rules.own_rule.is_none());
        let reasons = best
            .iter()
            .filter(|own| is_planned(&own.bucket))
            .filter_map(|own| Some(own.record(books.get(&own.bucket)?)));
        records::store(objects, (&bucket, records::OF_CLUSTER), now_s, reasons).await?;
        renewals::ask(objects, buckets, &planned.renewals).await?;
        let failures = &planned.savings.rule_failures;
        for (bucket, why) in failures {
            tracing::warn!(bucket, why, "objects remain in their current tiers");
        }
        if sends::carry_out(planner, (buckets, &book), &planned).await? && failures.is_empty() {
            let carried_out = CarriedOut { until_s: now_s, settings, baseline: Some(baseline) };
            objects.put(&bucket, CARRIED_OUT, json(&carried_out)?).await?;
        }
        // Stored last, so that the plan is made again if anything before fails.
        objects.put(&bucket, SAVINGS, json(&planned.savings)?).await
    }

    /// Replaces or checks the estimated costs in a new ledger with the metered ones.
    async fn meter(
        &self,
        savings: &mut Savings,
        former: &Savings,
        book: &Book,
        rules: &BTreeMap<String, BucketRules>,
    ) {
        let metered = self.planner.meter.apply_to(savings, &self.buckets, book, rules).await;
        if let Err(error) = &metered {
            tracing::warn!(
                %error,
                "the metered costs could not be read, so the savings are estimates until the next plan"
            );
        }

        for (bucket, tiering) in self.buckets.values() {
            let Some(ledger) = savings.buckets.get_mut(bucket.name.as_str()) else { continue };
            let former = former.buckets.get(bucket.name.as_str());

            if metered.is_err() {
                ledger.confirm_no_more_than(former);
            }
            ledger.carry_over(former, to_i64(tiering.budget_nano_usd));
        }
    }

    async fn rules(
        &self,
        book: &Book,
        former: &Savings,
        copies: &mut CopyRecords,
    ) -> Result<BTreeMap<String, BucketRules>, Error> {
        let shards = self.planner.objects.proposer.catalog().cluster().shards;
        let last_day = (self.now_s / DAY_S).saturating_sub(1);
        let mut rules = BTreeMap::new();
        for (bucket, tiering) in self.buckets.values() {
            let shares = self.planner.shares(bucket.id).await?;
            let risked = shares.values().map(|share| share.risked).fold(0, u64::saturating_add);
            let packed_since =
                bucket.rules.packing.since.map(|since| self.planner.notes.clock.of(since));
            let terms = gather::terms(&self.planner.objects, bucket).await?;
            let past_copies =
                copies.record(bucket.id, last_day, &terms.copies, &book.hot_tier().name);
            let of_one = BucketRules {
                allowed: tiering.tiers.iter().filter_map(|tier| book.tier(tier)).collect(),
                live: tiering.live,
                budget: to_i64(
                    tiering.budget_nano_usd.saturating_add(saved(former, bucket.name.as_str())),
                ),
                risked: to_i64(risked),
                terms,
                past_copies,
                packed_since_s: packed_since.unwrap_or_default().0 / 1000,
                sharding: Some(Sharding { bucket: bucket.id, shards }),
                own_rule: self.planner.functions.rule_of(bucket).await?,
                in_place: None,
            };
            rules.insert(bucket.name.to_string(), of_one);
        }
        Ok(rules)
    }

    /// The buckets to train on, by name: all buckets in the access log that still exist, except adopted ones.
    async fn known_buckets(&self) -> Result<BTreeMap<String, Bucket>, Error> {
        let tiered = self.buckets.values().map(|(row, _)| (row.name.to_string(), row.clone()));
        let mut known: BTreeMap<String, Bucket> = tiered.collect();
        let names: Vec<BucketName> =
            self.digest.buckets().filter_map(|name| BucketName::parse(name).ok()).collect();
        for name in names {
            let row =
                queries::bucket(self.planner.objects.proposer.catalog(), Consistency::Stale, name)
                    .await?;
            if let Some(row) = row.filter(|row| gather::exists(row) && row.rules.adoption.is_none())
            {
                known.entry(row.name.to_string()).or_insert(row);
            }
        }
        Ok(known)
    }

    async fn plan(
        &self,
        book: Book,
        rules: BTreeMap<String, BucketRules>,
        (planned_s, compare): (u64, bool),
    ) -> Result<Planned, Error> {
        let (objects, clock, now_s) = (&self.planner.objects, self.planner.notes.clock, self.now_s);
        let known = self.known_buckets().await?;
        let times = known.keys().filter_map(|name| self.digest.times_s(name));
        let times_s = times.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        let Some((first_s, last_s)) = times_s.filter(|(first_s, _)| *first_s < now_s) else {
            return Err(Error::Unmet(
                "the access log is still empty: a plan can be made a few minutes after objects \
                 were written or read, once the nodes have stored their logs"
                    .to_owned(),
            ));
        };
        let numbers = known
            .values()
            .map(|row| row.id)
            .zip(0..)
            .filter(|(id, _)| self.buckets.contains_key(id));
        let stock = stock::take(&objects.proposer, &numbers.collect(), clock).await?;
        let created_s =
            |row: &Bucket| clock.of(TimeMs(row.created.0.saturating_sub(CLOCKS_APART_MS))).0 / 1000;
        let created_s = known.values().map(created_s).collect();
        let entries = known.keys().map(|name| vec![self.digest.entries(name)]).collect();
        let (tiers, model) = (objects.targets.tiers(), self.planner.read(MODEL).await?);
        let notes = Arc::clone(&self.planner.notes);
        blocking::run(move || {
            let times_s = (first_s, last_s.min(now_s - 1));
            let objects = &DigestedObjects {
                join: Join { buckets: known.into_keys().collect(), entries, stock: &stock },
                interpreter: OwnObjects {
                    book: &book,
                    tiers: &tiers,
                    times_s,
                    created_s,
                    inferred: Mutex::default(),
                },
            };
            let (model, seed) = (models::usable((first_s, now_s), model.as_deref()), models::SEED);
            let day = Day {
                objects,
                book: &book,
                from_s: first_s,
                now_s,
                planned_s,
                buckets: &rules,
                model,
                seed,
                compare,
            };
            let planned = live::plan(&day, &Progress::default());

            let inferred = objects.interpreter.inferred.lock();
            for InferredMove { at_s, bucket, key, tier } in
                inferred.unwrap_or_else(PoisonError::into_inner).iter()
            {
                notes.inferred(*at_s, &objects.join.buckets[*bucket as usize], key, tier);
            }
            planned
        })
        .await
    }
}

fn month(at_s: u64) -> (u32, u8) {
    let date = Date::of_day(at_s / DAY_S);
    (date.year, date.month)
}
