//! Adds up the rows of a provider's bill by day. Providers rewrite a month's report every day, so a folder can have
//! many versions of it. Each day of an account is taken from the version that is most complete for that day.

mod parts;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use vaultaire_proto::prices::calendar::{DAY_S, Date};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::error::Error;
use crate::invoice::columns::{Field, Row};
use crate::invoice::items::{Item, Measure};
use crate::invoice::{Invoice, amazon, azure, google};
use crate::logs::builder::excerpt;
use crate::logs::listings::UNNAMED_BUCKET;
use crate::provider::Provider;

/// Rows are priced to ten decimal places and more, and there are millions of them.
const FEMTOS_PER_USD: f64 = 1e15;
const FEMTOS_PER_NANO: i128 = 1_000_000;

/// How many days of accounts are kept, over all versions: a year of 1,000 accounts, or of 100 with
/// fifteen versions of each day.
const ACCOUNT_DAYS_MAX: usize = 600_000;

/// How many different items a day may have before those without a known name become one.
const ITEMS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, Default)]
pub struct Amount {
    femtousd: i128,
    /// In gigabytes or requests, as the item's measure says.
    pub quantity: f64,
}

/// One day of the bill.
#[derive(Debug, Default)]
pub struct Day {
    pub items: BTreeMap<Item, Amount>,
    /// Whether the bill has any usage on this day, in any bucket. If not, the bill does not cover the day.
    pub is_covered: bool,
    /// Whether it has its share of a row for several days.
    pub is_spread: bool,
    /// The cost of rows that name no bucket. They were left out, because they also cover other buckets.
    pub shared: Amount,
}

/// Whether a row names one of the wanted buckets, or names none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Wanted,
    Unnamed,
}

/// A day of an account in the bill of a month. Late rows come with the bill of the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AccountDay {
    day: u64,
    account_hash: u64,
    billed_in: (u32, u8),
}

#[derive(Debug, Default)]
struct DaySums {
    rows: u64,
    items: BTreeMap<(Owner, Item), Amount>,
    is_covered: bool,
    is_spread: bool,
}

/// One version of a report, which may come in several files.
#[derive(Debug, Default)]
struct Report {
    days: BTreeMap<AccountDay, DaySums>,
    /// When its last row begins.
    reach_s: u64,
    written: Option<SystemTime>,
    has_wanted: bool,
    /// A bucket that is in it and not wanted.
    other_bucket: Option<String>,
}

pub struct FileSums<'a> {
    path: PathBuf,
    /// Empty: all are wanted.
    buckets: &'a [String],
    report: Report,
    rows: u64,
    /// An order-independent hash of all storage rows, which identifies copies of a file.
    content_hash: u64,
}

pub struct Reports<'a> {
    buckets: &'a [String],
    provider: Option<Provider>,
    /// By what the names of their files have in common.
    reports: BTreeMap<PathBuf, Report>,
    content_hashes: BTreeSet<u64>,
    has_copies: bool,
}

impl Amount {
    pub fn add(&mut self, other: Self) {
        self.femtousd = self.femtousd.saturating_add(other.femtousd);
        self.quantity += other.quantity;
    }

    pub fn nanousd(self) -> i128 {
        self.femtousd.saturating_add(FEMTOS_PER_NANO / 2).div_euclid(FEMTOS_PER_NANO)
    }

    fn of_dollars(dollars: f64, quantity: f64) -> Self {
        Self { femtousd: (dollars * FEMTOS_PER_USD).round() as i128, quantity }
    }

    fn share(self, part_s: u64, whole_s: u64) -> Self {
        let femtousd = self.femtousd * i128::from(part_s) / i128::from(whole_s);
        Self { femtousd, quantity: self.quantity * part_s as f64 / whole_s as f64 }
    }
}

impl FileSums<'_> {
    pub fn count_row(&mut self) {
        self.rows += 1;
    }

    /// The error for the present row.
    pub fn refusal(&self, why: &'static str) -> Error {
        Error::BillRow { path: self.path.display().to_string(), row: self.rows, why }
    }

    pub fn add(&mut self, row: &Row<'_>) -> Result<(), Error> {
        let Some((item, quantity)) = classified(row) else { return Ok(()) };
        let currency = row.text(Field::Currency);
        if !currency.is_empty() && !currency.eq_ignore_ascii_case("USD") {
            let path = self.path.display().to_string();
            return Err(Error::BillCurrency { path, currency: excerpt(currency) });
        }
        let time = row.time().ok_or_else(|| self.refusal("its time cannot be read"))?;
        let dollars =
            |field| row.number(field).ok_or_else(|| self.refusal("its cost is not a number"));
        let (cost, credits) = (dollars(Field::Cost)?, dollars(Field::Credits)?);
        let hash = row.texts.iter().fold(0, |seed, text| xxh3_64_with_seed(text.as_bytes(), seed));
        self.content_hash = self.content_hash.wrapping_add(hash);
        self.report.reach_s = self.report.reach_s.max(time.start);
        let owner = self.owner(row);
        if credits != 0.0 {
            let item = Item::Adjustment("credits".into());
            self.report.spread(row, &time, owner, &item, Amount::of_dollars(credits, 0.0));
        }
        self.report.spread(row, &time, owner, &item, Amount::of_dollars(cost, quantity));
        check_size(self.report.days.len(), &self.path)
    }

    /// None: the row is of another bucket.
    fn owner(&mut self, row: &Row<'_>) -> Option<Owner> {
        // A name may stand at the end of an ARN or a path.
        let bucket = row.text(Field::Resource).rsplit([':', '/']).next().unwrap_or_default();
        if bucket.is_empty() || row.provider == Provider::Azure {
            return Some(Owner::Unnamed);
        }
        if self.buckets.is_empty() || self.buckets.iter().any(|wanted| wanted == bucket) {
            self.report.has_wanted = true;
            return Some(Owner::Wanted);
        }
        self.report.other_bucket.get_or_insert_with(|| excerpt(bucket));
        None
    }
}

/// What a row is for, and how much of it. None: it is not for object storage.
fn classified(row: &Row<'_>) -> Option<(Item, f64)> {
    let (mut item, unit) = match row.provider {
        Provider::Amazon => (amazon::item(row)?, Some(1.0)),
        Provider::Azure => (azure::item(row)?, azure::unit(row)),
        Provider::Google => (google::item(row)?, google::unit(row)),
    };
    let quantity = row.number(Field::Quantity).zip(unit).map_or(0.0, |(count, unit)| count * unit);
    if let Item::Priced { measure, .. } = &mut item
        && quantity <= 0.0
    {
        *measure = Measure::Other;
    }
    Some((item, quantity))
}

fn check_size(account_days: usize, path: &Path) -> Result<(), Error> {
    match account_days > ACCOUNT_DAYS_MAX {
        true => Err(Error::BillTooLong { path: path.display().to_string(), max: ACCOUNT_DAYS_MAX }),
        false => Ok(()),
    }
}

impl Report {
    /// Gives each day of a row its share. A row without an owner only marks the day as covered.
    fn spread(
        &mut self,
        row: &Row<'_>,
        time: &Range<u64>,
        owner: Option<Owner>,
        item: &Item,
        amount: Amount,
    ) {
        let account_hash = xxh3_64(row.text(Field::Account).as_bytes());
        let month = Date::of_day(row.second(Field::Period).unwrap_or(time.start) / DAY_S);
        let (billed_in, whole_s) = ((month.year, month.month), time.end - time.start);
        let is_used = match item {
            Item::Priced { .. } => true,
            // A fee for the whole month is in the bill from its first day on.
            Item::Feature(_) => whole_s <= DAY_S,
            Item::Adjustment(_) => false,
        };
        for day in time.start / DAY_S..time.end.div_ceil(DAY_S) {
            let sums = self.days.entry(AccountDay { day, account_hash, billed_in }).or_default();
            sums.rows += 1;
            sums.is_covered |= is_used;
            sums.is_spread |= is_used && whole_s > DAY_S;
            if let Some(owner) = owner {
                let part_s = time.end.min((day + 1) * DAY_S) - time.start.max(day * DAY_S);
                sums.add(owner, item.clone(), amount.share(part_s, whole_s));
            }
        }
    }

    /// Adds another file of the same version.
    fn join(&mut self, part: Self) {
        self.reach_s = self.reach_s.max(part.reach_s);
        self.written = self.written.max(part.written);
        self.has_wanted |= part.has_wanted;
        self.other_bucket = self.other_bucket.take().or(part.other_bucket);
        for (key, more) in part.days {
            let sums = self.days.entry(key).or_default();
            sums.rows += more.rows;
            sums.is_covered |= more.is_covered;
            sums.is_spread |= more.is_spread;
            more.items
                .into_iter()
                .for_each(|((owner, item), amount)| sums.add(owner, item, amount));
        }
    }
}

impl DaySums {
    fn add(&mut self, owner: Owner, item: Item, amount: Amount) {
        let mut key = (owner, item);
        let is_full = self.items.len() >= ITEMS_MAX && !self.items.contains_key(&key);
        if is_full && matches!(key.1, Item::Feature(_)) {
            key.1 = Item::feature("further features");
        }
        self.items.entry(key).or_default().add(amount);
    }
}

impl<'a> Reports<'a> {
    pub fn new(buckets: &'a [String]) -> Self {
        let buckets = if buckets.iter().any(|name| name == UNNAMED_BUCKET) { &[] } else { buckets };
        let (reports, content_hashes) = Default::default();
        Self { buckets, provider: None, reports, content_hashes, has_copies: false }
    }

    pub fn begin_file(&self, path: &Path) -> FileSums<'a> {
        let written = path.metadata().and_then(|metadata| metadata.modified()).ok();
        let report = Report { written, ..Report::default() };
        FileSums { path: path.to_owned(), buckets: self.buckets, report, rows: 0, content_hash: 0 }
    }

    pub fn end_file(&mut self, provider: Provider, file: FileSums<'_>) -> Result<(), Error> {
        let first = *self.provider.get_or_insert(provider);
        if first != provider {
            let path = file.path.display().to_string();
            return Err(Error::BillsMixed { path, found: provider.name(), first: first.name() });
        }
        if file.report.days.is_empty() {
            return Ok(());
        }
        // Two versions may have a part in common, which then belongs to both.
        let name = parts::report_of(&file.path);
        let hash = xxh3_64_with_seed(name.as_os_str().as_encoded_bytes(), file.content_hash);
        match self.content_hashes.insert(hash) {
            true => self.reports.entry(name).or_default().join(file.report),
            false => self.has_copies = true,
        }
        check_size(self.reports.values().map(|report| report.days.len()).sum(), &file.path)
    }

    /// `path` names all files in messages.
    pub fn finish(self, path: String) -> Result<Invoice, Error> {
        let (newest, has_versions) = self.newest();
        let is_used = newest.values().any(|sums| sums.is_covered);
        let Some(provider) = self.provider.filter(|_| is_used) else {
            return Err(Error::BillWithoutStorage { path });
        };
        let has_wanted = self.reports.values().any(|report| report.has_wanted);
        let other = self.reports.values().find_map(|report| report.other_bucket.clone());
        if let Some(found) = other.clone().filter(|_| !has_wanted) {
            return Err(Error::BillBuckets {
                path,
                wanted: excerpt(&self.buckets.join(", ")),
                found,
            });
        }
        let mut days: BTreeMap<u64, Day> = BTreeMap::new();
        for (key, sums) in newest {
            let day = days.entry(key.day).or_default();
            day.is_covered |= sums.is_covered;
            day.is_spread |= sums.is_spread;
            for ((owner, item), amount) in &sums.items {
                match (owner, &other) {
                    (Owner::Unnamed, Some(_)) => day.shared.add(*amount),
                    _ => day.items.entry(item.clone()).or_default().add(*amount),
                }
            }
        }
        let twice = (has_versions || self.has_copies).then_some(
            "some days are in several files, and count once, from the fullest and newest: if those files are parts of one report, name them as report-0001.csv and report-0002.csv",
        );
        let notes = twice.into_iter().chain(self.note_on_buckets(provider)).map(str::to_owned);
        Ok(Invoice { provider, days, notes: notes.collect() })
    }

    /// The best version of each day, and whether any day has several.
    fn newest(&self) -> (BTreeMap<AccountDay, &DaySums>, bool) {
        let mut reports: Vec<&Report> = self.reports.values().collect();
        reports.sort_by_key(|report| (report.reach_s, report.written));
        let (mut newest, mut has_versions) = (BTreeMap::new(), false);
        for (key, sums) in reports.into_iter().flat_map(|report| &report.days) {
            has_versions |= newest.contains_key(key);
            let known = newest.entry(*key).or_insert(sums);
            if known.rows <= sums.rows {
                *known = sums;
            }
        }
        (newest, has_versions)
    }

    fn note_on_buckets(&self, provider: Provider) -> Option<&'static str> {
        let is_named = self.reports.values().any(|report| report.has_wanted);
        match provider {
            Provider::Azure => Some(
                "Azure's bill names accounts and no containers, so that all blob storage in it is compared: export it for the resource group of the account, or give the inputs of all containers",
            ),
            Provider::Amazon if !is_named => Some(
                "the bill names no buckets, so that all of S3 in it is compared: enable resource IDs in the export to compare single buckets",
            ),
            Provider::Google if !is_named => Some(
                "the bill names no buckets, so that all of Cloud Storage in it is compared: use the detailed usage cost export to compare single buckets",
            ),
            Provider::Amazon | Provider::Google => self.buckets.is_empty().then_some(
                "the name of the bucket is not known, so that all buckets of the bill are compared: give a log or an inventory that names it",
            ),
        }
    }
}
