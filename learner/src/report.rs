//! The report of a simulation as it is serialized: the bill and the saving of each policy. Money is in nano-dollars.

pub mod series;

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use vaultaire_proto::prices::calendar::Date;
use vaultaire_proto::prices::{Book, Tier};

use crate::bill::calibration::Calibration;
use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::guard::{self, GuardOutcome};
use crate::lifecycle;
use crate::logs::Names;
use crate::objects::history::Window;
use crate::policies::{idle, intelligent_tiering, learned, needs_vaultaire};
use crate::pricing::ChargeKind;
use crate::report::series::Series;
use crate::text::{days, money, share};

/// The policies side by side. Its time and today's bill are serialized with the advice.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    #[serde(skip)]
    pub charge_from: u64,
    #[serde(skip)]
    pub until: u64,
    pub versions: u64,
    /// The hash of the last network's weights. None: no policy used forecasts.
    pub model: Option<String>,
    /// The tiers that objects may use.
    pub tiers: Vec<String>,
    /// How often forecasts came true. None: there were none.
    pub calibration: Option<Calibration>,
    /// The log length, in days, that is needed to show the savings of moves.
    pub days_enough: u64,
    /// The bill if nothing changes.
    #[serde(skip)]
    pub today: Bill,
    pub optimum: Bill,
    pub all_hot: Bill,
    #[serde(serialize_with = "with_former_names")]
    pub policies: BTreeMap<String, Bill>,
    /// The bill of `guarded` if a migration first puts all objects into the hot tier. None: it is the same.
    #[serde(skip)]
    pub guarded_after_migration: Option<Bill>,
    /// The savings of each policy, of `optimum` and of `all_hot`, compared with the current bill.
    pub savings: BTreeMap<String, Saving>,
    /// What `guarded` saves compared with the policy `intelligent-tiering`. None: that is not its baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline_saving: Option<Saving>,
}

/// A saving compared with the current bill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Saving {
    /// In the whole time that is charged.
    pub total_nanousd: i128,
    pub month_nanousd: i128,
    pub year_nanousd: i128,
    /// The day from which the cumulative cost never exceeds that of the current setup. None: it ends higher.
    pub pays_back_after_days: Option<u64>,
    /// The most by which the cumulative cost exceeded it before.
    pub behind_most_nanousd: i128,
}

/// Days of a year of the calendar, in hundredths.
const YEAR_DAYS_100: i128 = 36_525;

/// Converts an amount for some days to a monthly one.
pub fn per_month(amount: i128, days: u64) -> i128 {
    amount * YEAR_DAYS_100 / (100 * i128::from(days)) / 12
}

/// Rules wait this long before an object moves to the coldest tier.
const LAST_MOVE_DAYS: u64 = 90;

/// The log length that is needed to show the savings of moves: until the objects from its beginning have made their
/// last move, and have stayed for that tier's minimum storage duration.
pub fn days_enough(book: &Book, allowed: &[usize]) -> u64 {
    let stays = allowed.iter().map(|tier| u64::from(book.tiers[*tier].min_duration_days));
    LAST_MOVE_DAYS + stays.max().unwrap_or(0)
}

impl Report {
    /// The number of days that are charged.
    pub fn days(&self) -> u64 {
        Window { from_s: self.charge_from, until_s: self.until }.days()
    }

    /// Converts an amount for the whole period to a yearly one.
    pub fn in_a_year(&self, amount: i128) -> i128 {
        amount * YEAR_DAYS_100 / (100 * i128::from(self.days()))
    }

    pub fn saving(&self, bill: &Bill) -> Saving {
        self.saving_over(&self.today, bill)
    }

    /// What `guarded` saves compared with the provider's automatic tier. None: one of them was not simulated.
    pub fn saving_over_automatic_tier(&self) -> Option<Saving> {
        let baseline = self.policies.get(intelligent_tiering::NAME)?;
        Some(self.saving_over(baseline, self.policies.get(guard::NAME)?))
    }

    fn saving_over(&self, baseline: &Bill, bill: &Bill) -> Saving {
        let total_nanousd = baseline.total_nanousd - bill.total_nanousd;
        let year_nanousd = self.in_a_year(total_nanousd);
        let over_time = Series::of(self, baseline).minus(&Series::of(self, bill));
        Saving {
            total_nanousd,
            month_nanousd: year_nanousd / 12,
            year_nanousd,
            pays_back_after_days: over_time.pays_back_after().map(|days| days as u64),
            behind_most_nanousd: over_time.behind_most(),
        }
    }

    /// The policy to recommend: `guarded` if it saves anything, else `learned`, else the cheapest.
    pub fn recommended(&self) -> Option<(&str, &Bill)> {
        let saves = |bill: &Bill| bill.total_nanousd < self.today.total_nanousd;
        let of = |name: &str| self.policies.get_key_value(name).filter(|(_, bill)| saves(bill));
        let others = || {
            self.policies
                .iter()
                .filter(|(name, _)| !["stay", lifecycle::PRESENT].contains(&name.as_str()))
        };
        let cheapest = || others().min_by_key(|(_, bill)| bill.total_nanousd);
        let found = of(guard::NAME).or_else(|| of(learned::NAME)).or_else(cheapest);
        found.map(|(name, bill)| (name.as_str(), bill))
    }

    /// What the recommended policy and the optimum save, in sentences for people.
    pub fn in_words(&self) -> Vec<String> {
        let (today, mut sentences) = (self.today.total_nanousd, Vec::new());
        let saves = |saving: Saving| {
            format!(
                "{} a month ({})",
                money(saving.month_nanousd),
                share(saving.total_nanousd, today)
            )
        };
        if let Some((name, bill)) = self.recommended() {
            let saving = self.saving(bill);
            let who = if needs_vaultaire(name) {
                format!("With Vaultaire, the policy {name}")
            } else {
                format!("The policy {name}")
            };
            sentences.push(match (saving.total_nanousd, saving.pays_back_after_days) {
                (..=0, _) => format!("{who} would have saved nothing."),
                (_, Some(after @ 1..)) => format!(
                    "{who} would have saved {}, and paid for its moves after {}.",
                    saves(saving),
                    days(after)
                ),
                _ => format!("{who} would have saved {}.", saves(saving)),
            });
            if bill.slow_restores_saving_nanousd > 0 {
                let more = money(per_month(bill.slow_restores_saving_nanousd, self.days()));
                sentences.push(format!(
                    "If readers can wait for the slowest restores (`vaultaire \
                    tier archive rules BUCKET --speed bulk`), that is {more} a month more."
                ));
            }
        }
        sentences.extend(self.baseline_in_words());
        sentences.push(format!(
            "With perfect foresight, the maximum is {}.",
            saves(self.saving(&self.optimum))
        ));
        sentences
    }

    fn baseline_in_words(&self) -> Option<String> {
        let saving = self.baseline_saving?;
        let baseline = self.policies.get(intelligent_tiering::NAME)?.total_nanousd;
        let direction = if saving.total_nanousd < 0 { "more" } else { "less" };

        Some(format!(
            "Compared with its baseline, {}, the policy {} would have cost {} a month {direction} ({}).",
            intelligent_tiering::NAME,
            guard::NAME,
            money(saving.month_nanousd.abs()),
            share(saving.total_nanousd.abs(), baseline)
        ))
    }

    pub fn savings_by_name(&self) -> BTreeMap<String, Saving> {
        let references = [("optimum", &self.optimum), ("all_hot", &self.all_hot)];
        let policies = self.policies.iter().map(|(name, bill)| (name.as_str(), bill));
        let all = policies.chain(references);
        all.map(|(name, bill)| (name.to_owned(), self.saving(bill))).collect()
    }

    /// Warnings about the reliability of the results. Empty: there are none.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.days() < self.days_enough {
            warnings.push(format!(
                "{} days are too short for a conclusion: moves are paid at once and save later; {} days show what they save",
                self.days(),
                self.days_enough
            ));
        }
        warnings
    }
}

/// Also writes a renamed policy under its former name, for programs that look for that.
fn with_former_names<S: Serializer>(
    policies: &BTreeMap<String, Bill>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let former = policies.get(idle::NAME).map(|bill| (idle::FORMER_NAME, bill));
    let current = policies.iter().map(|(name, bill)| (name.as_str(), bill));
    serializer.collect_map(current.chain(former))
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Bill {
    pub total_nanousd: i128,
    pub by_bucket: BTreeMap<String, i128>,
    pub by_kind: ByKind,
    /// Only days with charges, as `2026-11-29`.
    pub by_day: BTreeMap<String, i128>,
    pub transitions: u64,
    pub restores: u64,
    /// The rest of the minimum storage duration at the end, which is not in the total.
    pub owed_nanousd: i128,
    /// How much less the same restores would have cost at the slowest speed.
    pub slow_restores_saving_nanousd: i128,
    /// Only in the bill of `guarded`.
    #[serde(flatten)]
    pub guard: Option<GuardFigures>,
}

/// The risk budget figures of the policy `guarded` for each bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GuardFigures {
    /// The risk budget: by default three months of hot storage at the bucket's largest size.
    pub budget_nanousd: BTreeMap<String, i128>,
    /// The losses that exceeded the risks of the moves, mainly from objects that were read more than once before they
    /// returned to the hot tier. The budget does not cover them.
    pub excess_nanousd: BTreeMap<String, i128>,
    /// Always zero, for programs that look for it.
    pub switching_nanousd: BTreeMap<String, i128>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ByKind {
    pub storage: i128,
    pub requests: i128,
    pub retrieval: i128,
    pub transitions: i128,
    pub early_delete: i128,
    pub monitoring: i128,
    pub restore_copy: i128,
    pub egress: i128,
}

impl ByKind {
    /// The amounts with their names for people.
    pub fn named(&self) -> [(&'static str, i128); 8] {
        [
            ("storage", self.storage),
            ("requests", self.requests),
            ("retrieval", self.retrieval),
            ("transitions", self.transitions),
            ("early deletion", self.early_delete),
            ("monitoring", self.monitoring),
            ("restored copies", self.restore_copy),
            ("egress", self.egress),
        ]
    }

    fn get_mut(&mut self, kind: ChargeKind) -> &mut i128 {
        match kind {
            ChargeKind::Storage => &mut self.storage,
            ChargeKind::Requests => &mut self.requests,
            ChargeKind::Retrieval => &mut self.retrieval,
            ChargeKind::Transitions => &mut self.transitions,
            ChargeKind::EarlyDelete => &mut self.early_delete,
            ChargeKind::Monitoring => &mut self.monitoring,
            ChargeKind::RestoreCopy => &mut self.restore_copy,
            ChargeKind::Egress => &mut self.egress,
        }
    }
}

impl Bill {
    pub fn guarded(guarded: &GuardOutcome<'_>, names: &Names) -> Result<Self, Error> {
        let (book, mut guard) = (guarded.ledger.book, GuardFigures::default());
        for (name, (budget, excess)) in names.buckets.iter().zip(&guarded.accounts) {
            guard.budget_nanousd.insert(name.clone(), *budget);
            guard
                .excess_nanousd
                .insert(name.clone(), book.rounded(*excess).ok_or(Error::TooLarge)?.0);
            guard.switching_nanousd.insert(name.clone(), 0);
        }
        Ok(Self { guard: Some(guard), ..Self::of(&guarded.ledger, names)? })
    }

    pub fn of(ledger: &Ledger<'_>, names: &Names) -> Result<Self, Error> {
        let mut bill = Self {
            // Buckets without charges are listed too.
            by_bucket: names.buckets.iter().map(|name| (name.clone(), 0)).collect(),
            transitions: ledger.transitions,
            restores: ledger.restores.values().sum(),
            owed_nanousd: ledger.book.rounded(ledger.owed).ok_or(Error::TooLarge)?.0,
            ..Self::default()
        };
        let mut by_day: BTreeMap<u64, i128> = BTreeMap::new();
        let mut retrieval = vec![0; ledger.book.tiers.len()];
        ledger.lines(|line| {
            let amount = line.amount.0;
            bill.total_nanousd += amount;
            *bill.by_kind.get_mut(line.kind) += amount;
            retrieval[line.tier] += if line.kind == ChargeKind::Retrieval { amount } else { 0 };
            *by_day.entry(line.day).or_default() += amount;
            if let Some(sum) = bill.by_bucket.get_mut(&names.buckets[line.bucket as usize]) {
                *sum += amount;
            }
        })?;
        let slower = |(tier, count): (&usize, &u64)| {
            slow_saving(&ledger.book.tiers[*tier], *count, retrieval[*tier])
        };
        bill.slow_restores_saving_nanousd = ledger.restores.iter().filter_map(slower).sum();
        bill.by_day =
            by_day.into_iter().map(|(day, sum)| (Date::of_day(day).to_string(), sum)).collect();
        Ok(bill)
    }
}

/// How much less some restores would cost at a tier's slowest speed. The amount paid beyond their request fees is
/// attributed to their bytes.
fn slow_saving(tier: &Tier, count: u64, paid: i128) -> Option<i128> {
    let (used, slowest) = (
        tier.restore?,
        tier.speeds.iter().map(|speed| speed.restore).max_by_key(|speed| speed.hours)?,
    );
    let for_bytes = paid - used.request.0 * i128::from(count);
    let bytes_saving = (for_bytes * (used.retrieval.0 - slowest.retrieval.0))
        .checked_div(used.retrieval.0 + tier.retrieval.0);
    Some((used.request.0 - slowest.request.0) * i128::from(count) + bytes_saving.unwrap_or(0))
}
