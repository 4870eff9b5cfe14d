//! Replays every version of a log once, and sums what each hosting option would be billed for. The sums are integers,
//! so they do not depend on the number of threads.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Tier;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::survey::Survey;
use crate::bill::ledger::Ledger;
use crate::bill::stored::{Replayed, StoredVersion};
use crate::error::Error;
use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::destination::{self, Destination, MovedVersion, Split};
use crate::hosting::growth::{Growth, Horizon};
use crate::hosting::next_year::{NextYear, YearSums, backlog_fee};
use crate::hosting::occupancy::Occupancy;
use crate::hosting::option::Feature;
use crate::hosting::quantities::{
    HOUR_S, Quantities, Remaining, Spans, StoreAccess, byte_seconds, parts,
};
use crate::hosting::scenarios::{Scenario, StorageCosts, Trends};
use crate::hosting::{Inputs, features};
use crate::lifecycle::{Lifecycle, due_s};
use crate::objects::history::{Life, Window};
use crate::pricing::{Itinerary, Mover, Prices, charge_moves, idle_price};
use crate::report::{Bill, ByKind, per_month};

/// By then, idle objects have reached the coldest instant-access class.
const SETTLING_DAYS: u64 = 92;

pub struct Workload<'a> {
    pub window: Window,
    pub days: u64,
    pub spans: Spans,
    /// What the current provider charges over the period, for each way of staying.
    pub features: Vec<FeatureBill>,
    /// The lowest monthly cost of those after the first moves. None: the log ends before that.
    pub settled_month_nanousd: Option<i128>,
    /// What it charges if only the expiration of `--keep-versions` is added. The remaining sums are of these versions.
    pub with_expiration: ByKind,
    /// The storage of noncurrent versions in a cluster's hot tier, from which no plan moves them.
    pub noncurrent_in_cluster: ByKind,
    /// All versions at their actual sizes.
    pub all: Quantities,
    pub deleted_bytes: u128,
    /// What short-lived versions cost at least above the price of the cheapest class, as byte-seconds times that
    /// difference. Minimum storage durations keep them from gaining by a colder class.
    pub short_lived_surcharge: u128,
    /// One copy of all versions, and what backups retain.
    pub occupancy: Occupancy,
    pub remaining: Remaining,
    pub growth: Growth,
    pub scenarios: Vec<Scenario>,
    pub destinations: Vec<(Destination<'a>, Split)>,
}

#[derive(Clone, Copy)]
pub struct FeatureBill {
    pub feature: Feature,
    pub bill: ByKind,
    /// The storage price of the data by which the buckets grow.
    pub growth_price: NanoUsd,
    /// Storage and transitions in an average month of the year after the log.
    pub next_month_nanousd: f64,
    /// An average month of the year after the log, for the versions that are noncurrent at its end.
    pub noncurrent_month_nanousd: i128,
    /// The fees of the transitions that are due at once: at the start of the log, as in `bill`, and at its end.
    pub logged_backlog_nanousd: i128,
    pub backlog_nanousd: i128,
}

#[derive(Clone)]
struct FeatureSums<'a> {
    ledger: Ledger<'a>,
    /// The sum of [`Horizon::weighted_price`].
    weighted_price: u128,
    byte_seconds: u128,
    backlog: ExactAmount,
    next_year: YearSums,
}

/// The sums of one thread.
struct Sums<'a> {
    features: Vec<FeatureSums<'a>>,
    with_expiration: Ledger<'a>,
    noncurrent_in_cluster: Ledger<'a>,
    all: Quantities,
    deleted_bytes: u128,
    short_lived_surcharge: u128,
    occupancy: Occupancy,
    remaining: Remaining,
    growth: Growth,
    trends: Trends,
    splits: Vec<Split>,
    /// From the start of the window to its last read.
    has_reads_by_hour: Vec<bool>,
}

/// The inputs that all threads share.
struct Scan<'a> {
    survey: &'a Survey<'a>,
    /// The rules of each bucket: under each feature, and after a move.
    feature_rules: Vec<Vec<Lifecycle>>,
    moved_rules: Vec<Lifecycle>,
    /// How long backups retain deleted data.
    retention_s: u64,
    months: u32,
    horizon: Horizon,
    next_year: NextYear<'a>,
    destinations: &'a [Destination<'a>],
    /// The storage classes that rules may use, and their lowest price.
    classes: Vec<&'a Tier>,
    cheapest_price: NanoUsd,
}

impl<'a> Workload<'a> {
    pub fn measure(inputs: Inputs<'a>) -> Result<Self, Error> {
        let Inputs { log, book, options, assumptions, .. } = inputs;
        let survey = Survey::new(log, book, options)?;
        let window = survey.window;

        let destinations = destination::all(inputs);
        let available = features::available(inputs);
        let feature_rules = available.iter().map(|feature| features::rules(inputs, *feature));
        let buckets = log.names.buckets.iter();

        let scan = Scan {
            survey: &survey,
            feature_rules: feature_rules.collect::<Result<_, _>>()?,
            moved_rules: buckets.map(|bucket| features::with_expiration(inputs, bucket)).collect(),
            retention_s: u64::from(assumptions.backup_days) * DAY_S,
            months: assumptions.months,
            horizon: Horizon::new(window, assumptions.months),
            next_year: NextYear::after(window, book),
            destinations: &destinations,
            classes: options.allowed(book).into_iter().map(|tier| &book.tiers[tier]).collect(),
            cheapest_price: cheapest_price(inputs),
        };

        let mut sums = scan.empty_sums();
        for share in survey
            .each_stored_version(|| scan.empty_sums(), |sums, version| scan.add(sums, version))?
        {
            sums.merge(share);
        }

        let spans = Spans::new(window, log.last_s, &sums.has_reads_by_hour);
        let mut features = Vec::new();
        let mut staying = Vec::new();
        let mut settled_months = Vec::new();
        for (feature, own) in available.into_iter().zip(&sums.features) {
            let bill = Bill::of(&own.ledger, &log.names)?;
            let next_year = scan.next_year.averages(own.next_year)?;

            settled_months.extend(settled_month(&bill, window));
            let ByKind { storage, early_delete, monitoring, .. } = bill.by_kind;
            let storage = storage + early_delete + monitoring;
            staying.push(StorageCosts {
                feature,
                average_nanousd: (storage as f64 * MONTH_DAYS / spans.storage_days).max(1.0),
                next_nanousd: next_year.month_nanousd,
                bytes_share: next_year.stored_bytes * spans.storage_days * DAY_S as f64
                    / own.byte_seconds as f64,
            });
            features.push(FeatureBill {
                feature,
                bill: bill.by_kind,
                growth_price: sums.growth.average_price(own.weighted_price),
                next_month_nanousd: next_year.month_nanousd,
                noncurrent_month_nanousd: next_year.noncurrent_month_nanousd,
                logged_backlog_nanousd: book.rounded(own.backlog).ok_or(Error::TooLarge)?.0,
                backlog_nanousd: next_year.backlog_nanousd,
            });
        }

        let stored_bytes = sums.all.stored_bytes(spans);
        Ok(Self {
            window,
            days: window.days(),
            spans,
            scenarios: sums.trends.scenarios(stored_bytes, &staying),
            features,
            settled_month_nanousd: settled_months.into_iter().min(),
            with_expiration: Bill::of(&sums.with_expiration, &log.names)?.by_kind,
            noncurrent_in_cluster: Bill::of(&sums.noncurrent_in_cluster, &log.names)?.by_kind,
            all: sums.all,
            deleted_bytes: sums.deleted_bytes,
            short_lived_surcharge: sums.short_lived_surcharge,
            occupancy: sums.occupancy,
            remaining: sums.remaining,
            growth: sums.growth,
            destinations: destinations.iter().copied().zip(sums.splits).collect(),
        })
    }
}

/// The lowest storage price of any class that rules may use.
pub fn cheapest_price(inputs: Inputs<'_>) -> NanoUsd {
    let Inputs { book, options, .. } = inputs;
    let prices = options.allowed(book).into_iter().map(|tier| idle_price(&book.tiers[tier]));

    prices.min().unwrap_or_default()
}

/// The monthly average of a bill without its first days. None: it has no others.
fn settled_month(bill: &Bill, window: Window) -> Option<i128> {
    let days = window.days().checked_sub(SETTLING_DAYS).filter(|days| *days > 0)?;
    let first_date = Date::of_day(window.from_s / DAY_S + SETTLING_DAYS).to_string();

    let total = bill.by_day.range(first_date..).map(|(_, amount)| amount).sum();
    Some(per_month(total, days))
}

impl<'a> Scan<'a> {
    fn empty_sums(&self) -> Sums<'a> {
        let survey = self.survey;
        let feature = FeatureSums {
            ledger: survey.ledger(),
            weighted_price: 0,
            byte_seconds: 0,
            backlog: ExactAmount::ZERO,
            next_year: YearSums::default(),
        };

        Sums {
            features: vec![feature; self.feature_rules.len()],
            with_expiration: survey.ledger(),
            noncurrent_in_cluster: survey.ledger(),
            all: Quantities::default(),
            deleted_bytes: 0,
            short_lived_surcharge: 0,
            occupancy: Occupancy::default(),
            remaining: Remaining::default(),
            growth: Growth::default(),
            trends: Trends::new(survey.window, self.months),
            splits: vec![Split::default(); self.destinations.len()],
            has_reads_by_hour: Vec::new(),
        }
    }

    fn add(&self, sums: &mut Sums<'a>, version: &StoredVersion<'_>) {
        let replay = self.survey.replay();
        let bucket = version.bucket as usize;
        let cards = self.survey.book.cards(version.life.size_bytes);
        let moved = replay.under(version, &self.moved_rules[bucket]);
        let is_lasting = moved.as_ref().is_some_and(|moved| self.horizon.is_lasting(moved));
        let today = replay.today(version);

        for (rules, own) in self.feature_rules.iter().zip(&mut sums.features) {
            let rules = &rules[bucket];
            if let Some(today) = &today {
                self.next_year.add(&mut own.next_year, replay, version, today, rules, &cards);
            }

            let Some(Replayed { life, itinerary, .. }) = replay.under(version, rules) else {
                continue;
            };
            self.charge(&cards, &life, &itinerary, &mut own.ledger);
            own.byte_seconds += byte_seconds(life.size_bytes, life.from_s, life.until_s);
            own.backlog += backlog_fee(&life, &itinerary.steps, &cards);

            if is_lasting {
                let due = replay.due_steps(version, rules, life.from_s);
                own.weighted_price += self.horizon.weighted_price(self.survey.book, &life, due);
            }
        }

        if let Some(moved) = moved {
            self.add_exit(sums, &cards, version, &moved);
            self.add_noncurrent_in_cluster(sums, &cards, version, &moved.life);
            self.add_quantities(sums, version, &moved);
        }
    }

    fn add_quantities(&self, sums: &mut Sums<'a>, version: &StoredVersion<'_>, moved: &Replayed) {
        let window = self.survey.window;
        let life = &moved.life;

        sums.all.add_requests(life, life.from_s, window, StoreAccess::Direct);
        sums.all.byte_seconds += byte_seconds(life.size_bytes, life.from_s, life.until_s);
        sums.growth.add(moved, window, self.horizon);
        sums.trends.add(moved);
        if life.has_ended {
            sums.deleted_bytes += u128::from(life.size_bytes);
        }

        if let Some(end_s) = moved.end_s {
            let surcharge = self.surcharge(life, end_s.saturating_sub(life.created_s));
            sums.short_lived_surcharge = sums.short_lived_surcharge.saturating_add(surcharge);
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

    /// See [`Workload::short_lived_surcharge`].
    fn surcharge(&self, life: &Life, lifetime_s: u64) -> u128 {
        let lifetime_s = lifetime_s.max(1);
        let prices = self.classes.iter().map(|class| {
            let billed_s = lifetime_s.max(u64::from(class.min_duration_days) * DAY_S);
            class.storage.0 * i128::from(billed_s) / i128::from(lifetime_s)
        });

        let excess = prices.min().map_or(0, |price| price - self.cheapest_price.0);
        byte_seconds(life.size_bytes, life.from_s, life.until_s)
            .saturating_mul(excess.max(0).cast_unsigned())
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
        let early_deletion = self.charge(cards, life, itinerary, &mut sums.with_expiration);
        if life.has_ended {
            return;
        }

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
        self.charge(cards, &life, &Itinerary::default(), &mut sums.noncurrent_in_cluster);
    }

    /// Returns the fee for deleting the version at the end of the log.
    fn charge(
        &self,
        cards: &[ObjectPrices],
        life: &Life,
        itinerary: &Itinerary,
        ledger: &mut Ledger<'a>,
    ) -> ExactAmount {
        let Survey { book, ticks, .. } = self.survey;
        let prices = Prices { book, ticks, cards, egress_byte: ExactAmount::ZERO };

        charge_moves(Mover::Provider, prices, life, itinerary, ledger)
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
            own.weighted_price += theirs.weighted_price;
            own.byte_seconds += theirs.byte_seconds;
            own.backlog += theirs.backlog;
            own.next_year.merge(theirs.next_year);
        }

        self.with_expiration.merge(other.with_expiration);
        self.noncurrent_in_cluster.merge(other.noncurrent_in_cluster);
        self.all.merge(&other.all);
        self.deleted_bytes += other.deleted_bytes;
        self.short_lived_surcharge =
            self.short_lived_surcharge.saturating_add(other.short_lived_surcharge);
        self.occupancy.merge(&other.occupancy);
        self.remaining.merge(other.remaining);
        self.growth.merge(other.growth);
        self.trends.merge(&other.trends);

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
