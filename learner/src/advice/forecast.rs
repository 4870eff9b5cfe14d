//! Forecasts the cost of a group of objects under given lifecycle rules, for each of the next twelve months. Existing
//! objects age, new ones are written, and all are read and deleted at the rates observed for their age (`Habits`).

use vaultaire_proto::prices::Book;

use crate::advice::habits::Habits;
use crate::advice::tariff::Tariff;
use crate::advice::usage::{AGES_DAYS, MONTH_DAYS, Usage, ages_of};
use crate::lifecycle::{Transition, descent};
use crate::objects::history::TierStep;

pub const MONTHS: usize = 12;

/// Objects are written at noon on average.
const NEW_DAYS: f64 = 0.5;

/// The transitions and the expiry that rules apply to the objects of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleEffects {
    /// By age.
    pub transitions: Vec<Transition>,
    pub expires_days: Option<u32>,
}

/// Cumulative costs in nano-dollars, from now until the end of some month.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Costs {
    pub paid: f64,
    /// The rest of the minimum storage duration at that time.
    pub owed: f64,
    /// The part of `paid` that is for moves.
    pub fees: f64,
    /// The additional cost if every object were read once a day.
    pub read_daily: f64,
}

pub type Year = [Costs; MONTHS];

/// Objects of one size and age in one tier.
#[derive(Clone, Copy, Debug)]
struct Cohort {
    size_bytes: f64,
    age_days: f64,
    tariff: Tariff,
    entered_days: f64,
    /// The share of them that is not deleted yet.
    alive: f64,
    /// The costs per object that the cohort had at first.
    costs: Costs,
}

impl Costs {
    pub fn add(&mut self, other: Self, times: f64) {
        self.paid += other.paid * times;
        self.owed += other.owed * times;
        self.fees += other.fees * times;
        self.read_daily += other.read_daily * times;
    }
}

/// Forecasts a year under `fate`. `present` describes the current rules, which put the objects in their tiers.
pub fn year(
    book: &Book,
    (usage, habits): (&Usage, &Habits),
    present: &RuleEffects,
    fate: &RuleEffects,
) -> Year {
    let mut year = Year::default();
    for ((tier, _), stock) in &usage.stock {
        let mut cohort = Cohort::new(book, *tier, stock.mean_bytes(), stock.mean_days());
        let moved = present.transitions.iter().find(|transition| transition.tier == *tier);
        cohort.entered_days =
            moved.map_or(0.0, |moved| cohort.age_days.min(acts_days(moved.days) as f64));
        let of_one = cohort.follow(book, *tier, (habits, fate), 1.0);
        year.iter_mut().zip(of_one).for_each(|(sum, costs)| sum.add(costs, stock.objects as f64));
    }
    for (tier, objects, size_bytes) in habits.written.iter().copied().filter(|new| new.1 > 0.0) {
        let mut cohort = Cohort::new(book, tier, size_bytes, NEW_DAYS);
        cohort.costs.paid = cohort.tariff.put;
        // Objects written within a month are on average half a month old at its end.
        let of_one = cohort.follow(book, tier, (habits, fate), 0.5);
        let mut of_all = Costs::default();
        for (sum, costs) in year.iter_mut().zip(of_one) {
            of_all.add(costs, objects * MONTH_DAYS);
            sum.add(of_all, 1.0);
        }
    }
    year
}

/// The age at which a rule of some days acts.
pub fn acts_days(days: u32) -> u64 {
    u64::from(days) + 1
}

impl Cohort {
    fn new(book: &Book, tier: usize, size_bytes: f64, age_days: f64) -> Self {
        let tariff = Tariff::of(book, tier, size_bytes);
        Self {
            size_bytes,
            age_days,
            tariff,
            entered_days: age_days,
            alive: 1.0,
            costs: Costs::default(),
        }
    }

    /// The costs after `first_months`, and after each further month.
    fn follow(
        mut self,
        book: &Book,
        tier: usize,
        (habits, fate): (&Habits, &RuleEffects),
        first_months: f64,
    ) -> Year {
        // Times are ages in days here. An overdue transition happens at the next midnight.
        let (begins, midnight) = (self.age_days, self.age_days as u64 + 1);
        let due = fate
            .transitions
            .iter()
            .map(|one| TierStep { at_s: acts_days(one.days).max(midnight), tier: one.tier });
        let mut steps = descent(book, tier, due).into_iter().peekable();
        let expires =
            fate.expires_days.map_or(f64::INFINITY, |days| acts_days(days).max(midnight) as f64);
        std::array::from_fn(|month| {
            let until = begins + (first_months + month as f64) * MONTH_DAYS;
            while self.age_days < until && self.alive > 0.0 {
                if self.age_days >= expires {
                    self.costs.paid += self.owed();
                    self.alive = 0.0;
                } else if let Some(step) = steps.next_if(|step| step.at_s as f64 <= self.age_days) {
                    self.move_to(Tariff::of(book, step.tier, self.size_bytes));
                } else {
                    let moves = steps.peek().map_or(f64::INFINITY, |step| step.at_s as f64);
                    self.grow_older(habits, until.min(moves).min(expires));
                }
            }
            Costs { owed: self.owed(), ..self.costs }
        })
    }

    fn owed(&self) -> f64 {
        let left_days = self.entered_days + self.tariff.duration_days - self.age_days;
        self.alive * self.tariff.storage * left_days.max(0.0)
    }

    fn move_to(&mut self, tariff: Tariff) {
        let fee = self.owed() + self.alive * tariff.transition;
        self.costs.add(Costs { paid: fee, fees: fee, ..Costs::default() }, 1.0);
        (self.tariff, self.entered_days) = (tariff, self.age_days);
    }

    /// Advances to an age, or to an earlier one at which a rate or a price changes.
    fn grow_older(&mut self, habits: &Habits, until_days: f64) {
        let (tariff, ages) = (self.tariff, ages_of(self.age_days as u64));
        let after = [tariff.duration_days, tariff.idle_steps[0].0, tariff.idle_steps[1].0];
        let changes = after
            .map(|days| self.entered_days + days)
            .into_iter()
            .chain([AGES_DAYS[ages + 1] as f64]);
        let until_days = changes.filter(|days| *days > self.age_days).fold(until_days, f64::min);
        let (rates, days) = (habits.rates[ages], until_days - self.age_days);
        let deleted_share = -(-rates.deleted * days).exp_m1();
        let lived_days = if deleted_share > 0.0 { deleted_share / rates.deleted } else { days };
        let steps = tariff.idle_steps.iter().zip(rates.idle);
        let reached = steps.filter(|((after, _), _)| self.entered_days + after <= self.age_days);
        let storage = tariff.storage - reached.map(|((_, less), idle)| less * idle).sum::<f64>();
        let reads = rates.requests * self.size_bytes * tariff.get
            + rates.sent * tariff.retrieval
            + rates.fetched * tariff.restore;
        let left_days = self.entered_days + tariff.duration_days - (self.age_days + days / 2.0);
        let early = deleted_share * tariff.storage * left_days.max(0.0);
        let (paid, read_daily) =
            ((storage + reads) * lived_days + early, tariff.read() * lived_days);
        self.costs.add(Costs { paid, read_daily, ..Costs::default() }, self.alive);
        self.alive *= 1.0 - deleted_share;
        self.age_days = until_days;
    }
}
