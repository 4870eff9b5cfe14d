//! Sums charges or stored bytes by their time after the start of a forecast. The sums are integers, so they do not
//! depend on the number of threads.

use std::ops::Range;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, MONTH_TICKS, Month};
use vaultaire_proto::prices::exact::ExactAmount;

use crate::hosting::charges::{MONTH_S, rent};
use crate::hosting::forecast::Monthly;
use crate::pricing::{ChargeKind, Meter};

/// The weight of one whole version.
pub const WHOLE: i128 = 1 << 20;

const STEPS_PER_MONTH: usize = 30;
const STEP_S: u64 = MONTH_S / STEPS_PER_MONTH as u64;

#[derive(Clone, Default)]
pub struct Series {
    pub existing: Timeline,
    /// The uploads of one day, by their age. Every day of the forecast adds as many.
    pub daily_uploads: Timeline,
}

#[derive(Clone, Default)]
pub struct Timeline {
    steps: Vec<Step>,
}

#[derive(Clone, Copy, Default)]
struct Step {
    amount: i128,
    /// The change of the amount per second, for all later steps.
    rate_change: i128,
}

/// Adds charges to a timeline, as a monthly price times bytes and seconds.
pub struct CostMeter<'a> {
    timeline: &'a mut Timeline,
    origin_s: u64,
    weight: i128,
    pub ticks_per_s: i128,
}

impl Series {
    pub fn merge(&mut self, other: &Self) {
        self.existing.merge(&other.existing);
        self.daily_uploads.merge(&other.daily_uploads);
    }

    /// The average rate in each month, such as the stored bytes.
    pub fn averages(&self, months: usize) -> Monthly {
        let step_days = STEP_S as f64 / DAY_S as f64;

        // The uploads of the step itself have existed for half of it on average.
        let uploaded = self.daily_uploads.amounts().scan(0.0, |younger, amount| {
            *younger += amount;
            Some((*younger - amount / 2.0) * step_days)
        });

        Monthly {
            existing: monthly_rates(self.existing.amounts(), months),
            uploaded: monthly_rates(uploaded, months),
        }
    }

    /// The nano-dollars in each month, for sums of a [`CostMeter`].
    pub fn costs(&self, book: &Book, months: usize) -> Monthly {
        let mut costs = self.averages(months);

        for amount in costs.existing.iter_mut().chain(&mut costs.uploaded) {
            *amount = rent(book, NanoUsd(1), *amount);
        }
        costs
    }
}

fn monthly_rates(mut amounts: impl Iterator<Item = f64>, months: usize) -> Vec<f64> {
    let sums = (0..months).map(|_| amounts.by_ref().take(STEPS_PER_MONTH).sum::<f64>());
    sums.map(|sum| sum / MONTH_S as f64 / WHOLE as f64).collect()
}

impl Timeline {
    /// Changes the amount per second from a time on.
    pub fn change_rate(&mut self, at_s: u64, change: i128) {
        let rest_s = i128::from(STEP_S - at_s % STEP_S);
        let step = Step { amount: change.saturating_mul(rest_s), rate_change: change };

        self.add_step((at_s / STEP_S) as usize, step);
    }

    fn add_step(&mut self, index: usize, added: Step) {
        if self.steps.len() <= index {
            self.steps.resize(index + 1, Step::default());
        }

        let step = &mut self.steps[index];
        step.amount = step.amount.saturating_add(added.amount);
        step.rate_change = step.rate_change.saturating_add(added.rate_change);
    }

    fn merge(&mut self, other: &Self) {
        for (index, step) in other.steps.iter().enumerate() {
            self.add_step(index, *step);
        }
    }

    /// The amount of each step, without end.
    fn amounts(&self) -> impl Iterator<Item = f64> {
        let steps = self.steps.iter().copied().chain(std::iter::repeat(Step::default()));

        steps.scan(0_i128, |rate, step| {
            let amount = rate.saturating_mul(STEP_S.into()).saturating_add(step.amount);
            *rate = rate.saturating_add(step.rate_change);
            Some(amount as f64)
        })
    }
}

impl<'a> CostMeter<'a> {
    pub fn new(timeline: &'a mut Timeline, book: &Book, origin_s: u64, weight: i128) -> Self {
        let billed_month_s = match book.month {
            Month::Calendar => MONTH_S,
            Month::ThirtyDays => 30 * DAY_S,
        };
        Self { timeline, origin_s, weight, ticks_per_s: (MONTH_TICKS / billed_month_s).into() }
    }
}

impl Meter for CostMeter<'_> {
    fn charge_once(&mut self, _: ChargeKind, _: usize, at_s: u64, amount: ExactAmount) {
        let amount = (amount.units() / self.ticks_per_s).saturating_mul(self.weight);
        let index = at_s.saturating_sub(self.origin_s) / STEP_S;

        self.timeline.add_step(index as usize, Step { amount, rate_change: 0 });
    }

    fn charge_rent(&mut self, _: ChargeKind, _: usize, time: Range<u64>, tick: ExactAmount) {
        let rate = tick.units().saturating_mul(self.weight);

        self.timeline.change_rate(time.start - self.origin_s, rate);
        self.timeline.change_rate(time.end - self.origin_s, rate.saturating_neg());
    }

    fn count_restore(&mut self, _tier: usize, _at_s: u64) {}
}
