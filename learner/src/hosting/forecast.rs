//! Forecasts each month after a log, if its workload continues and a hosting option takes effect at its end. Existing
//! versions age under the option's rules, recent uploads recur, and clients delete versions at the ages that the log
//! shows.
//!
//! ```text
//! recurrence  bytes by day -> the period that repeats      lifetimes  deletions -> how long versions are kept
//! turnover    a log -> both, for each group of versions    timeline   charges and bytes -> their monthly sums
//! reads       the reads that uploads renew -> their cost   rereads    the reads of other versions -> the same
//! ```

pub mod recurrence;
mod lifetimes;
mod turnover;
mod timeline;
pub mod reads;
mod rereads;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::survey::Survey;
use crate::bill::stored::{Replay, StoredVersion};
use crate::error::Error;
use crate::hosting::charges::{MONTH_DAYS, MONTH_S};
use crate::hosting::destination::Destination;
use crate::hosting::forecast::rereads::{RereadMeter, Rereads};
use crate::hosting::forecast::timeline::{CostMeter, Series, Timeline, WHOLE};
use crate::hosting::forecast::turnover::Turnover;
use crate::hosting::providers;
use crate::hosting::quantities::{Uploads, parts};
use crate::lifecycle::{Lifecycle, steps_from_start};
use crate::objects::history::{self, Life, TierStep, Window};
use crate::objects::points::end_of_day;
use crate::pricing::{Itinerary, Mover, Prices, charge_moves};

/// A load of less than this age is recent, and matters if it has more than this part of all bytes.
const RECENT_LOAD_S: u64 = 90 * DAY_S;
const RECENT_LOAD_PART: u128 = 5;

/// Data of this age shows that clients have no shorter retention, if it is at least this part of all bytes.
const AGED_S: u64 = 3 * 365 * DAY_S;
const AGED_PART: u128 = 20;

/// An unknown retention matters if more than this part of all bytes is forecast to stay.
const UNLIMITED_PART: u128 = 3;

/// The inputs that all threads share.
pub struct Forecaster<'a> {
    replay: Replay<'a>,
    turnover: Turnover<'a>,
    months: usize,
    ticks: Ticks,
    destinations: &'a [Destination<'a>],
    /// How long backups retain deleted data.
    retention_s: u64,
}

/// The rules of a version's bucket: under each way of staying, in the cheapest class, and after a move.
#[derive(Clone, Copy)]
pub struct BucketRules<'a> {
    pub staying: &'a [Lifecycle],
    pub coldest: &'a Lifecycle,
    pub moved: &'a Lifecycle,
}

/// The sums of one thread.
#[derive(Clone, Default)]
pub struct ForecastSums {
    staying: Vec<StayingSums>,
    coldest: Series,
    stored: Series,
    retained: Series,
    reread: Series,
    recent_load_bytes: u128,
    aged_bytes: u128,
    /// The existing versions that nothing is expected to delete, in parts of [`WHOLE`].
    unlimited_bytes: i128,
    uploads: UploadSums,
    stores: Vec<StoreSums>,
}

#[derive(Clone, Default)]
struct StayingSums {
    unread: Series,
    reread_fees: Series,
    frequent_access: Series,
    backlog: ExactAmount,
}

#[derive(Clone, Default)]
struct StoreSums {
    billed: Series,
    on_disks: Series,
    uploads: UploadSums,
}

/// The uploads of a day, in parts of [`WHOLE`].
#[derive(Clone, Copy, Default)]
struct UploadSums {
    objects: i128,
    parts: i128,
    bytes: i128,
}

pub struct Forecast {
    pub staying: Vec<StayingForecast>,
    /// The charges without reads if all versions moved to the cheapest class at once.
    pub coldest_nanousd: Monthly,
    /// One copy of all versions after a move, and what backups retain in addition.
    pub stored_bytes: Monthly,
    pub retained_bytes: Monthly,
    /// What is read in each month of the versions that no upload renews.
    pub reread_bytes: Vec<f64>,
    pub uploads: Uploads,
    /// For each destination.
    pub stores: Vec<StoreForecast>,
    /// Whether it repeats a job of which the log has one run.
    pub has_single_run: bool,
    /// Whether much of the data was loaded too recently for the log to show how often it is read.
    pub has_recent_load: bool,
    /// Whether much of the data is forecast to stay, but is too young to rule out that clients delete it.
    may_have_retention: bool,
}

pub struct StayingForecast {
    /// Storage, uploads and transitions, if nothing is read.
    pub unread_nanousd: Monthly,
    /// What the reads of the versions that no upload renews add to that: in fees, and by frequent access.
    pub reread_fees_nanousd: Vec<f64>,
    pub frequent_access_nanousd: Vec<f64>,
    /// The fees of the transitions that are due as soon as the rules take effect. The first month includes them.
    pub backlog_nanousd: i128,
}

pub struct StoreForecast {
    pub billed_bytes: Monthly,
    pub disk_bytes: Monthly,
    pub uploads: Uploads,
}

/// An amount for each month, in two parts, so that a scenario can assume fewer uploads.
#[derive(Clone, Debug)]
pub struct Monthly {
    /// Of the versions that exist at the end of the log.
    pub existing: Vec<f64>,
    pub uploaded: Vec<f64>,
}

/// One way in which a version may go on, or in which its upload recurs.
struct Outcome<'v> {
    version: &'v StoredVersion<'v>,
    /// The version's own time that stands for the start of the forecast.
    origin_s: u64,
    is_upload: bool,
    /// Its probability, or for an upload its number in a day, in parts of [`WHOLE`].
    weight: i128,
    rereads: Option<&'v Rereads>,
}

impl<'a> Forecaster<'a> {
    pub fn new(
        survey: &'a Survey<'a>,
        destinations: &'a [Destination<'a>],
        months: u32,
        retention_s: u64,
    ) -> Result<Self, Error> {
        let logged = survey.window;
        let window = Window { until_s: logged.until_s + u64::from(months) * MONTH_S, ..logged };

        Ok(Self {
            replay: survey.replay(),
            turnover: Turnover::observe(survey)?,
            months: months as usize,
            ticks: history::ticks(survey.book, window),
            destinations,
            retention_s,
        })
    }

    pub fn empty_sums(&self, ways_of_staying: usize) -> ForecastSums {
        ForecastSums {
            staying: vec![StayingSums::default(); ways_of_staying],
            stores: vec![StoreSums::default(); self.destinations.len()],
            ..ForecastSums::default()
        }
    }

    /// Whether later uploads are read in place of a version. Otherwise this forecast has the cost of its reads.
    pub fn is_renewed(&self, version: &StoredVersion<'_>) -> bool {
        self.turnover.is_renewed(version)
    }

    pub fn add(
        &self,
        sums: &mut ForecastSums,
        version: &StoredVersion<'_>,
        rules: BucketRules<'_>,
        cards: &[ObjectPrices],
    ) {
        let repetitions_per_day = self.turnover.repetitions_per_day(version);
        if version.life.has_ended && repetitions_per_day.is_none() {
            return;
        }

        let life = &version.life;
        let is_young = life.is_new && life.created_s + RECENT_LOAD_S > self.replay.window.until_s;
        if is_young && !life.has_ended && !self.is_renewed(version) {
            sums.recent_load_bytes += u128::from(life.size_bytes);
        }

        if life.created_s + AGED_S <= self.replay.window.until_s && !life.has_ended {
            sums.aged_bytes += u128::from(life.size_bytes);
        }

        let is_reread = !life.reads.is_empty() && !self.is_renewed(version);
        let rereads = is_reread.then(|| Rereads::of(&version.life, self.replay.window)).flatten();

        self.turnover.each_outcome(version, |version, probability| {
            let outcome = |origin_s, is_upload, share: f64| Outcome {
                version,
                origin_s,
                is_upload,
                weight: (share * WHOLE as f64).round() as i128,
                rereads: rereads.as_ref().filter(|_| !is_upload),
            };

            if !version.life.has_ended {
                let existing = outcome(self.replay.window.until_s, false, probability);
                self.add_outcome(sums, &existing, rules, cards);
            }
            if let Some(repetitions) = repetitions_per_day {
                let upload = outcome(version.life.created_s, true, probability * repetitions);
                self.add_outcome(sums, &upload, rules, cards);
            }
        });
    }

    fn add_outcome(
        &self,
        sums: &mut ForecastSums,
        outcome: &Outcome<'_>,
        rules: BucketRules<'_>,
        cards: &[ObjectPrices],
    ) {
        for (own, rules) in sums.staying.iter_mut().zip(rules.staying) {
            self.add_staying(own, outcome, rules, cards);
        }

        let (life, itinerary) = self.under(outcome, rules.coldest);
        let mut meter = self.meter(outcome, &mut sums.coldest);
        charge_moves(Mover::Provider, self.prices(cards), &life, &itinerary, &mut meter);

        let size_bytes = outcome.version.life.size_bytes;
        let end_s = self.end_s(outcome, rules.moved);

        // A version that a new rule expires at once does not move.
        if !outcome.is_upload && end_s == Some(outcome.origin_s) {
            return;
        }

        self.store(&mut sums.stored, outcome, size_bytes, outcome.origin_s, end_s);
        sums.uploads.add(outcome);

        if !outcome.is_upload && end_s.is_none() {
            sums.unlimited_bytes += i128::from(size_bytes) * outcome.weight;
        }

        if let Some(rereads) = outcome.rereads {
            self.store(
                &mut sums.reread,
                outcome,
                rereads.bytes_per_month(),
                outcome.origin_s,
                end_s,
            );
        }

        if let Some(end_s) = end_s {
            let freed_s = Some(end_s + self.retention_s);
            self.store(&mut sums.retained, outcome, size_bytes, end_s, freed_s);
        }

        for (store, destination) in sums.stores.iter_mut().zip(self.destinations) {
            self.place(store, outcome, destination, end_s);
        }
    }

    fn add_staying(
        &self,
        sums: &mut StayingSums,
        outcome: &Outcome<'_>,
        rules: &Lifecycle,
        cards: &[ObjectPrices],
    ) {
        let (life, itinerary) = self.under(outcome, rules);
        let prices = self.prices(cards);
        charge_moves(
            Mover::Provider,
            prices,
            &life,
            &itinerary,
            &mut self.meter(outcome, &mut sums.unread),
        );

        let at_once = itinerary.steps.iter().find(|step| step.at_s == end_of_day(outcome.origin_s));
        if let Some(step) = at_once.filter(|_| !outcome.is_upload) {
            sums.backlog += cards[step.tier].transition.times(outcome.weight);
        }

        if let Some(rereads) = outcome.rereads {
            let mut meter = RereadMeter {
                fees: self.meter(outcome, &mut sums.reread_fees),
                frequent_access: self.meter(outcome, &mut sums.frequent_access),
                rereads,
                cards,
                present: life.present.unwrap_or(prices.book.hot),
            };
            charge_moves(Mover::Provider, prices, &life, &itinerary, &mut meter);
        }
    }

    fn meter<'s>(&self, outcome: &Outcome<'_>, series: &'s mut Series) -> CostMeter<'s> {
        CostMeter::new(outcome.part_of(series), self.replay.book, outcome.origin_s, outcome.weight)
    }

    fn prices<'p>(&'p self, cards: &'p [ObjectPrices]) -> Prices<'p> {
        Prices { book: self.replay.book, ticks: &self.ticks, cards, egress_byte: ExactAmount::ZERO }
    }

    /// A version at the current provider, without its reads.
    fn under(&self, outcome: &Outcome<'_>, rules: &Lifecycle) -> (Life, Itinerary) {
        let Outcome { version, origin_s, is_upload, .. } = *outcome;
        let life = self.unread_life(outcome, self.end_s(outcome, rules));

        // The idle time and the minimum storage duration count from the last move.
        let entered_s = version.course.entered_s().unwrap_or(version.life.created_s);
        let entered = life.present.filter(|_| !is_upload);
        let entered =
            entered.map(|tier| TierStep { at_s: entered_s.min(origin_s.saturating_sub(1)), tier });

        let due = self.replay.due_steps(version, rules, origin_s);
        let steps = Vec::from_iter(entered.into_iter().chain(steps_from_start(
            self.replay.book,
            &life,
            due,
        )));
        (life, steps.into())
    }

    /// The part of a version's life that the forecast covers.
    fn unread_life(&self, outcome: &Outcome<'_>, end_s: Option<u64>) -> Life {
        let Outcome { version, origin_s, is_upload, .. } = *outcome;
        let logged = &version.life;
        let horizon_s = origin_s + self.duration_s();
        let until_s = end_s.map_or(horizon_s, |end_s| end_s.min(horizon_s));

        let mut life = Life::lasting(logged.size_bytes, (origin_s, until_s), Vec::new());
        life.has_ended = until_s < horizon_s;
        life.is_new = is_upload;

        if is_upload {
            life.present = Some(version.course.uploaded);
        } else {
            let last_read_s = logged.reads.last().map_or(0, |read| read.at_s);
            life.present = Some(version.course.tier_at(origin_s));
            life.idle_since_s = logged.idle_since_s.max(last_read_s);
        }
        life
    }

    /// Adds a version to a destination, and to the own disks in front of it.
    fn place(
        &self,
        store: &mut StoreSums,
        outcome: &Outcome<'_>,
        destination: &Destination<'_>,
        end_s: Option<u64>,
    ) {
        let Outcome { version, origin_s, is_upload, .. } = *outcome;
        let size_bytes = version.life.size_bytes;
        let has_disks = destination.after_days.is_some();

        // A migration moves existing objects to the destination directly.
        let mut arrival_s = Some(origin_s);
        if is_upload && has_disks {
            let noncurrent_s = version.noncurrent.map(|noncurrent| noncurrent.times.noncurrent_s);
            let due_s = destination.due_s(&version.life, noncurrent_s);
            arrival_s = due_s.filter(|due_s| end_s.is_none_or(|end_s| *due_s < end_s));

            let freed_s = arrival_s.or(end_s).map(|left_s| left_s + self.retention_s);
            self.store(&mut store.on_disks, outcome, size_bytes, origin_s, freed_s);
        }

        let Some(arrival_s) = arrival_s else { return };
        let soft_delete_s = u64::from(providers::soft_delete_days(destination.book)) * DAY_S;
        let kept_s = if has_disks { self.retention_s } else { soft_delete_s };
        let bound_s = arrival_s + u64::from(destination.class().min_duration_days) * DAY_S;
        let billed_until_s = end_s.map(|end_s| (end_s + kept_s).max(bound_s));

        let billed_bytes = destination.billed_bytes(size_bytes);
        self.store(&mut store.billed, outcome, billed_bytes, arrival_s, billed_until_s);
        store.uploads.add(outcome);
    }

    /// `until_s` is None if the bytes stay.
    fn store(
        &self,
        series: &mut Series,
        outcome: &Outcome<'_>,
        bytes: u64,
        from_s: u64,
        until_s: Option<u64>,
    ) {
        let timeline = outcome.part_of(series);
        let rate = i128::from(bytes) * outcome.weight;

        for (at_s, change) in [(Some(from_s), rate), (until_s, -rate)] {
            let offset_s = at_s.map(|at_s| at_s - outcome.origin_s);
            if let Some(offset_s) = offset_s.filter(|offset_s| *offset_s < self.duration_s()) {
                timeline.change_rate(offset_s, change);
            }
        }
    }

    /// When some rules or a client delete a version. None: never.
    fn end_s(&self, outcome: &Outcome<'_>, rules: &Lifecycle) -> Option<u64> {
        let end_s = self.replay.earlier_end_s(outcome.version, rules).or(outcome.version.end_s);
        end_s.map(|end_s| end_s.max(outcome.origin_s))
    }

    fn duration_s(&self) -> u64 {
        self.months as u64 * MONTH_S
    }

    /// `remaining_bytes` are stored at the end of the log.
    pub fn finish(&self, sums: &ForecastSums, remaining_bytes: u128) -> Result<Forecast, Error> {
        let book = self.replay.book;
        let bytes = |series: &Series| series.averages(self.months);

        let stores = sums.stores.iter().map(|store| StoreForecast {
            billed_bytes: bytes(&store.billed),
            disk_bytes: bytes(&store.on_disks),
            uploads: store.uploads.per_month(),
        });

        let costs = |series: &Series| series.costs(book, self.months);
        let staying = sums.staying.iter().map(|own| {
            Ok(StayingForecast {
                unread_nanousd: costs(&own.unread),
                reread_fees_nanousd: costs(&own.reread_fees).existing,
                frequent_access_nanousd: costs(&own.frequent_access).existing,
                backlog_nanousd: backlog_nanousd(book, own.backlog)?,
            })
        });

        let unlimited_bytes = (sums.unlimited_bytes / WHOLE).cast_unsigned();

        Ok(Forecast {
            staying: staying.collect::<Result<_, Error>>()?,
            coldest_nanousd: costs(&sums.coldest),
            stored_bytes: bytes(&sums.stored),
            retained_bytes: bytes(&sums.retained),
            reread_bytes: bytes(&sums.reread).existing,
            uploads: sums.uploads.per_month(),
            stores: stores.collect(),
            has_recent_load: sums.recent_load_bytes * RECENT_LOAD_PART > remaining_bytes,
            may_have_retention: unlimited_bytes * UNLIMITED_PART > remaining_bytes
                && sums.aged_bytes * AGED_PART < remaining_bytes,
            has_single_run: self.turnover.has_single_run(),
        })
    }
}

fn backlog_nanousd(book: &Book, weighted: ExactAmount) -> Result<i128, Error> {
    Ok(book.rounded(weighted.halved(WHOLE.ilog2())).ok_or(Error::TooLarge)?.0)
}

impl Forecast {
    /// Why it may be far off. Each text continues "because".
    pub fn uncertainties(&self) -> Vec<String> {
        let reasons = [
            (
                self.has_single_run,
                "the log has one run of a job that replaces data, and does not show its interval",
            ),
            (
                self.has_recent_load,
                "much of the data was loaded too recently to show how often it is read",
            ),
            (
                self.may_have_retention,
                "clients may have a retention that the data has not reached yet",
            ),
        ];
        reasons
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, reason)| reason.to_owned())
            .collect()
    }
}

impl Outcome<'_> {
    fn part_of<'s>(&self, series: &'s mut Series) -> &'s mut Timeline {
        if self.is_upload { &mut series.daily_uploads } else { &mut series.existing }
    }
}

impl ForecastSums {
    pub fn merge(&mut self, other: &Self) {
        for (own, theirs) in self.staying.iter_mut().zip(&other.staying) {
            own.unread.merge(&theirs.unread);
            own.reread_fees.merge(&theirs.reread_fees);
            own.frequent_access.merge(&theirs.frequent_access);
            own.backlog += theirs.backlog;
        }

        self.coldest.merge(&other.coldest);
        self.stored.merge(&other.stored);
        self.retained.merge(&other.retained);
        self.reread.merge(&other.reread);
        self.recent_load_bytes += other.recent_load_bytes;
        self.aged_bytes += other.aged_bytes;
        self.unlimited_bytes += other.unlimited_bytes;
        self.uploads.merge(other.uploads);

        for (own, theirs) in self.stores.iter_mut().zip(&other.stores) {
            own.billed.merge(&theirs.billed);
            own.on_disks.merge(&theirs.on_disks);
            own.uploads.merge(theirs.uploads);
        }
    }
}

impl UploadSums {
    fn add(&mut self, outcome: &Outcome<'_>) {
        if outcome.is_upload {
            let size_bytes = outcome.version.life.size_bytes;
            self.objects += outcome.weight;
            self.parts += outcome.weight * parts(size_bytes).cast_signed();
            self.bytes += outcome.weight * i128::from(size_bytes);
        }
    }

    fn merge(&mut self, other: Self) {
        self.objects += other.objects;
        self.parts += other.parts;
        self.bytes += other.bytes;
    }

    fn per_month(self) -> Uploads {
        let daily = Uploads {
            objects: self.objects as f64,
            parts: self.parts as f64,
            bytes: self.bytes as f64,
        };
        daily.times(MONTH_DAYS / WHOLE as f64)
    }
}

impl Monthly {
    /// The amount of a month if only a share of the uploads recurs.
    pub fn at(&self, month: usize, upload_share: f64) -> f64 {
        self.existing[month] + self.uploaded[month] * upload_share
    }

    pub fn average(&self, upload_share: f64) -> f64 {
        let months = self.existing.len();
        (0..months).map(|month| self.at(month, upload_share)).sum::<f64>() / months as f64
    }
}
