//! Prices storage and transitions in the year after a log, if some rules take effect at its end. That shows what the
//! average of the log cannot: transitions that are still to come, and those that have only just happened.

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::stored::{Replay, Replayed, StoredVersion};
use crate::error::Error;
use crate::hosting::quantities::byte_seconds;
use crate::hosting::scenarios::recent_from_s;
use crate::lifecycle::{Lifecycle, steps_from_start};
use crate::objects::history::{self, Life, Read, TierStep, Window};
use crate::objects::points::end_of_day;
use crate::pricing::{Mover, Prices, Total, charge_moves};
use crate::report::per_month;

const DAYS: u64 = 365;

/// An object that was read at this age, and within this time, is taken to be read at this interval.
pub const IN_USE_S: u64 = 30 * DAY_S;

pub struct NextYear<'a> {
    book: &'a Book,
    window: Window,
    ticks: Ticks,
    /// The uploads from this time on recur during the year.
    recent_from_s: u64,
}

/// The sums of one thread under one set of rules.
#[derive(Clone, Copy, Debug, Default)]
pub struct YearSums {
    /// The versions that outlast the log, and those of them that are noncurrent.
    remaining: Usage,
    noncurrent: ExactAmount,
    /// One repetition of each recent upload.
    recent: Usage,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    cost: ExactAmount,
    /// The part of the cost that [`backlog_fee`] gives.
    backlog: ExactAmount,
    byte_seconds: u128,
}

/// An average month of the year.
#[derive(Clone, Copy, Debug)]
pub struct YearAverages {
    pub month_nanousd: f64,
    pub noncurrent_month_nanousd: i128,
    pub stored_bytes: f64,
    /// Not an average: the fees of the transitions that are due as soon as the rules take effect.
    pub backlog_nanousd: i128,
}

impl<'a> NextYear<'a> {
    pub fn after(logged: Window, book: &'a Book) -> Self {
        let window = Window { from_s: logged.until_s, until_s: logged.until_s + DAYS * DAY_S };
        let ticks = history::ticks(book, window);

        Self { book, window, ticks, recent_from_s: recent_from_s(logged) }
    }

    /// `today` is the version under the current rules.
    pub fn add(
        &self,
        sums: &mut YearSums,
        replay: Replay<'_>,
        version: &StoredVersion<'_>,
        today: &Replayed,
        rules: &Lifecycle,
        cards: &[ObjectPrices],
    ) {
        let from_s = self.window.from_s;
        let logged = &today.life;
        let end_s = replay.earlier_end_s(version, rules).or(today.end_s);

        if !logged.has_ended {
            let last_step = today.itinerary.steps.last().copied();
            let life = self.continued(logged, last_step, end_s);
            let usage =
                self.usage(life, last_step, replay.due_steps(version, rules, from_s), cards);

            sums.remaining.add(usage);
            if version.noncurrent.is_some_and(|noncurrent| noncurrent.times.noncurrent_s < from_s) {
                sums.noncurrent += usage.cost;
            }
        }

        if logged.is_new && logged.from_s >= self.recent_from_s {
            // The average repetition begins in the middle of the year.
            let written_s = from_s.midpoint(self.window.until_s);
            let shift_s = written_s - logged.from_s;
            let upload = TierStep { at_s: written_s - 1, tier: version.course.uploaded };

            let life = self.life(
                logged.size_bytes,
                written_s,
                upload.tier,
                end_s.map(|end_s| end_s + shift_s),
            );
            let due = replay.due_steps(version, rules, logged.from_s).into_iter();
            let due = due.map(|step| TierStep { at_s: step.at_s + shift_s, ..step });
            sums.recent.add(self.usage(life, Some(upload), due.collect(), cards));
        }
    }

    pub fn averages(&self, sums: YearSums) -> Result<YearAverages, Error> {
        let rounded =
            |amount| self.book.rounded(amount).map(|amount| amount.0).ok_or(Error::TooLarge);
        let year_s = (DAYS * DAY_S) as f64;
        let repetitions =
            year_s / self.window.from_s.saturating_sub(self.recent_from_s).max(1) as f64;

        let remaining = per_month(rounded(sums.remaining.cost)?, DAYS) as f64;
        let recent = per_month(rounded(sums.recent.cost)?, DAYS) as f64;
        let byte_seconds =
            sums.remaining.byte_seconds as f64 + sums.recent.byte_seconds as f64 * repetitions;

        Ok(YearAverages {
            month_nanousd: remaining + recent * repetitions,
            noncurrent_month_nanousd: per_month(rounded(sums.noncurrent)?, DAYS),
            stored_bytes: byte_seconds / year_s,
            backlog_nanousd: rounded(sums.remaining.backlog)?,
        })
    }

    /// The rest of a version's life. Its reads send nothing, and only keep it in a frequent access tier.
    fn continued(&self, logged: &Life, last_step: Option<TierStep>, end_s: Option<u64>) -> Life {
        let from_s = self.window.from_s;
        let tier = last_step.map(|step| step.tier).or(logged.present).unwrap_or(self.book.hot);
        let mut life = self.life(logged.size_bytes, from_s, tier, end_s);

        let last_read_s = logged.reads.last().map_or(0, |read| read.at_s);
        life.idle_since_s = logged.idle_since_s.max(last_read_s);

        if last_read_s >= logged.created_s + IN_USE_S && last_read_s + IN_USE_S >= from_s {
            let times_s = (from_s..life.until_s).step_by(IN_USE_S as usize);
            life.reads = times_s.map(|at_s| Read::download(at_s, 0, 0)).collect();
        }
        life
    }

    fn life(&self, size_bytes: u64, from_s: u64, tier: usize, end_s: Option<u64>) -> Life {
        let year_end_s = self.window.until_s;
        let until_s = end_s.unwrap_or(year_end_s).clamp(from_s, year_end_s);

        Life {
            is_new: false,
            present: Some(tier),
            has_ended: until_s < year_end_s,
            ..Life::lasting(size_bytes, (from_s, until_s), Vec::new())
        }
    }

    /// `earlier` is the step from which the idle time and the minimum storage duration count.
    fn usage(
        &self,
        mut life: Life,
        earlier: Option<TierStep>,
        due: Vec<TierStep>,
        cards: &[ObjectPrices],
    ) -> Usage {
        let earlier = earlier.filter(|step| step.at_s < life.from_s);
        let steps: Vec<TierStep> =
            earlier.into_iter().chain(steps_from_start(self.book, &life, due)).collect();

        // A read in an archive would be priced as a restore.
        let mut tiers = steps.iter().map(|step| step.tier).chain(life.present);
        if tiers.any(|tier| self.book.tiers[tier].restore.is_some()) {
            life.reads.clear();
        }

        let prices =
            Prices { book: self.book, ticks: &self.ticks, cards, egress_byte: ExactAmount::ZERO };
        let backlog = backlog_fee(&life, &steps, cards);
        let mut total = Total { ticks: &self.ticks, amount: ExactAmount::ZERO };
        charge_moves(Mover::Provider, prices, &life, &steps.into(), &mut total);

        Usage {
            cost: total.amount,
            backlog,
            byte_seconds: byte_seconds(life.size_bytes, life.from_s, life.until_s),
        }
    }
}

/// The fee of the transition that an existing version makes at once if rules take effect at the start of `life`.
pub fn backlog_fee(life: &Life, steps: &[TierStep], cards: &[ObjectPrices]) -> ExactAmount {
    let at_once = steps.iter().find(|step| !life.is_new && step.at_s == end_of_day(life.from_s));
    at_once.map_or(ExactAmount::ZERO, |step| cards[step.tier].transition)
}

impl YearSums {
    pub fn merge(&mut self, other: Self) {
        self.remaining.add(other.remaining);
        self.noncurrent += other.noncurrent;
        self.recent.add(other.recent);
    }
}

impl Usage {
    fn add(&mut self, other: Self) {
        self.cost += other.cost;
        self.backlog += other.backlog;
        self.byte_seconds += other.byte_seconds;
    }
}
