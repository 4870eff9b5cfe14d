//! Computes what noncurrent versions cost, and how much of that an expiration rule would save.

use std::ops::Range;

use serde::Serialize;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::MONTH_TICKS;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::survey::Survey;
use crate::bill::ledger::Ledger;
use crate::bill::present::tier_of;
use crate::bill::stored::{Replayed, StoredVersion};
use crate::error::Error;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::noncurrent::{NoncurrentRule, VersionTimes};
use crate::logs::classes::StorageClasses;
use crate::logs::versions::LAG_S;
use crate::logs::versions::history::VersionHistory;
use crate::options::Options;
use crate::pricing::{ChargeKind, Meter};
use crate::provider::Provider;

/// The days after which noncurrent versions are proposed to be deleted.
const PROPOSED_DAYS: u32 = 30;

/// The noncurrent versions at the end of the log, or at the date of the inventory if there is no log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NoncurrentVersions {
    #[serde(flatten)]
    pub all: VersionSum,
    /// Those that the proposed rule would delete now, and the current rules would not.
    #[serde(skip)]
    pub expirable: VersionSum,
    /// The days of that rule.
    #[serde(skip)]
    pub proposed_days: u32,
    /// The bytes that only Object Lock keeps from that rule.
    #[serde(skip)]
    pub locked_bytes: u64,
    /// The bytes of which it is unknown since when they are noncurrent. They count as old.
    #[serde(skip)]
    pub undated_bytes: u64,
    /// Whether any is outside the default storage class.
    #[serde(skip)]
    pub has_cold_versions: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct VersionSum {
    pub versions: u64,
    pub bytes: u64,
    pub month_nanousd: i128,
}

/// Adds up the versions that exist at one time.
#[derive(Clone)]
struct Stock<'a> {
    book: &'a Book,
    proposed: NoncurrentRule,
    /// For each bucket, whether that rule would be written.
    takes_rule: Vec<bool>,
    sums: NoncurrentVersions,
    month: ExactAmount,
    expirable_month: ExactAmount,
}

/// A noncurrent version at the time of the stock.
struct StockVersion<'a> {
    now_s: u64,
    bucket: u32,
    size_bytes: u64,
    tier: usize,
    /// When it entered that tier. None: unknown.
    entered_s: Option<u64>,
    idle_since_s: u64,
    times: VersionTimes<'a>,
    is_undated: bool,
    locked_until_s: Option<u64>,
    /// When it is deleted if nothing changes.
    end_s: Option<u64>,
}

/// Takes charges back.
struct Refund<'m, M>(&'m mut M);

impl NoncurrentVersions {
    /// Also returns what they add to the bill of the current objects.
    pub fn of_log<'a>(survey: &'a Survey<'a>) -> Result<(Self, Ledger<'a>), Error> {
        let no_stock = Stock::new(survey.book, survey.options, survey.log.names.buckets.iter());
        let empty = || (no_stock.clone(), survey.ledger());
        let (mut stock, mut ledger) = empty();

        if survey.log.versions.has_versioned_bucket() {
            let shares = survey.each_stored_version(empty, |(stock, ledger), version| {
                add_logged(survey, version, stock, ledger)
            })?;

            for (their_stock, their_ledger) in shares {
                stock.merge(&their_stock);
                ledger.merge(their_ledger);
            }
        }
        Ok((stock.finish()?, ledger))
    }

    /// `buckets` has the name and the current rules of each bucket.
    pub fn of_inventory(
        history: &VersionHistory,
        classes: &StorageClasses,
        buckets: &[(String, Lifecycle)],
        book: &Book,
        options: &Options,
    ) -> Result<Self, Error> {
        let mut stock = Stock::new(book, options, buckets.iter().map(|(name, _)| name));

        for key in history.of_other_keys() {
            let key = key?;
            let (_, rules) = &buckets[key.bucket as usize];
            let replaced_s = key.replaced_times_s();
            let latest_s = history.versioned(key.bucket).and_then(|one| one.inventories_s.last());

            for (index, (known, noncurrent_s)) in key.versions.iter().zip(&replaced_s).enumerate() {
                let listed = known.listed.filter(|listed| Some(&listed.at_s) >= latest_s);
                let Some((listed, size_bytes)) = listed.zip(known.size_bytes) else { continue };

                let times = VersionTimes {
                    created_s: known.written_s,
                    noncurrent_s: *noncurrent_s,
                    newer_s: &replaced_s[index + 1..],
                };
                let end_s = rules.noncurrent_expiry_s(&key.key, size_bytes, times);

                let tier =
                    classes.name(listed.class).map_or(book.hot, |class| tier_of(book, class));
                let steps = rules.version_steps(book, &key.key, size_bytes, times);
                let entered = steps.iter().find(|step| step.tier == tier);

                stock.add(&StockVersion {
                    now_s: listed.at_s,
                    bucket: key.bucket,
                    size_bytes,
                    tier,
                    entered_s: entered.map(|step| step.at_s),
                    idle_since_s: listed.idle_since_s(known.written_s),
                    times,
                    is_undated: known.is_undated,
                    locked_until_s: listed.locked_until_s,
                    end_s: end_s.filter(|_| !known.is_undated),
                });
            }
        }
        stock.finish()
    }
}

fn add_logged(
    survey: &Survey<'_>,
    version: &StoredVersion<'_>,
    stock: &mut Stock<'_>,
    ledger: &mut Ledger<'_>,
) {
    let now_s = survey.window.until_s;
    let Some(noncurrent) = version.noncurrent else { return };
    if version.current.is_some() && noncurrent.times.noncurrent_s >= now_s {
        return;
    }

    // The bill of the current objects ends a version when it is replaced, with a fee for early deletion.
    if let Some((life, course)) = version.current
        && let Some(life) = life.within(survey.window)
    {
        survey.charge_version(&life, &course.itinerary(&life), &mut Refund(ledger));
    }

    if let Some(Replayed { life, itinerary, .. }) = survey.replay().today(version) {
        survey.charge_version(&life, &itinerary, ledger);
    }

    let StoredVersion { life, course, .. } = version;
    if life.has_ended {
        return;
    }

    let read_s = life.reads.last().map_or(life.idle_since_s, |read| read.at_s);
    let entered_s = course.entered_s();
    stock.add(&StockVersion {
        now_s,
        bucket: version.bucket,
        entered_s,
        size_bytes: life.size_bytes,
        tier: course.tier_at(now_s),
        idle_since_s: read_s.max(entered_s.unwrap_or(0)),
        times: noncurrent.times,
        is_undated: noncurrent.is_undated(),
        locked_until_s: survey.replay().retention.locked_until_s(noncurrent),
        end_s: version.end_s,
    });
}

impl<'a> Stock<'a> {
    fn new<'n>(
        book: &'a Book,
        options: &Options,
        buckets: impl Iterator<Item = &'n String>,
    ) -> Self {
        let proposed_days = options.versions_days.unwrap_or(PROPOSED_DAYS);

        Self {
            book,
            proposed: NoncurrentRule::expiring_all(Provider::of(book), proposed_days),
            takes_rule: buckets
                .map(|name| options.present_rules.takes_expiration(name, proposed_days))
                .collect(),
            sums: NoncurrentVersions { proposed_days, ..NoncurrentVersions::default() },
            month: ExactAmount::ZERO,
            expirable_month: ExactAmount::ZERO,
        }
    }

    fn add(&mut self, version: &StockVersion<'_>) {
        let StockVersion { now_s, size_bytes, .. } = *version;
        let card = &self.book.cards(size_bytes)[version.tier];
        let idle_s = now_s.saturating_sub(version.idle_since_s);

        let phase = card.phases.iter().rfind(|phase| phase.idle_s <= idle_s);
        let tick = phase.map_or(card.storage(), |phase| phase.storage) + card.monitoring;
        let month = tick.times(MONTH_TICKS.into());

        let sums = &mut self.sums;
        sums.all.add(VersionSum { versions: 1, bytes: size_bytes, month_nanousd: 0 });
        sums.has_cold_versions |= version.tier != self.book.hot;
        self.month += month;
        if version.is_undated {
            sums.undated_bytes = sums.undated_bytes.saturating_add(size_bytes);
        }

        let is_due = self.proposed.expiry_s(version.times).is_some_and(|at_s| at_s <= now_s);
        let is_kept_today = version.end_s.is_none_or(|at_s| at_s > now_s + LAG_S);

        // Until its minimum storage duration ends, a version is billed whether it exists or not.
        let entered_s = version.entered_s.unwrap_or(version.times.noncurrent_s);
        let is_bound = card.min_duration_s > 0 && entered_s + card.min_duration_s > now_s;
        if !is_due || !is_kept_today || is_bound || !self.takes_rule[version.bucket as usize] {
            return;
        }

        if version.locked_until_s.is_some_and(|until_s| until_s > now_s) {
            sums.locked_bytes = sums.locked_bytes.saturating_add(size_bytes);
        } else {
            sums.expirable.add(VersionSum { versions: 1, bytes: size_bytes, month_nanousd: 0 });
            self.expirable_month += month;
        }
    }

    fn merge(&mut self, other: &Self) {
        let sums = &mut self.sums;
        sums.all.add(other.sums.all);
        sums.expirable.add(other.sums.expirable);
        sums.locked_bytes = sums.locked_bytes.saturating_add(other.sums.locked_bytes);
        sums.undated_bytes = sums.undated_bytes.saturating_add(other.sums.undated_bytes);
        sums.has_cold_versions |= other.sums.has_cold_versions;

        self.month += other.month;
        self.expirable_month += other.expirable_month;
    }

    fn finish(mut self) -> Result<NoncurrentVersions, Error> {
        let rounded = |amount| self.book.rounded(amount).ok_or(Error::TooLarge);

        self.sums.all.month_nanousd = rounded(self.month)?.0;
        self.sums.expirable.month_nanousd = rounded(self.expirable_month)?.0;
        Ok(self.sums)
    }
}

impl VersionSum {
    fn add(&mut self, other: Self) {
        self.versions += other.versions;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

impl<M: Meter> Meter for Refund<'_, M> {
    fn charge_once(&mut self, kind: ChargeKind, tier: usize, at_s: u64, amount: ExactAmount) {
        self.0.charge_once(kind, tier, at_s, ExactAmount::ZERO - amount);
    }

    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount) {
        self.0.charge_rent(kind, tier, time, ExactAmount::ZERO - tick);
    }

    fn count_restore(&mut self, _tier: usize, _at_s: u64) {}
}
