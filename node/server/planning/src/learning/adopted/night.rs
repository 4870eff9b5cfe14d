//! The nightly tiering plan of one adopted bucket, whose objects are moved by tags that lifecycle rules of the source
//! bucket (the store) match. It reads an inventory, reviews the earlier tags, plans, sets new tags, and stores the
//! results in the bucket's ledger. Every step can be repeated, so after a crash the next node simply starts again.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::TryStreamExt;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::digests::Keeping;
use vaultaire_data::accesses::upkeep::DAYS_MAX;
use vaultaire_data::pricing::gather;
use vaultaire_learner::digest::adopted::{AdoptedObjects, Holdback};
use vaultaire_learner::digest::joined::{DigestedObjects, Join};
use vaultaire_learner::digest::{Digest, Traffic};
use vaultaire_learner::lifecycle::tags::StoreRules;
use vaultaire_learner::live::copies::CopyHistory;
use vaultaire_learner::live::day::{BucketRules, CopyBack, Day};
use vaultaire_learner::live::savings::Savings;
use vaultaire_learner::live::terms::{self, Terms};
use vaultaire_learner::live::{self, Planned};
use vaultaire_learner::progress::Progress;
use vaultaire_learner::provider::Provider;
use vaultaire_learner::stake::rounded;
use vaultaire_learner::stock::Stock;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, Tiering};

use super::inventory::{self, Inventory};
use super::journal::{self, Journal};
use super::ledger::{self, AdoptionLedger};
use super::review::{EFFECT_DAYS_MAX, Review};
use super::store::Store;
use super::tags::Tagger;
use super::{FRESH, store_log, tiering};
use crate::learning::planner::{Planner, saved, to_i64};
use crate::learning::{models, records};

/// Amazon charges $0.01 a month for 10,000 tags. Price books have no entry for that.
const TAG_MONTH_NANO_USD: i64 = 1_000;
const MONTH_DAYS: u64 = 30;

/// A provider's access log without a new file for this long has stopped, since it records the cluster's own nightly
/// listing.
const LOG_SILENT_DAYS_MAX: u64 = 3;

/// Tagging stops if more than one in this many tags have had no effect.
const OVERDUE_PART: u64 = 10;

pub struct AdoptedNight<'a> {
    pub planner: &'a Planner,
    pub bucket: &'a Bucket,
    pub tiering: &'a Tiering,
    /// The cluster's own access log, sorted by object.
    pub digest: &'a Digest,
    pub now_s: u64,
}

/// The inputs of the review and the plan, which run outside the async runtime.
struct Inputs {
    book: Book,
    rules: StoreRules,
    stock: Stock,
    listed_s: u64,
    first_s: u64,
    now_s: u64,
}

impl Inputs {
    fn objects(&self) -> AdoptedObjects<'_> {
        AdoptedObjects {
            book: &self.book,
            rules: &self.rules,
            first_s: self.first_s,
            now_s: self.now_s,
        }
    }
}

/// The log that a plan learns from.
struct Reads {
    digest: Digest,
    /// The bucket's name in that log.
    bucket: String,
    first_s: u64,
}

impl AdoptedNight<'_> {
    /// Runs the plan. Failures at the store are written to the ledger, for `adopt status`.
    pub async fn run(&self) -> Result<(), Error> {
        let (planner, bucket) = (self.planner, self.bucket);
        let extras =
            queries::bucket_extras(planner.objects.proposer.catalog(), FRESH, bucket.id).await?;
        let Some(source_bucket) = extras.source_bucket else { return Ok(()) };
        let mut ledger = AdoptionLedger::read(planner, bucket.id).await?;
        let store = Store::open(planner, &source_bucket);
        ledger.problems.clear();
        let outcome = match &store {
            Ok(store) => {
                self.plan_and_tag(store, &mut ledger).await.map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        if let Err(why) = &outcome {
            tracing::warn!(bucket = %bucket.name, why, "the plan of an adopted bucket was not completed");
            ledger.problems.push(format!(
                "the last plan was not completed: {why}; retry with `vaultaire tier plan`"
            ));
        }
        if let Ok(store) = &store {
            self.spend(store, &mut ledger, store.spent());
        }
        ledger.tried_s = self.now_s;
        let row =
            queries::bucket_by_id(planner.objects.proposer.catalog(), FRESH, bucket.id).await?;
        match row.is_some_and(|row| gather::exists(&row)) {
            true => ledger.store(planner, bucket.id).await,
            false => ledger::forget(planner, bucket.id).await,
        }
    }

    async fn plan_and_tag(
        &self,
        store: &Store<'_>,
        ledger: &mut AdoptionLedger,
    ) -> Result<(), Error> {
        // If the rules cannot be read, the ledger is still updated, but no new tag is set.
        let rules = store.rules().await.unwrap_or_else(|error| {
            ledger.problems.push(error.to_string());
            StoreRules::default()
        });
        let reads = self.reads(store, ledger).await?;
        let before_listing = store.spent();
        let Inventory { stock, at_s: listed_s, folder } = inventory::take(store, ledger).await?;
        self.pay_for_tags(store, ledger, listed_s);
        (ledger.listed_s, ledger.listing_cost) = (listed_s, store.spent() - before_listing);
        let (first_s, now_s) = (reads.first_s, self.now_s);
        let inputs =
            Arc::new(Inputs { book: store.book.clone(), rules, stock, listed_s, first_s, now_s });
        let tagger = Tagger::new(store);
        let mut journal = self.settle(&tagger, (&inputs, &folder), ledger).await?;
        ledger.inventory_folder = folder;
        if self.tiering.live && ledger.problems.is_empty() {
            let unmet = tiering::unmet(
                self.bucket,
                store.client.source_bucket(),
                &inputs.rules,
                &self.tiering.tiers,
            );
            ledger.problems.extend(unmet);
        }
        let is_live =
            self.tiering.live && ledger.problems.is_empty() && !self.planner.is_paused().await?;
        let mut planned = self.plan(store, (&inputs, &reads, &journal), ledger, is_live).await?;
        planned.savings.note_moves(ledger.savings.take().unwrap_or_default().moved);
        ledger.savings = Some(planned.savings.clone());
        self.charge_overhead(store, ledger).await?;
        self.keep(store, &planned).await?;
        if is_live {
            self.tag(&tagger, &planned, &mut journal, ledger).await?;
        }

        ledger.problems.extend(tagger.skipped().map(|error| {
            format!(
                "some objects are left for the next plan: {error}; retry with `vaultaire tier plan`"
            )
        }));
        Ok(())
    }

    async fn reads(&self, store: &Store<'_>, ledger: &mut AdoptionLedger) -> Result<Reads, Error> {
        let source_bucket = store.client.source_bucket();
        (ledger.direct_share, ledger.log_cost) = (None, 0);
        if source_bucket.log.is_empty() {
            // If nodes keep no access log, every object would appear unread.
            if self.tiering.live
                && source_bucket.sees_all_reads
                && self.digest.times_s(self.bucket.name.as_str()).is_none()
            {
                ledger.problems.push(
                    "the cluster's access log has no request for this bucket: \
                    check that clients connect through the cluster, and that [access_log] is \
                    enabled"
                        .to_owned(),
                );
            }
            // An earlier bucket may have had its name.
            let first_s = self.adopted_s().max(self.now_s.saturating_sub(DAYS_MAX as u64 * DAY_S));
            return Ok(Reads {
                digest: self.digest.clone(),
                bucket: self.bucket.name.to_string(),
                first_s,
            });
        }
        // The provider's log also contains the requests that passed through the cluster.
        let log = store_log::read(store, &self.planner.digests, self.bucket.id).await?;
        // The first night reads all days, and each later one the last two.
        ledger.log_cost = store.spent() / i64::try_from(log.days_read / 2).unwrap_or(1).max(1);
        let first_s = log
            .digest
            .times_s(&source_bucket.name)
            .map(|(first_s, _)| first_s)
            .filter(|first_s| *first_s < self.now_s);
        let place = format!("s3://{}", source_bucket.log);
        ledger.problems.extend(match (first_s, log.delivered_s, log.unreadable) {
            (_, _, Some(key)) => Some(format!(
                "{key} in {place} is not an access log, or is \
                corrupt or larger than 32 MiB: remove it, or specify a narrower prefix with --log"
            )),
            (None, _, _) | (_, None, _) => Some(format!(
                "{place} has no read or write of bucket \
                {} yet: check that the source bucket writes its access log there",
                source_bucket.name
            )),
            (_, Some(last_s), _) if last_s + LOG_SILENT_DAYS_MAX * DAY_S < store.now_s() => {
                Some(format!(
                    "{place} has received no file since {}, so reads may be missing: \
                    check that the source bucket writes its access log there",
                    Date::of_day(last_s / DAY_S)
                ))
            }
            _ => None,
        });
        let month_s = self.now_s.saturating_sub(MONTH_DAYS * DAY_S);
        let requests = |days: BTreeMap<u64, Traffic>| {
            days.values().map(|day| day.requests).sum::<u64>() as f64
        };
        let all = requests(self.traffic(&log.digest, &source_bucket.name, month_s).await?);
        let here = requests(
            self.traffic(self.digest, self.bucket.name.as_str(), month_s.max(self.created_s()))
                .await?,
        );
        ledger.direct_share = (all > 0.0).then(|| (1.0 - here / all).max(0.0));
        Ok(Reads {
            digest: log.digest,
            bucket: source_bucket.name.clone(),
            first_s: first_s.unwrap_or(self.now_s - 1),
        })
    }

    async fn traffic(
        &self,
        digest: &Digest,
        bucket: &str,
        from_s: u64,
    ) -> Result<BTreeMap<u64, Traffic>, Error> {
        let (digest, bucket) = (digest.clone(), bucket.to_owned());
        blocking::run(move || digest.traffic(&bucket, from_s..u64::MAX)).await
    }

    fn created_s(&self) -> u64 {
        self.planner.notes.clock.of(self.bucket.created).0 / 1000
    }

    /// The start of the ledger's period, which is at least one second long.
    fn adopted_s(&self) -> u64 {
        self.created_s().min(self.now_s - 1)
    }

    /// Records the outcome of earlier tags, and removes them. Returns the journal including these records.
    async fn settle(
        &self,
        tagger: &Tagger<'_>,
        (inputs, inventory_folder): (&Arc<Inputs>, &str),
        ledger: &mut AdoptionLedger,
    ) -> Result<Journal<'_>, Error> {
        let mut journal = Journal::open(self.planner, self.bucket.id, Keeping::Replaces).await?;
        let review = |journal: &Journal<'_>| {
            let (inputs, entries, is_live) =
                (Arc::clone(inputs), vec![vec![journal.entries()]], self.tiering.live);
            blocking::run(move || {
                let join = Join { buckets: vec![String::new()], entries, stock: &inputs.stock };
                Review { objects: inputs.objects(), is_live, listed_s: inputs.listed_s }.run(&join)
            })
        };
        let (census, chores) = review(&journal).await?;
        let former = std::mem::replace(&mut ledger.census, census);
        let mut batches = blocking::batches(&chores, journal::BATCH);
        let mut overdue = None;
        while let Some(chores) = batches.try_next().await? {
            *overdue.get_or_insert(0) +=
                tagger.do_chores(chores, inputs.listed_s, &mut journal).await?;

            // A listing may hide single objects, but an inventory may be limited to a prefix.
            if let Some(key) = tagger.unlisted().filter(|_| !inventory_folder.is_empty()) {
                ledger.census = former;
                return Err(Error::Unmet(format!(
                    "the inventory in s3://{inventory_folder} lacks {key:?}, which exists; name an \
                     inventory of the whole bucket with --inventory"
                )));
            }
        }
        let Some(overdue) = overdue else { return Ok(journal) };
        let journal = Journal::open(self.planner, self.bucket.id, Keeping::Replaces).await?;
        ledger.census = review(&journal).await?.0;
        if overdue * OVERDUE_PART > ledger.census.moved.values().sum() {
            ledger.problems.push(format!(
                "at least {overdue} tags have had no effect for {EFFECT_DAYS_MAX} days, so no \
                 more are set: check that the source bucket applies the rules from `vaultaire \
                 adopt rule {}`",
                self.bucket.name
            ));
        }
        Ok(journal)
    }

    async fn plan(
        &self,
        store: &Store<'_>,
        (inputs, reads, journal): (&Arc<Inputs>, &Reads, &Journal<'_>),
        ledger: &AdoptionLedger,
        live: bool,
    ) -> Result<Planned, Error> {
        let (name, tiering) = (self.bucket.name.to_string(), self.tiering);
        let may_copy = store.client.source_bucket().copies_up
            && self.bucket.rules.adoption == Some(AdoptionMode::Shared);
        let saved = ledger.savings.as_ref().map_or(0, |savings| saved(savings, &name));
        let rules = BucketRules {
            allowed: tiering.tiers.iter().filter_map(|class| store.book.tier(class)).collect(),
            live,
            budget: to_i64(tiering.budget_nano_usd.saturating_add(saved)),
            risked: ledger.census.risked,
            terms: Terms::default(),
            past_copies: CopyHistory::default(),
            packed_since_s: 0,
            sharding: None,
            own_rule: None,
            in_place: Some(if may_copy { CopyBack::Open } else { CopyBack::Closed }),
        };
        let entries = vec![vec![reads.digest.entries(&reads.bucket), journal.entries()]];
        let (inputs, from_s) = (Arc::clone(inputs), self.adopted_s());
        let model = self.planner.read(&self.model_name()).await?;
        blocking::run(move || {
            let Inputs { book, stock, first_s, now_s, .. } = &*inputs;
            let join = Join { buckets: vec![name.clone()], entries, stock };
            let objects = &DigestedObjects { join, interpreter: inputs.objects() };
            let (model, seed) =
                (models::usable((*first_s, *now_s), model.as_deref()), models::SEED);
            let buckets = &[(name, rules)].into();
            let day = Day {
                objects,
                book,
                from_s,
                now_s: *now_s,
                planned_s: 0,
                buckets,
                model,
                seed,
                compare: false,
            };
            live::plan(&day, &Progress::default())
        })
        .await
    }

    fn model_name(&self) -> String {
        ledger::folder(self.bucket.id) + "model"
    }

    /// Stores the trained model, and the records that explain each move.
    async fn keep(&self, store: &Store<'_>, planned: &Planned) -> Result<(), Error> {
        let objects = &self.planner.objects;
        let internal = objects.make_bucket().await?;
        if let Some(model) = &planned.model {
            objects.put(&internal, &self.model_name(), models::stored(self.now_s, model)).await?;
        }
        let best = blocking::batches(&planned.proposals, records::RECORDS_MAX)
            .try_next()
            .await?
            .unwrap_or_default();
        let reasons = best.iter().map(|proposal| proposal.record(&store.book));
        records::store(objects, (&internal, &ledger::folder(self.bucket.id)), self.now_s, reasons)
            .await
    }

    async fn tag(
        &self,
        tagger: &Tagger<'_>,
        planned: &Planned,
        journal: &mut Journal<'_>,
        ledger: &mut AdoptionLedger,
    ) -> Result<(), Error> {
        let mut batches = blocking::batches(&planned.proposals, journal::BATCH);
        while let Some(proposals) = batches.try_next().await?
            && self.is_unchanged().await?
            && !self.planner.is_paused().await?
        {
            let open = tagger.carry_out(&proposals, journal).await?;
            *ledger.census.staying.entry(Holdback::Tagged).or_default() += open.len() as u64;
            let risked = open
                .iter()
                .map(|(_, tagging)| tagging.risk)
                .fold(ledger.census.risked, i64::saturating_add);
            ledger.census.risked = risked;
            ledger
                .savings
                .iter_mut()
                .flat_map(|savings| savings.buckets.values_mut())
                .for_each(|own| own.risked = risked);
            // `unadopt` may have taken all tags off while these were being set.
            if !gather::tiering(&self.planner.objects, self.bucket.id).await?.live {
                return tagger.withdraw(&open).await;
            }
            tagger.check()?;
        }
        Ok(())
    }

    async fn is_unchanged(&self) -> Result<bool, Error> {
        Ok(gather::tiering(&self.planner.objects, self.bucket.id).await? == *self.tiering)
    }

    /// Charges Amazon's fee for the tags that have been on objects since the previous inventory.
    fn pay_for_tags(&self, store: &Store<'_>, ledger: &mut AdoptionLedger, listed_s: u64) {
        if Provider::of(&store.book) == Some(Provider::Amazon) {
            let tag_seconds = i128::from(ledger.open_tags())
                * i128::from(listed_s.saturating_sub(ledger.listed_s));
            let amount =
                tag_seconds * i128::from(TAG_MONTH_NANO_USD) / i128::from(MONTH_DAYS * DAY_S);
            self.spend(store, ledger, i64::try_from(amount).unwrap_or(0));
        }
    }

    fn spend(&self, store: &Store<'_>, ledger: &mut AdoptionLedger, amount: i64) {
        // The ledger ends at the plan's midnight, and a plan runs soon after it.
        let day = store.now_s().min(self.now_s - 1) / DAY_S;
        *ledger.spent.entry(day).or_default() += amount;
        ledger
            .savings
            .iter_mut()
            .for_each(|savings| savings.charge(self.bucket.name.as_str(), day, amount));
    }

    /// Adds overhead to a new ledger: the requests of earlier nights, and the transfer for reads through the cluster.
    async fn charge_overhead(
        &self,
        store: &Store<'_>,
        ledger: &mut AdoptionLedger,
    ) -> Result<(), Error> {
        let name = self.bucket.name.as_str();
        let savings: &mut Savings = ledger.savings.get_or_insert_default();
        let from_s = savings.from;
        ledger.spent.retain(|day, _| *day + DAYS_MAX as u64 >= self.now_s / DAY_S);
        ledger
            .spent
            .range(from_s / DAY_S..)
            .for_each(|(day, amount)| savings.charge(name, *day, *amount));
        ledger.transfer_month = 0;
        let Some(price) = terms::egress(&store.book, &store.client.source_bucket().nodes_in) else {
            return Ok(());
        };
        for (day, traffic) in self.traffic(self.digest, name, from_s.max(self.created_s())).await? {
            let amount = rounded(&store.book, store.book.for_bytes(price, traffic.sent_bytes))
                .map_err(Error::simulation)?;
            savings.charge(name, day.min(self.now_s / DAY_S - 1), amount);
            ledger.transfer_month +=
                if day + MONTH_DAYS >= self.now_s / DAY_S { amount } else { 0 };
        }
        Ok(())
    }
}
