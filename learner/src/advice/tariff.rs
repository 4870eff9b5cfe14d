//! The daily prices of a tier for an object of a given size, in floating point. They are only for the forecasts that
//! evaluate lifecycle rules; bills use exact amounts.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::Month;

use crate::advice::usage::{IDLE_STEPS, MONTH_DAYS};

/// A restored copy lasts until the midnight at least a day later.
const COPY_DAYS: f64 = 1.5;

/// In nano-dollars, for one object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tariff {
    /// For a day, with monitoring.
    pub storage: f64,
    /// For each price step, the idle days after which it applies, and its reduction from the previous price.
    pub idle_steps: [(f64, f64); IDLE_STEPS],
    pub put: f64,
    pub transition: f64,
    pub get: f64,
    /// The retrieval of the whole object, including a restore where one is needed.
    pub retrieval: f64,
    pub restore: f64,
    pub duration_days: f64,
}

impl Tariff {
    pub fn of(book: &Book, tier: usize, size_bytes: f64) -> Self {
        let (tier, hot) = (&book.tiers[tier], book.hot_tier());
        let month_days = Self::month_days(book);
        let once = |price: NanoUsd| price.0 as i64 as f64;
        let for_bytes = |price, bytes: f64| once(price) * bytes / book.gigabyte.bytes() as f64;
        let billed = size_bytes.max(tier.billed_bytes_min as f64) + tier.overhead_bytes as f64;
        let beside = for_bytes(hot.storage, tier.overhead_hot_bytes as f64);
        let rent = |price| (for_bytes(price, billed) + beside) / month_days;
        let native = tier.native.as_ref().filter(|native| size_bytes >= native.bytes_min as f64);
        let (mut idle_steps, mut before) = ([(f64::INFINITY, 0.0); IDLE_STEPS], rent(tier.storage));
        for (own, step) in idle_steps.iter_mut().zip(native.iter().flat_map(|native| &native.steps))
        {
            *own = (f64::from(step.idle_days), before - rent(step.storage));
            before = rent(step.storage);
        }
        let copy = for_bytes(hot.storage, size_bytes) / month_days * COPY_DAYS;
        Self {
            storage: rent(tier.storage)
                + native.map_or(0.0, |native| once(native.monitoring)) / month_days,
            idle_steps,
            put: once(tier.requests.put),
            transition: once(tier.transition),
            get: once(tier.requests.get),
            retrieval: for_bytes(tier.retrieval, size_bytes),
            restore: tier.restore.map_or(0.0, |restore| {
                once(restore.request) + for_bytes(restore.retrieval, size_bytes) + copy
            }),
            duration_days: f64::from(tier.min_duration_days),
        }
    }

    /// The days that a book's monthly prices are for, on average.
    pub fn month_days(book: &Book) -> f64 {
        if book.month == Month::ThirtyDays { 30.0 } else { MONTH_DAYS }
    }

    /// Storage for a day, if nobody has read the object for some days.
    pub fn storage_after(&self, idle_days: f64) -> f64 {
        let reached = self.idle_steps.iter().filter(|(days, _)| *days <= idle_days);
        self.storage - reached.map(|(_, less)| less).sum::<f64>()
    }

    /// Reading all of the object once.
    pub fn read(&self) -> f64 {
        self.get + self.retrieval + self.restore
    }
}
