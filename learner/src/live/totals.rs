//! Sums the charges and the stored bytes of all objects in a cluster's plan, and builds the savings report (the
//! ledger).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{MONTH_TICKS, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::ledger::{BillLine, Ledger, OtherCopies};
use crate::error::Error;
use crate::live::compared;
use crate::live::day::{BucketRules, Day};
use crate::live::placed::Place;
use crate::live::proposals::Proposal;
use crate::live::savings::{self, Estimate, Estimates, Move, OfBucket, OfTier, Savings};
use crate::logs::Names;
use crate::objects::history::{Life, Window};
use crate::pricing::{ChargeKind, Meter};
use crate::report::Bill;
use crate::stake::{nano_usd, rounded};

pub struct Totals<'a> {
    pub all_hot: Ledger<'a>,
    pub paid: Ledger<'a>,
    /// The charges of versions that never moved, which belong to both ledgers above.
    pub unmoved: Ledger<'a>,
    /// For each tier, the cost that one copy of its moved versions would have had in the hot tier.
    pub avoided: Ledger<'a>,
    /// The fees for deleting everything now.
    pub owed: ExactAmount,
    /// One for each simple policy, and one for the optimum.
    pub compared: Vec<Ledger<'a>>,
    /// By bucket and tier.
    pub stocks: BTreeMap<(u32, usize), Stock>,
    pub unpriced_objects: u64,
}

impl<'a> Totals<'a> {
    pub fn new(day: &Day<'a>, ticks: &'a Ticks, window: Window) -> Self {
        let avoided = Ledger::new(day.book, ticks, window);
        let ledger = avoided.clone();
        let compared = if day.compare { compared::names().count() + 1 } else { 0 };
        Self {
            compared: vec![ledger.clone(); compared],
            all_hot: ledger.clone(),
            paid: ledger.clone(),
            unmoved: ledger,
            avoided,
            owed: ExactAmount::ZERO,
            stocks: BTreeMap::new(),
            unpriced_objects: 0,
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.all_hot.merge(other.all_hot);
        self.paid.merge(other.paid);
        self.unmoved.merge(other.unmoved);
        self.avoided.merge(other.avoided);
        self.owed += other.owed;
        for (own, theirs) in self.compared.iter_mut().zip(other.compared) {
            own.merge(theirs);
        }
        for (place, stock) in other.stocks {
            self.stocks.entry(place).or_default().add(stock);
        }
        self.unpriced_objects += other.unpriced_objects;
    }

    /// Builds the savings report, without the planned moves.
    pub fn savings(mut self, day: &Day<'_>, window: Window) -> Result<Savings, Error> {
        let names = &Names { buckets: day.objects.buckets().to_vec(), objects: Vec::new() };
        self.all_hot.merge(self.unmoved.clone());
        self.paid.merge(self.unmoved);

        let other_copies = other_copies(day);
        for ledger in [&mut self.all_hot, &mut self.paid].into_iter().chain(&mut self.compared) {
            ledger.other_copies.clone_from(&other_copies);
        }

        let (all_hot, paid) = (Bill::of(&self.all_hot, names)?, Bill::of(&self.paid, names)?);
        let of_bucket = |bill: &Bill, name: &str| bill.by_bucket.get(name).copied().unwrap_or(0);
        let buckets = day.buckets.iter().map(|(name, rules)| {
            let BucketRules { live, budget, risked, .. } = *rules;
            let all_hot = nano_usd(of_bucket(&all_hot, name))?;
            let paid = nano_usd(of_bucket(&paid, name))?;
            Ok((
                name.clone(),
                OfBucket { all_hot, paid, live, budget, risked, ..OfBucket::default() },
            ))
        });
        let compared =
            self.compared.iter().map(|ledger| nano_usd(Bill::of(ledger, names)?.total_nanousd));
        let compared: Vec<i64> = compared.collect::<Result<_, Error>>()?;
        let tiers = self.stocks.iter().map(|((bucket, tier), stock)| {
            let bucket = &names.buckets[*bucket as usize];
            let tier = &day.book.tiers[*tier].name;
            let copies = day.buckets.get(bucket).map_or(1, |rules| rules.terms.copies_in(tier));
            stock.row(day.book, bucket, tier, copies)
        });
        let mut savings = Savings {
            from: window.from_s,
            until: window.until_s,
            owed: rounded(day.book, self.owed)?,
            book: day.book.name.clone(),
            days: days(&all_hot, &paid)?,
            buckets: buckets.collect::<Result<_, Error>>()?,
            compared: if compared.is_empty() { 0 } else { window.until_s },
            least: compared.last().copied(),
            rules: compared::names().map(str::to_owned).zip(compared).collect(),
            tiers: tiers.collect::<Result<_, Error>>()?,
            unpriced_objects: self.unpriced_objects,
            estimates: estimates(&self.paid, &self.avoided, day)?,
            ..Savings::default()
        };
        savings.rules.retain(|name, _| compared::is_possible(name, day.book));
        Ok(savings)
    }
}

/// Books the charges of a version that has moved.
pub struct MovedVersion<'ledger, 'a> {
    pub paid: &'ledger mut Ledger<'a>,
    pub avoided: &'ledger mut Ledger<'a>,
    /// The cost of one copy in the hot tier for one tick.
    pub hot_tick: ExactAmount,
}

impl Meter for MovedVersion<'_, '_> {
    fn charge_once(&mut self, kind: ChargeKind, tier: usize, at_s: u64, amount: ExactAmount) {
        self.paid.charge_once(kind, tier, at_s, amount);
    }

    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount) {
        if kind == ChargeKind::Storage && tier != self.paid.book.hot {
            self.avoided.charge_rent(kind, tier, time.clone(), self.hot_tick);
        }
        self.paid.charge_rent(kind, tier, time, tick);
    }

    fn count_restore(&mut self, tier: usize, at_s: u64) {
        self.paid.count_restore(tier, at_s);
    }
}

/// Totals of the objects in one tier.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stock {
    objects: u64,
    size_bytes: u64,
    /// Their storage cost per tick.
    in_a_tick: ExactAmount,
}

impl Stock {
    pub fn of(life: &Life, place: Place, card: &ObjectPrices) -> Self {
        let accessed_s = life.reads.last().map_or(life.from_s, |read| read.at_s);
        let idle_s = life.until_s.saturating_sub(accessed_s.max(place.entered_s));
        Self { objects: 1, ..Self::without_object(life.size_bytes, idle_s, card) }
    }

    /// The bytes and the cost of a version, which counts as an object only while it is current.
    pub fn without_object(size_bytes: u64, idle_s: u64, card: &ObjectPrices) -> Self {
        let phase = card.phases.iter().rfind(|phase| phase.idle_s <= idle_s);
        let storage = phase.map_or(ExactAmount::ZERO, |phase| phase.storage);
        Self { objects: 0, size_bytes, in_a_tick: storage + card.monitoring }
    }

    pub fn row(&self, book: &Book, bucket: &str, tier: &str, copies: u32) -> Result<OfTier, Error> {
        Ok(OfTier {
            bucket: bucket.to_owned(),
            tier: tier.to_owned(),
            objects: self.objects,
            size_bytes: self.size_bytes,
            copies,
            month: rounded(book, self.in_a_tick.times(i128::from(MONTH_TICKS)))?,
        })
    }

    pub fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
        self.in_a_tick += other.in_a_tick;
    }
}

/// The days on which a bucket had another number of copies in a tier than it has now.
fn other_copies(day: &Day<'_>) -> BTreeMap<(u32, usize), Vec<OtherCopies>> {
    let mut found: BTreeMap<(u32, usize), Vec<OtherCopies>> = BTreeMap::new();

    for (bucket, name) in (0..).zip(day.objects.buckets()) {
        let Some(rules) = day.buckets.get(name) else { continue };

        for (place, tier) in day.book.tiers.iter().enumerate() {
            let priced = rules.terms.copies_in(&tier.name);
            for (days, actual) in rules.past_copies.periods(&tier.name) {
                if actual != priced {
                    let other = OtherCopies { days, actual, priced };
                    found.entry((bucket, place)).or_default().push(other);
                }
            }
        }
    }
    found
}

/// The charges that metering replaces or checks.
fn estimates(paid: &Ledger<'_>, avoided: &Ledger<'_>, day: &Day<'_>) -> Result<Estimates, Error> {
    let amount = |line: &BillLine| i64::try_from(line.amount.0).unwrap_or(i64::MAX);
    let mut estimates = Estimates::new();

    paid.lines(|line| {
        let Some(estimate) = estimate_of(&mut estimates, day, &line) else { return };
        if line.kind == ChargeKind::Storage {
            estimate.storage = amount(&line);
        }

        let is_metered = match line.kind {
            ChargeKind::Storage => day.book.tiers[line.tier].native.is_none(),
            // This egress is to clients, not from the store.
            ChargeKind::Monitoring | ChargeKind::Egress => false,
            ChargeKind::Requests
            | ChargeKind::Retrieval
            | ChargeKind::Transitions
            | ChargeKind::EarlyDelete
            | ChargeKind::RestoreCopy => true,
        };
        if is_metered {
            estimate.total = estimate.total.saturating_add(amount(&line));
        }
    })?;

    avoided.lines(|line| {
        if let Some(estimate) = estimate_of(&mut estimates, day, &line) {
            estimate.avoided = amount(&line);
        }
    })?;
    Ok(estimates)
}

/// None: nothing is measured in adopted buckets, or on hot disks.
fn estimate_of<'a>(
    estimates: &'a mut Estimates,
    day: &Day<'_>,
    line: &BillLine,
) -> Option<&'a mut Estimate> {
    let bucket = &day.objects.buckets()[line.bucket as usize];
    let tier = &day.book.tiers[line.tier].name;
    let rules = day.buckets.get(bucket).filter(|rules| rules.in_place.is_none())?;

    let is_of_disks = !rules.terms.stores.contains(tier);
    if is_of_disks && line.tier == day.book.hot {
        return None;
    }

    let entry = estimates.entry((bucket.clone(), tier.clone(), line.day));
    Some(entry.or_insert(Estimate { is_of_disks, ..Estimate::default() }))
}

/// Each day on which something was charged.
fn days(all_hot: &Bill, paid: &Bill) -> Result<Vec<savings::Day>, Error> {
    let days: BTreeSet<&String> = all_hot.by_day.keys().chain(paid.by_day.keys()).collect();
    let days = days.into_iter().map(|day| {
        let of = |bill: &Bill| nano_usd(bill.by_day.get(day).copied().unwrap_or(0));
        Ok(savings::Day { day: day.clone(), all_hot: of(all_hot)?, paid: of(paid)? })
    });
    days.collect()
}

pub fn shown(proposal: &Proposal, book: &Book) -> Move {
    Move {
        at: proposal.at_s,
        bucket: proposal.bucket.clone(),
        key: proposal.key.clone(),
        from: book.tiers[proposal.from].name.clone(),
        to: book.tiers[proposal.to].name.clone(),
        size_bytes: proposal.size_bytes,
        saves: proposal.saves,
        risk: proposal.risk,
        fee: Some(proposal.fee),
    }
}
