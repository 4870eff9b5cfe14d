//! Estimates what the data adds to each option if it keeps growing as in the log. The ranking uses the averages of the
//! log, which overstate the provider's price of a growing bucket, because its data is still young.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::bill::stored::Replayed;
use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::next_year::IN_USE_S;
use crate::lifecycle::descent;
use crate::objects::history::{Life, TierStep, Window};

#[derive(Clone, Copy, Debug, Default)]
pub struct Growth {
    /// The bytes of the versions for which [`Horizon::is_lasting`] holds.
    lasting_bytes: u128,
    /// The change of the stored bytes in the second half of the log. The first half may lack the deletions of earlier
    /// objects.
    late_bytes: i128,
}

/// The ages that additional data has during the months of the ranking.
#[derive(Clone, Copy, Debug)]
pub struct Horizon {
    youngest_s: f64,
    oldest_s: f64,
}

impl Growth {
    pub fn add(&mut self, version: &Replayed, window: Window, horizon: Horizon) {
        let life = &version.life;
        let middle_s = window.from_s.midpoint(window.until_s);
        let was_stored = life.from_s <= middle_s && life.until_s > middle_s;

        let change = i128::from(!life.has_ended) - i128::from(was_stored);
        self.late_bytes += change * i128::from(life.size_bytes);
        if horizon.is_lasting(version) {
            self.lasting_bytes += u128::from(life.size_bytes);
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.lasting_bytes += other.lasting_bytes;
        self.late_bytes += other.late_bytes;
    }

    pub fn bytes_per_month(&self, window: Window) -> f64 {
        let bytes = (self.lasting_bytes as f64).min(2.0 * self.late_bytes as f64).max(0.0);
        bytes * MONTH_DAYS / window.days() as f64
    }

    /// How many more bytes are stored on average during the months of the ranking than during the log.
    pub fn added_bytes(&self, window: Window, months: u32) -> f64 {
        let log_months = window.days() as f64 / MONTH_DAYS;
        self.bytes_per_month(window) * log_months.midpoint(months.into())
    }

    /// The average of a sum of [`Horizon::weighted_price`].
    pub fn average_price(&self, weighted: u128) -> NanoUsd {
        NanoUsd(weighted.checked_div(self.lasting_bytes).unwrap_or(0).cast_signed())
    }
}

impl Horizon {
    pub fn new(window: Window, months: u32) -> Self {
        let log_s = (window.days() * DAY_S) as f64;
        let ranking_s = f64::from(months) * MONTH_DAYS * DAY_S as f64;

        Self { youngest_s: log_s / 2.0, oldest_s: log_s + ranking_s }
    }

    /// Whether the log writes a version that is kept for the log's duration and at least half of the ranking's. If
    /// versions expire sooner, a log that lacks the expirations of earlier ones only seems to grow.
    pub fn is_lasting(&self, version: &Replayed) -> bool {
        let life = &version.life;
        let lifetime_min_s = self.youngest_s + self.oldest_s / 2.0;
        let is_kept = |end_s: u64| end_s.saturating_sub(life.created_s) as f64 >= lifetime_min_s;

        life.is_new && version.end_s.is_none_or(is_kept)
    }

    /// The size of a lasting version times its average storage price at those ages. `due` has its transitions.
    pub fn weighted_price(&self, book: &Book, life: &Life, due: Vec<TierStep>) -> u128 {
        let first = TierStep { at_s: life.created_s, tier: life.present.unwrap_or(book.hot) };
        let mut price = book.tiers[first.tier].storage.0 as f64;
        let mut average = price;

        let steps = descent(book, first.tier, due.into_iter());
        let transitions = steps.iter().map(|step| (step.at_s, book.tiers[step.tier].storage));
        let last = steps.last().copied().unwrap_or(first);

        for (at_s, next_price) in transitions.chain(idle_prices(book, life, last)) {
            let age_s = at_s.saturating_sub(life.created_s) as f64;
            let later =
                ((self.oldest_s - age_s) / (self.oldest_s - self.youngest_s)).clamp(0.0, 1.0);
            let next_price = next_price.0 as f64;

            // An age is reached by ever less of the data, and for an ever shorter time.
            average -= (price - next_price) * later * later;
            price = next_price;
        }
        average.round() as u128 * u128::from(life.size_bytes)
    }
}

/// When a tier such as Intelligent-Tiering lowers its price after `entered`, and to which. A version that the log reads
/// when it is no longer new stays at the highest price.
fn idle_prices(book: &Book, life: &Life, entered: TierStep) -> Vec<(u64, NanoUsd)> {
    let Some(native) = &book.tiers[entered.tier].native else { return Vec::new() };

    let last_read_s = life.reads.last().map_or(0, |read| read.at_s);
    if last_read_s >= life.created_s + IN_USE_S || life.size_bytes < native.bytes_min {
        return Vec::new();
    }

    let idle_since_s = entered.at_s.max(last_read_s);
    let steps = native.steps.iter();
    steps.map(|step| (idle_since_s + u64::from(step.idle_days) * DAY_S, step.storage)).collect()
}
