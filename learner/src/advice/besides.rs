//! Computes the costs that do not depend on the choice of tier: LIST and other requests, egress to the internet,
//! noncurrent versions, and the parts of incomplete multipart uploads.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::advice::noncurrent::VersionSum;
use crate::advice::survey::Survey;
use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::lifecycle::change::UPLOAD_DAYS;
use crate::logs::requests::RequestKind;
use crate::pricing::{ChargeKind, Meter};
use crate::report::per_month;
use crate::text::{grouped, size};

/// The egress destination in a price book that is assumed for all readers.
const INTERNET: &str = "internet";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BesideKind {
    Lists,
    OtherRequests,
    Egress,
    #[serde(rename = "former_versions")]
    NoncurrentVersions,
    UnfinishedUploads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Beside {
    pub what: BesideKind,
    /// Requests, versions or uploads, and their bytes.
    pub count: u64,
    pub bytes: u64,
    /// The cost over the billed period.
    pub total_nanousd: i128,
    /// For storage, the cost of the next month. For other kinds, the cost of an average month of the log.
    pub month_nanousd: i128,
}

/// The charges of each kind in the time of a log.
pub struct Besides<'a> {
    survey: &'a Survey<'a>,
    kinds: BTreeMap<BesideKind, (Ledger<'a>, Beside)>,
}

impl Beside {
    pub fn of_noncurrent(sum: VersionSum) -> Self {
        let VersionSum { versions: count, bytes, month_nanousd } = sum;
        Self { what: BesideKind::NoncurrentVersions, count, bytes, total_nanousd: 0, month_nanousd }
    }

    /// For example `1,000 LIST requests`.
    pub fn in_words(&self) -> String {
        let (count, bytes) = (grouped(self.count.into()), size(self.bytes.into()));
        match self.what {
            BesideKind::Lists => format!("{count} LIST requests"),
            BesideKind::OtherRequests => format!("{count} HEAD and other requests"),
            BesideKind::Egress => {
                format!("sending {bytes} to the internet, if that is where it went")
            }
            BesideKind::NoncurrentVersions => format!("{count} noncurrent versions ({bytes})"),
            BesideKind::UnfinishedUploads => format!("{count} unfinished uploads ({bytes})"),
        }
    }
}

/// The most that requests for metadata could cost in a month beyond their price in the hot tier, if their objects were
/// in one of `tiers`. They are counted without their keys, so the true amount is unknown.
pub fn metadata_surcharge_month(survey: &Survey<'_>, tiers: impl Iterator<Item = usize>) -> i128 {
    let Survey { log, book, window, .. } = *survey;

    let price = tiers.map(|tier| book.tiers[tier].requests.get.0).max().unwrap_or(0);
    let surcharge = (price - book.hot_tier().requests.get.0).max(0);

    let counts = log.requests.counts.range((window.from_s / DAY_S, RequestKind::List)..);
    let counts = counts.filter(|((_, kind), _)| *kind == RequestKind::Look);
    let requests: i128 = counts.map(|(_, count)| i128::from(*count)).sum();

    per_month(surcharge * requests, window.days())
}

impl<'a> Besides<'a> {
    /// `sent_bytes` has the bytes that clients downloaded on each day.
    pub fn new(survey: &'a Survey<'a>, sent_bytes: &BTreeMap<u64, u128>) -> Self {
        let mut besides = Self { survey, kinds: BTreeMap::new() };
        besides.add_requests();
        besides.add_egress(sent_bytes);
        besides.add_uploads();
        besides
    }

    /// `ledger` has their charges in the time of the log.
    pub fn add_noncurrent_versions(&mut self, sum: VersionSum, ledger: Ledger<'a>) {
        self.kinds.insert(BesideKind::NoncurrentVersions, (ledger, Beside::of_noncurrent(sum)));
    }

    pub fn ledgers(&self) -> impl Iterator<Item = &Ledger<'a>> {
        self.kinds.values().map(|(ledger, _)| ledger)
    }

    /// Returns the costs, the largest first.
    pub fn listed(&self) -> Result<Vec<Beside>, Error> {
        let (book, mut listed) = (self.survey.book, Vec::new());
        for (ledger, beside) in self.kinds.values() {
            let mut total_nanousd = 0;
            ledger.lines(|line| total_nanousd += line.amount.0)?;
            let month_nanousd = match beside.what {
                BesideKind::NoncurrentVersions => beside.month_nanousd,
                BesideKind::UnfinishedUploads => {
                    let month = book.for_bytes(book.hot_tier().storage, beside.bytes);
                    book.rounded(month).ok_or(Error::TooLarge)?.0
                }
                BesideKind::Lists | BesideKind::OtherRequests | BesideKind::Egress => {
                    per_month(total_nanousd, self.survey.window.days())
                }
            };
            listed.extend((total_nanousd > 0 || month_nanousd > 0).then_some(Beside {
                total_nanousd,
                month_nanousd,
                ..*beside
            }));
        }
        listed.sort_by_key(|beside| Reverse(beside.month_nanousd));
        Ok(listed)
    }

    /// Counts something of a kind, and returns the ledger for its charges.
    fn count(&mut self, what: BesideKind, count: u64, bytes: u64) -> &mut Ledger<'a> {
        let nothing = Beside { what, count: 0, bytes: 0, total_nanousd: 0, month_nanousd: 0 };
        let (ledger, beside) =
            self.kinds.entry(what).or_insert_with(|| (self.survey.ledger(), nothing));
        (beside.count, beside.bytes) = (beside.count + count, beside.bytes.saturating_add(bytes));
        ledger
    }

    fn add_requests(&mut self) {
        let Survey { log, book, window, .. } = *self.survey;
        let prices = book.hot_tier().requests;
        for ((day, kind), count) in
            log.requests.counts.range((window.from_s / DAY_S, RequestKind::List)..)
        {
            let (what, price) = match kind {
                RequestKind::List => (BesideKind::Lists, prices.list),
                RequestKind::Look => (BesideKind::OtherRequests, prices.get),
                RequestKind::Change => (BesideKind::OtherRequests, prices.put),
                RequestKind::Part => (BesideKind::OtherRequests, prices.part),
                RequestKind::Chunk | RequestKind::Complete | RequestKind::Abort => continue,
            };
            let amount = book.once(price).times(i128::from(*count));
            self.count(what, *count, 0).charge_once(
                ChargeKind::Requests,
                book.hot,
                day * DAY_S,
                amount,
            );
        }
    }

    /// Adds egress, except to private addresses, which are within the provider. If the owner has named a destination,
    /// egress is already in the current bill.
    fn add_egress(&mut self, sent_bytes: &BTreeMap<u64, u128>) {
        let Survey { log, book, options, .. } = *self.survey;
        if options.egress.is_some() {
            return;
        }

        let outside = log.requests.downloads.public_share();
        let (mut sent, mut counted) = (0, 0);
        let mut bytes_by_month: BTreeMap<(u32, u8), u64> = BTreeMap::new();

        for (day, bytes) in sent_bytes {
            sent += bytes;
            let until_now = (sent as f64 * outside).round() as u64;
            let bytes = until_now - std::mem::replace(&mut counted, until_now);

            // The price of a day's bytes depends on what its month has sent before.
            let date = Date::of_day(*day);
            let month_bytes = bytes_by_month.entry((date.year, date.month)).or_default();
            let Some(before) = book.month_egress(INTERNET, *month_bytes) else { return };
            *month_bytes += bytes;
            let Some(after) = book.month_egress(INTERNET, *month_bytes) else { return };

            let amount = after - before;
            self.count(BesideKind::Egress, 0, bytes).charge_once(
                ChargeKind::Egress,
                book.hot,
                day * DAY_S,
                amount,
            );
        }
    }

    /// Counts only the uploads that are incomplete at the end of the log, and too old to be still in progress.
    fn add_uploads(&mut self) {
        let Survey { log, book, window, options, .. } = *self.survey;
        let abandoned_s = |(bucket, begun_s): (u32, u64)| {
            let days = options.present_rules.uploads_days(&log.names.buckets[bucket as usize])?;
            Some(begun_s + u64::from(days) * DAY_S)
        };
        let is_left = |upload: (u32, u64)| {
            abandoned_s(upload).is_none_or(|at_s| at_s > window.until_s)
                && upload.1 + u64::from(UPLOAD_DAYS) * DAY_S <= window.until_s
        };
        for (parts, bytes) in &log.requests.loose_bytes {
            let upload = (parts.bucket, parts.begun_s);
            let ends_s = parts
                .aborted_s
                .into_iter()
                .chain(abandoned_s(upload))
                .fold(window.until_s, u64::min);
            let left_bytes = if parts.aborted_s.is_none() && is_left(upload) { *bytes } else { 0 };
            let (time, rent) = (
                parts.from_s.max(window.from_s)..ends_s,
                book.rent(book.hot_tier().storage, *bytes),
            );
            self.count(BesideKind::UnfinishedUploads, 0, left_bytes).charge_rent(
                ChargeKind::Storage,
                book.hot,
                time,
                rent,
            );
        }
        for (_, count) in log.requests.open_uploads.iter().filter(|(upload, _)| is_left(**upload)) {
            self.count(BesideKind::UnfinishedUploads, *count, 0);
        }
    }
}
