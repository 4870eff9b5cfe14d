//! Replays every version of a log once, and sums what each hosting option would be billed for. The sums are integers,
//! so they do not depend on the number of threads.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::survey::Survey;
use crate::bill::ledger::Ledger;
use crate::bill::stored::{Replayed, StoredVersion};
use crate::error::Error;
use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::destination::{self, Destination, MovedVersion, Split};
use crate::hosting::forecast::reads::{ReadCosts, ReadSums};
use crate::hosting::forecast::{BucketRules, Forecast, ForecastSums, Forecaster};
use crate::hosting::occupancy::Occupancy;
use crate::hosting::option::Feature;
use crate::hosting::quantities::{
    HOUR_S, Quantities, Remaining, Spans, StoreAccess, byte_seconds, parts,
};
use crate::hosting::scenarios::Downloads;
use crate::hosting::{Inputs, features};
use crate::lifecycle::{Lifecycle, due_s};
use crate::objects::history::{Life, Window};
use crate::pricing::{Itinerary, Mover, Prices, Total, charge_moves};
use crate::report::{Bill, ByKind};

/// The data shrinks if it has less than this share of the log's average, at its end or in the forecast.
const SHRINKING_SHARE: f64 = 0.92;

pub struct Workload<'a> {
    pub window: Window,
    pub days: u64,
    pub spans: Spans,
    /// What the current provider charges over the period, for each way of staying.
    pub features: Vec<FeatureBill>,
    /// The storage of noncurrent versions in a cluster's hot tier, from which no plan moves them.
    pub noncurrent_in_cluster: ByKind,
    /// All versions at their actual sizes. These and the remaining sums include the expiration of `--keep-versions`.
    pub all: Quantities,
    pub deleted_bytes: u128,
    /// One copy of all versions, and what backups retain.
    pub occupancy: Occupancy,
    pub remaining: Remaining,
    pub downloads: Downloads,
    pub forecast: Forecast,
    pub destinations: Vec<(Destination<'a>, Split)>,
}

#[derive(Clone, Copy)]
pub struct FeatureBill {
    pub feature: Feature,
    pub bill: ByKind,
    pub reads: ReadCosts,
}

#[derive(Clone)]
struct FeatureSums<'a> {
    ledger: Ledger<'a>,
    reads: ReadSums,
}

/// The sums of one thread.
struct Sums<'a> {
    features: Vec<FeatureSums<'a>>,
    noncurrent_in_cluster: Ledger<'a>,
    all: Quantities,
    deleted_bytes: u128,
    occupancy: Occupancy,
    remaining: Remaining,
    downloads: Downloads,
    forecast: ForecastSums,
    splits: Vec<Split>,
    /// From the start of the window to its last read.
    has_reads_by_hour: Vec<bool>,
}

/// The inputs that all threads share.
struct Scan<'a> {
    survey: &'a Survey<'a>,
    /// The rules of each bucket: under each feature, in the cheapest class, and after a move.
    feature_rules: Vec<Vec<Lifecycle>>,
    coldest_rules: Vec<Lifecycle>,
    moved_rules: Vec<Lifecycle>,
    feature_count: usize,
    /// How long backups retain deleted data.
    retention_s: u64,
    months: u32,
    forecaster: Forecaster<'a>,
    destinations: &'a [Destination<'a>],
}

impl<'a> Workload<'a> {
    pub fn measure(inputs: Inputs<'a>) -> Result<Self, Error> {
        let mut ways = Vec::new();
        for feature in features::available(inputs) {
            ways.push((feature, features::rules(inputs, feature)?));
        }

        Self::under(inputs, &ways, &destination::all(inputs))
    }

    /// Measures only the current and the recommended transitions, both with the expiration of `--keep-versions`.
    pub fn of_transitions(inputs: Inputs<'a>) -> Result<Self, Error> {
        let buckets = inputs.log.names.buckets.iter();
        let current = buckets.map(|bucket| features::with_expiration(inputs, bucket)).collect();
        let new = features::rules(inputs, Feature::LifecycleRules)?;

        Self::under(inputs, &[(Feature::Stay, current), (Feature::LifecycleRules, new)], &[])
    }

    /// `ways` has each way of staying, with the rules of each bucket.
    fn under(
        inputs: Inputs<'a>,
        ways: &[(Feature, Vec<Lifecycle>)],
        destinations: &[Destination<'a>],
    ) -> Result<Self, Error> {
        let Inputs { log, book, options, assumptions, .. } = inputs;
        let survey = Survey::new(log, book, options)?;
        let window = survey.window;

        let buckets = log.names.buckets.iter();
        let retention_s = u64::from(assumptions.backup_days) * DAY_S;

        let mut feature_rules = vec![Vec::new(); buckets.len()];
        for (_, by_bucket) in ways {
            for (of_bucket, rules) in feature_rules.iter_mut().zip(by_bucket) {
                of_bucket.push(rules.clone());
            }
        }

        let scan = Scan {
            survey: &survey,
            feature_rules,
            feature_count: ways.len(),
            coldest_rules: buckets
                .clone()
                .map(|bucket| features::coldest_rules(inputs, bucket))
                .collect(),
            moved_rules: buckets.map(|bucket| features::with_expiration(inputs, bucket)).collect(),
            retention_s,
            months: assumptions.months,
            forecaster: Forecaster::new(&survey, destinations, assumptions.months, retention_s)?,
            destinations,
        };

        let mut sums = scan.empty_sums();
        for share in survey
            .each_stored_version(|| scan.empty_sums(), |sums, version| scan.add(sums, version))?
        {
            sums.merge(share);
        }

        let spans = Spans::new(window, log.last_s, &sums.has_reads_by_hour);
        let mut features = Vec::new();
        for ((feature, _), own) in ways.iter().zip(&sums.features) {
            let bill = Bill::of(&own.ledger, &log.names)?.by_kind;
            let reads = own.reads.costs(book, window, spans)?;
            features.push(FeatureBill { feature: *feature, bill, reads });
        }

        Ok(Self {
            window,
            days: window.days(),
            spans,
            features,
            noncurrent_in_cluster: Bill::of(&sums.noncurrent_in_cluster, &log.names)?.by_kind,
            all: sums.all,
            deleted_bytes: sums.deleted_bytes,
            occupancy: sums.occupancy,
            remaining: sums.remaining,
            downloads: sums.downloads,
            forecast: scan.forecaster.finish(&sums.forecast, sums.remaining.bytes)?,
            destinations: destinations.iter().copied().zip(sums.splits).collect(),
        })
    }

    /// The average over the log.
    pub fn stored_bytes(&self) -> f64 {
        self.all.stored_bytes(self.spans)
    }

    /// The reads of a month after the log, as a share of its average. `renewed_share` is what remains of those of
    /// versions that uploads renew.
    pub fn read_share(&self, month: usize, renewed_share: f64) -> f64 {
        let logged_bytes =
            self.spans.monthly(self.all.read_bytes() + self.all.server_side_bytes as f64);
        let bytes =
            self.features[0].reads.bytes * renewed_share + self.forecast.reread_bytes[month];

        if logged_bytes > 0.0 { bytes / logged_bytes } else { 1.0 }
    }

    /// Why the forecast may be far off. Each text continues "because".
    pub fn uncertainties(&self) -> Vec<String> {
        let mut reasons = self.forecast.uncertainties();

        // The forecast continues uploads and deletions at their recent rates, and not the trend of those rates.
        let last_bytes = self.remaining.bytes as f64;
        let expected_bytes = self.forecast.stored_bytes.average(1.0);
        if last_bytes.min(expected_bytes) < self.stored_bytes() * SHRINKING_SHARE {
            reasons.push(
                "the data shrinks, and may do so faster than the forecast assumes".to_owned(),
            );
        }
        reasons
    }

    /// The average that remains stored if these bytes are deleted during the log, and kept for some more days.
    pub fn kept_bytes(&self, deleted_bytes: u128, days: u32) -> f64 {
        deleted_bytes as f64 / self.spans.request_days * f64::from(days)
    }
}

impl<'a> Scan<'a> {
    fn empty_sums(&self) -> Sums<'a> {
        let survey = self.survey;
        let feature = FeatureSums { ledger: survey.ledger(), reads: ReadSums::default() };

        Sums {
            features: vec![feature; self.feature_count],
            noncurrent_in_cluster: survey.ledger(),
            all: Quantities::default(),
            deleted_bytes: 0,
            occupancy: Occupancy::default(),
            remaining: Remaining::default(),
            downloads: Downloads::default(),
            forecast: self.forecaster.empty_sums(self.feature_count),
            splits: vec![Split::default(); self.destinations.len()],
            has_reads_by_hour: Vec::new(),
        }
    }

    fn add(&self, sums: &mut Sums<'a>, version: &StoredVersion<'_>) {
        let replay = self.survey.replay();
        let bucket = version.bucket as usize;
        let cards = self.survey.book.cards(version.life.size_bytes);
        let prices = self.prices(&cards);
        let rules = BucketRules {
            staying: &self.feature_rules[bucket],
            coldest: &self.coldest_rules[bucket],
            moved: &self.moved_rules[bucket],
        };

        let has_renewed_reads =
            !version.life.reads.is_empty() && self.forecaster.is_renewed(version);
        for (rules, own) in rules.staying.iter().zip(&mut sums.features) {
            let Some(replayed) = replay.under(version, rules) else { continue };
            charge_moves(
                Mover::Provider,
                prices,
                &replayed.life,
                &replayed.itinerary,
                &mut own.ledger,
            );

            if has_renewed_reads {
                let due = replay.due_steps(version, rules, replayed.life.from_s);
                own.reads.add(prices, &replayed, &due, self.survey.window);
            }
        }

        if let Some(moved) = replay.under(version, rules.moved) {
            self.add_exit(sums, &cards, version, &moved);
            self.add_noncurrent_in_cluster(sums, &cards, version, &moved.life);
            self.add_quantities(sums, version, &moved);
        }
        self.forecaster.add(&mut sums.forecast, version, rules, &cards);
    }

    fn add_quantities(&self, sums: &mut Sums<'a>, version: &StoredVersion<'_>, moved: &Replayed) {
        let window = self.survey.window;
        let life = &moved.life;

        sums.all.add_requests(life, life.from_s, window, StoreAccess::Direct);
        sums.all.byte_seconds += byte_seconds(life.size_bytes, life.from_s, life.until_s);
        sums.downloads.add(life);
        if life.has_ended {
            sums.deleted_bytes += u128::from(life.size_bytes);
        }

        let freed_s = life.until_s + if life.has_ended { self.retention_s } else { 0 };
        sums.occupancy.add(life.size_bytes, life.from_s..freed_s, window);

        for read in &life.reads {
            sums.note_read((read.at_s.saturating_sub(window.from_s) / HOUR_S) as usize);
        }

        let moved = MovedVersion {
            replayed: moved,
            noncurrent_s: version.noncurrent.map(|noncurrent| noncurrent.times.noncurrent_s),
            is_end_logged: !self.ends_by_rule(version),
        };
        for (split, destination) in sums.splits.iter_mut().zip(self.destinations) {
            split.add(moved, destination, self.retention_s, window);
        }
    }

    /// Whether the end of a version was known in advance, as it is for the versions that outlast the log.
    fn ends_by_rule(&self, version: &StoredVersion<'_>) -> bool {
        let rules = &self.moved_rules[version.bucket as usize];
        let Life { size_bytes, created_s, .. } = *version.life;

        let due_s = match version.noncurrent {
            Some(noncurrent) if noncurrent.known.is_none_or(|known| known.deleted_s.is_none()) => {
                return true;
            }
            Some(noncurrent) => {
                rules.noncurrent_expiry_s(version.key, size_bytes, noncurrent.times)
            }
            None => rules.expires_days(version.key, size_bytes).map(|days| due_s(created_s, days)),
        };
        due_s.is_some_and(|due_s| version.end_s.is_none_or(|end_s| due_s <= end_s + DAY_S))
    }

    fn add_exit(
        &self,
        sums: &mut Sums<'a>,
        cards: &[ObjectPrices],
        version: &StoredVersion<'_>,
        moved: &Replayed,
    ) {
        let Replayed { life, itinerary, .. } = moved;
        let hot = self.survey.book.hot;
        if life.has_ended {
            return;
        }

        let mut unused = Total { ticks: &self.survey.ticks, amount: ExactAmount::ZERO };
        let early_deletion =
            charge_moves(Mover::Provider, self.prices(cards), life, itinerary, &mut unused);

        let tier = itinerary.steps.last().map(|step| step.tier).or(life.present).unwrap_or(hot);
        let card = &cards[tier];
        let restore = card.restore.map_or(ExactAmount::ZERO, |restore| restore.retrieval);
        let bytes = u128::from(life.size_bytes);

        // A copy reads the attributes of an object, and then its bytes.
        let requests = card.get.times(2);

        sums.remaining.merge(Remaining {
            objects: 1,
            bytes,
            parts: parts(life.size_bytes),
            cold_bytes: if tier == hot { 0 } else { bytes },
            fees: requests + card.retrieval(life.size_bytes) + restore + early_deletion,
            restarted_byte_seconds: self.restarted_byte_seconds(version, moved),
        });
    }

    /// See [`Remaining::restarted_byte_seconds`].
    fn restarted_byte_seconds(&self, version: &StoredVersion<'_>, moved: &Replayed) -> u128 {
        let life = &moved.life;
        let rules = &self.moved_rules[version.bucket as usize];
        let is_current = version.current.is_some_and(|(current, _)| !current.has_ended);
        let expires = is_current && rules.expires_days(version.key, life.size_bytes).is_some();
        let Some(end_s) = moved.end_s.filter(|_| expires) else { return 0 };

        let age_s = life.until_s.saturating_sub(life.created_s);
        let ranking_end_s = life.until_s + (f64::from(self.months) * MONTH_DAYS) as u64 * DAY_S;
        byte_seconds(life.size_bytes, end_s, (end_s + age_s).min(ranking_end_s))
    }

    /// Charges the time of a version that the bill of a cluster's policy lacks.
    fn add_noncurrent_in_cluster(
        &self,
        sums: &mut Sums<'a>,
        cards: &[ObjectPrices],
        version: &StoredVersion<'_>,
        life: &Life,
    ) {
        let from_s = version.current.map_or(0, |(current, _)| current.until_s).max(life.from_s);
        if from_s >= life.until_s {
            return;
        }

        let life = Life {
            is_new: false,
            present: self.survey.options.baseline,
            has_ended: life.has_ended,
            ..Life::lasting(life.size_bytes, (from_s, life.until_s), Vec::new())
        };
        let ledger = &mut sums.noncurrent_in_cluster;
        charge_moves(Mover::Provider, self.prices(cards), &life, &Itinerary::default(), ledger);
    }

    fn prices<'p>(&'p self, cards: &'p [ObjectPrices]) -> Prices<'p> {
        let Survey { book, ticks, .. } = self.survey;
        Prices { book, ticks, cards, egress_byte: ExactAmount::ZERO }
    }
}

impl Sums<'_> {
    fn note_read(&mut self, hour: usize) {
        if self.has_reads_by_hour.len() <= hour {
            self.has_reads_by_hour.resize(hour + 1, false);
        }
        self.has_reads_by_hour[hour] = true;
    }

    fn merge(&mut self, other: Self) {
        for (own, theirs) in self.features.iter_mut().zip(other.features) {
            own.ledger.merge(theirs.ledger);
            own.reads.merge(&theirs.reads);
        }

        self.noncurrent_in_cluster.merge(other.noncurrent_in_cluster);
        self.all.merge(&other.all);
        self.deleted_bytes += other.deleted_bytes;
        self.occupancy.merge(&other.occupancy);
        self.remaining.merge(other.remaining);
        self.downloads.merge(&other.downloads);
        self.forecast.merge(&other.forecast);

        for (hour, has_reads) in other.has_reads_by_hour.into_iter().enumerate() {
            if has_reads {
                self.note_read(hour);
            }
        }

        for (own, theirs) in self.splits.iter_mut().zip(&other.splits) {
            own.merge(theirs);
        }
    }
}
