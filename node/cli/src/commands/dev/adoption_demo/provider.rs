//! The simulated S3 provider of `vaultaire dev --demo-adopt`, with one bucket. Objects have sizes but no data. The
//! provider keeps an access log, applies lifecycle rules by tag, and computes its bill independently of the
//! cluster.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Datelike};
use serde_json::Value;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::{Book, Tier, books};

pub const BUCKET: &str = "company-data";
pub const LOGS: &str = "company-logs";
pub const CLASSES: [&str; 3] = ["STANDARD", "STANDARD_IA", "GLACIER_IR"];

const GIGABYTE: u64 = 1 << 30;
const TAG_MONTH_NANO_USD: f64 = 1_000.0;

/// The log is older than the demonstration, and the objects are older still.
const LOGGED_DAYS: u64 = 90;
const AGE_DAYS: u64 = 400;

/// A folder, how many objects it has, their size, and after how many days each is read again.
const FOLDERS: [(&str, u64, u64, Option<u64>); 5] = [
    ("archive", 240, 40 * GIGABYTE, None),
    ("backups", 120, 50 * GIGABYTE, None),
    ("reports", 60, 10 * GIGABYTE, Some(45)),
    ("site", 20, 5 * GIGABYTE, Some(1)),
    ("thumbnails", 200, 20_000, None),
];

#[derive(Clone, Debug)]
pub struct Object {
    pub size_bytes: u64,
    pub modified_s: u64,
    pub class: String,
    /// The tagging document that was last stored.
    pub tagging: Option<String>,
    /// The content, if the object is a file of the access log.
    pub text: String,
}

/// In nano-dollars.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bill {
    pub storage: f64,
    pub retrieval: f64,
    pub requests: f64,
}

impl Bill {
    pub fn total(self) -> f64 {
        self.storage + self.retrieval + self.requests
    }
}

#[derive(Debug)]
pub struct Provider {
    book: Book,
    /// The day since 1970 that ends next.
    day: u64,
    /// The day on which the rules were last applied.
    rules_day: u64,
    pub objects: BTreeMap<String, Object>,
    pub logs: BTreeMap<String, Object>,
    /// The key and value of a tag, and the class that it leads to.
    pub rules: Vec<[String; 3]>,
    pub bill: Bill,
    /// What the same days would have cost without any move.
    pub untouched: Bill,
}

impl Provider {
    pub fn new(since_s: u64) -> Self {
        let objects = FOLDERS.into_iter().flat_map(|(folder, count, size_bytes, _)| {
            let object = object(size_bytes, since_s - AGE_DAYS * DAY_S, String::new());
            (0..count).map(move |number| (key(folder, number), object.clone()))
        });
        let (bill, logs, rules) = (Bill::default(), BTreeMap::new(), Vec::new());
        let (book, day) = (books::builtin(), since_s / DAY_S);
        let mut provider = Self {
            book,
            day,
            rules_day: day,
            objects: objects.collect(),
            logs,
            rules,
            bill,
            untouched: bill,
        };
        (day - LOGGED_DAYS..day).for_each(|past| provider.deliver_log(past, (past + 1) * DAY_S));
        provider
    }

    pub fn prices(&self, class: &str) -> &Tier {
        &self.book.tiers[self.book.tier(class).unwrap_or(self.book.hot)]
    }

    /// Takes the input of `put-bucket-lifecycle-configuration`.
    pub fn set_rules(&mut self, input: &Value) {
        let rules = input["LifecycleConfiguration"]["Rules"].as_array().into_iter().flatten();
        let fields = |rule: &Value| {
            let tag = &rule["Filter"]["Tag"];
            [&tag["Key"], &tag["Value"], &rule["Transitions"][0]["StorageClass"]]
                .map(|text| text.as_str().unwrap_or_default().to_owned())
        };
        self.rules = rules.map(fields).collect();
    }

    pub fn advance_to(&mut self, now_s: u64) {
        (self.day..now_s / DAY_S).for_each(|_| self.end_day());
    }

    fn end_day(&mut self) {
        (self.bill, self.untouched) =
            (self.with_day(self.bill, None), self.with_day(self.untouched, Some(CLASSES[0])));
        let tagged = self.objects.values().filter(|object| object.tagging.is_some()).count();
        self.bill.requests += tagged as f64 * TAG_MONTH_NANO_USD / month_days(self.day);
        self.deliver_log(
            self.day,
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
        );
        self.day += 1;
    }

    /// Applies the lifecycle rules, at most once a day, when the bucket is listed.
    pub fn apply_rules(&mut self) {
        if self.rules_day == self.day {
            return;
        }
        self.rules_day = self.day;

        for [key, value, class] in self.rules.clone() {
            let (tag, fee) = (
                format!("<Key>{key}</Key><Value>{value}</Value>"),
                self.prices(&class).transition.0,
            );
            for object in self.objects.values_mut().filter(|object| object.class != class) {
                if object.tagging.as_ref().is_some_and(|tagging| tagging.contains(&tag)) {
                    object.class.clone_from(&class);
                    self.bill.requests += fee as f64;
                }
            }
        }
    }

    /// Adds a day's storage and reads, in the classes of the objects or all in one.
    fn with_day(&self, mut bill: Bill, class: Option<&str>) -> Bill {
        let priced = |object: &Object| {
            (
                self.prices(class.unwrap_or(&object.class)),
                object.size_bytes as f64 / GIGABYTE as f64,
            )
        };
        for (prices, gigabytes) in self.objects.values().map(priced) {
            bill.storage += prices.storage.0 as f64 * gigabytes / month_days(self.day);
        }
        for (prices, gigabytes) in
            read_on(self.day).filter_map(|(key, _)| self.objects.get(&key)).map(priced)
        {
            bill.retrieval += prices.retrieval.0 as f64 * gigabytes;
            bill.requests += prices.requests.get.0 as f64;
        }
        bill
    }

    fn deliver_log(&mut self, day: u64, delivered_s: u64) {
        let noon = DateTime::from_timestamp((day * DAY_S + DAY_S / 2).cast_signed(), 0)
            .unwrap_or_default();
        let (time, mut text) = (noon.format("%d/%b/%Y:%H:%M:%S +0000"), String::new());
        for (key, size) in read_on(day) {
            let _ = writeln!(
                text,
                "owner {BUCKET} [{time}] 10.0.0.7 reader - REST.GET.OBJECT {key} \"GET /{key} HTTP/1.1\" 200 - {size} {size} 9 8 \"-\" \"reader\" -"
            );
        }
        self.logs.insert(
            noon.format("%Y-%m-%d").to_string(),
            object(text.len() as u64, delivered_s, text),
        );
    }
}

/// AWS prices storage by the calendar month, so a day in February costs more than one in March.
fn month_days(day: u64) -> f64 {
    let date = DateTime::from_timestamp((day * DAY_S).cast_signed(), 0).unwrap_or_default();
    f64::from(date.num_days_in_month())
}

fn object(size_bytes: u64, modified_s: u64, text: String) -> Object {
    Object { size_bytes, modified_s, class: CLASSES[0].to_owned(), tagging: None, text }
}

fn key(folder: &str, number: u64) -> String {
    format!("{folder}/{number:03}")
}

/// The keys and sizes of what the company's programs read on a day, all at the provider directly.
fn read_on(day: u64) -> impl Iterator<Item = (String, u64)> {
    FOLDERS.into_iter().flat_map(move |(folder, count, size_bytes, every)| {
        let read = (0..count)
            .filter(move |number| every.is_some_and(|days| (day + number).is_multiple_of(days)));
        read.map(move |number| (key(folder, number), size_bytes))
    })
}
