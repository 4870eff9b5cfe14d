//! Sums the storage, reads and deletions of the objects in a folder (key prefix) by age and size. The cost of a
//! lifecycle rule depends on nothing else, and the sums need constant memory. They are integers, so that they do not
//! depend on how objects are divided among threads.

use std::collections::BTreeMap;
use std::ops::Range;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::lifecycle::Lifecycle;
use crate::objects::history::Life;

/// The days at which ranges of ages begin. Ages count from the midnight before an object was written,
/// so a rule of 30 days acts at 31. Ranges are narrow around common retention periods.
pub const AGES_DAYS: [u64; 52] = [
    0, 1, 2, 3, 4, 6, 7, 8, 9, 11, 14, 15, 16, 19, 22, 26, 30, 31, 32, 36, 43, 51, 60, 61, 62, 70,
    80, 90, 91, 92, 105, 120, 140, 160, 180, 181, 182, 210, 240, 270, 300, 330, 365, 366, 367, 450,
    550, 730, 1_100, 1_830, 3_650, 100_000,
];

/// The sizes at which ranges of sizes begin. The second is the minimum that providers charge and move.
pub const SIZES_BYTES: [u64; 6] = [0, 128 << 10, 512 << 10, 2 << 20, 8 << 20, 32 << 20];

/// A twelfth of a year.
pub const MONTH_DAYS: f64 = 30.4375;

/// A log is summed in thirds, so that a rule can be chosen on some of it and judged on the rest.
pub const PARTS: usize = 3;

/// The number of price steps that are modeled for a tier such as Intelligent-Tiering.
pub const IDLE_STEPS: usize = 2;

/// The period of a log, and the idle times that matter in it.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    pub from_s: u64,
    pub until_s: u64,
    idle_s: [u64; IDLE_STEPS],
}

/// The objects of a folder that rules cannot tell apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    /// An index into `SIZES_BYTES`.
    pub sizes: usize,
    /// The indexes of the bucket's current rules that match these objects.
    pub rules: Vec<usize>,
    /// Their write times are unknown, so their reads say nothing about young objects.
    pub is_undated: bool,
}

#[derive(Clone, Debug, Default)]
pub struct FolderUsage {
    pub groups: BTreeMap<Group, Usage>,
    /// When its first and its last object were written.
    pub written_s: Option<(u64, u64)>,
    /// A bit for each byte that comes after its prefix in some key.
    pub initials: u128,
    /// The number of deleted objects whose age is unknown.
    pub vanished: u64,
    /// Whether it has any of [`crate::logs::Log::overwritten`].
    pub has_overwrites: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// By part of the log and range of ages.
    pub ages: BTreeMap<(usize, usize), AgeSums>,
    /// The objects that exist at the end of the log, by tier and age range.
    pub stock: BTreeMap<(usize, usize), Stock>,
    /// The compressible ones among them, by tier.
    pub texts: BTreeMap<usize, Stock>,
    /// The objects that were written, by tier and part of the log.
    pub written: BTreeMap<(usize, usize), Stock>,
    /// The highest age that an object has reached, and at which one was read.
    pub oldest_days: u64,
    pub oldest_read_days: Option<u64>,
}

/// All but `requests` are in bytes, or in bytes times seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct AgeSums {
    pub stored: u128,
    pub deleted: u128,
    /// The storage that deleted objects would have used in the rest of this age range.
    pub unlived: u128,
    pub sent: u128,
    pub requests: u128,
    /// The size of each object, for each day on which it was read.
    pub fetched: u128,
    /// For each idle time: the storage for which the log can show that much idleness, and the part that was so idle.
    pub watched: [u128; IDLE_STEPS],
    pub idle: [u128; IDLE_STEPS],
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Stock {
    pub objects: u64,
    pub bytes: u128,
    /// The sum of their ages.
    pub ages_s: u128,
}

impl Period {
    pub fn new(book: &Book, from_s: u64, until_s: u64) -> Self {
        let native = book.tiers.iter().find_map(|tier| tier.native.as_ref());
        let idle_days = |step: usize| {
            native.and_then(|native| native.steps.get(step)).map_or(0, |step| step.idle_days)
        };
        // A short log cannot show a long idle time, so half of its length is used instead.
        let idle_s = std::array::from_fn(|step| {
            (u64::from(idle_days(step)) * DAY_S).min((until_s - from_s) / 2)
        });
        Self { from_s, until_s, idle_s }
    }

    pub fn days(self) -> f64 {
        (self.until_s - self.from_s) as f64 / DAY_S as f64
    }

    fn part_s(self) -> u64 {
        (self.until_s - self.from_s).div_ceil(PARTS as u64).max(1)
    }

    fn part_of(self, at_s: u64) -> usize {
        ((at_s.saturating_sub(self.from_s) / self.part_s()) as usize).min(PARTS - 1)
    }
}

/// The range that an age lies in.
pub fn ages_of(days: u64) -> usize {
    AGES_DAYS.partition_point(|begins| *begins <= days).min(AGES_DAYS.len() - 1) - 1
}

impl FolderUsage {
    /// Records an object, and returns the sums of its group. `rest` is its key after the folder's prefix.
    pub fn of_object(
        &mut self,
        rules: &Lifecycle,
        (key, rest): (&str, &str),
        size_bytes: u64,
        written_s: (u64, bool),
    ) -> &mut Usage {
        let (written_s, is_undated) = written_s;
        self.add_written((written_s, written_s));
        self.initials |= initial(rest);
        let sizes = SIZES_BYTES.partition_point(|begins| *begins <= size_bytes) - 1;
        let rules = rules.admitting(key, size_bytes).collect();
        self.groups.entry(Group { sizes, rules, is_undated }).or_default()
    }

    fn add_written(&mut self, (first_s, last_s): (u64, u64)) {
        let known = self.written_s.unwrap_or((first_s, last_s));
        self.written_s = Some((known.0.min(first_s), known.1.max(last_s)));
    }

    pub fn merge(&mut self, other: Self) {
        other.written_s.into_iter().for_each(|written_s| self.add_written(written_s));
        self.initials |= other.initials;
        self.vanished += other.vanished;
        self.has_overwrites |= other.has_overwrites;
        for (group, usage) in other.groups {
            self.groups.entry(group).or_default().merge(usage);
        }
    }

    /// The highest age that one of its objects has reached.
    pub fn oldest_days(&self) -> u64 {
        self.groups.values().map(|usage| usage.oldest_days).max().unwrap_or(0)
    }

    /// Infers an age at which objects are deleted, since an inventory lists no deleted objects. There is one if the log
    /// deletes about as many unlisted objects as would have reached the highest age during the log.
    pub fn retention_days(&self, period: Period) -> Option<u32> {
        let oldest_days = self.oldest_days() as f64;
        let next = self.stock().filter(|stock| stock.mean_days() >= oldest_days - period.days());
        let next: u64 = next.map(|stock| stock.objects).sum();
        let gap_days = period.days().min(oldest_days) / self.vanished.max(1) as f64;
        (self.vanished > 0 && self.vanished * 2 >= next)
            .then_some((oldest_days + gap_days / 2.0) as u32)
    }

    pub fn stock(&self) -> impl Iterator<Item = &Stock> {
        self.groups.values().flat_map(|usage| usage.stock.values())
    }
}

/// The bit of a text's first byte. Bytes beyond ASCII share one.
pub fn initial(text: &str) -> u128 {
    text.bytes().next().map_or(0, |byte| 1 << byte.min(127))
}

impl Usage {
    /// Adds an object that is in a tier at the end.
    pub fn add_stock(
        &mut self,
        tier: usize,
        (key, size_bytes): (&str, u64),
        (created_s, now_s): (u64, u64),
    ) {
        let age_s = now_s.saturating_sub(created_s - created_s % DAY_S);
        self.oldest_days = self.oldest_days.max(age_s / DAY_S);
        let one = Stock { objects: 1, bytes: size_bytes.into(), ages_s: age_s.into() };
        self.stock.entry((tier, ages_of(age_s / DAY_S))).or_default().add(one);
        if is_text(key, size_bytes) {
            self.texts.entry(tier).or_default().add(one);
        }
    }

    /// Adds the whole logged life of a version. It was written to the tier `uploaded`, and ends in `tier`.
    pub fn add_version(
        &mut self,
        period: Period,
        (key, life): (&str, &Life),
        (uploaded, tier): (usize, usize),
    ) {
        let born_s = life.created_s - life.created_s % DAY_S;
        let age_days = |at_s: u64| at_s.saturating_sub(born_s) / DAY_S;
        let (from_s, bytes) = (life.from_s.max(period.from_s), u128::from(life.size_bytes.max(1)));
        // The idle time after the last read is added together with the storage, so most versions need one pass.
        let rests_s = life.reads.last().map_or(from_s, |read| read.at_s);
        self.spread(period, born_s, from_s..life.until_s, |sums, time| {
            let add = |sum: &mut u128, since_s: u64| {
                let seconds = time.end.saturating_sub(time.start.max(since_s));
                *sum = sum.saturating_add(bytes * u128::from(seconds));
            };
            add(&mut sums.stored, from_s);
            for (step, idle_s) in period.idle_s.into_iter().enumerate() {
                add(&mut sums.watched[step], from_s + idle_s);
                add(&mut sums.idle[step], rests_s + idle_s);
            }
        });
        let reads = || life.reads.iter().map(|read| read.at_s);
        for (read_s, next_s) in [from_s].into_iter().chain(reads()).zip(reads()) {
            for (step, idle_s) in period.idle_s.into_iter().enumerate() {
                self.spread(period, born_s, read_s + idle_s..next_s, |sums, time| {
                    let idle = bytes * u128::from(time.end - time.start);
                    sums.idle[step] = sums.idle[step].saturating_add(idle);
                });
            }
        }
        for of_day in life.reads.chunk_by(|one, next| one.at_s / DAY_S == next.at_s / DAY_S) {
            let (at_s, days) = (of_day[0].at_s, age_days(of_day[0].at_s));
            let sums = self.ages.entry((period.part_of(at_s), ages_of(days))).or_default();
            sums.sent += of_day.iter().map(|read| u128::from(read.bytes)).sum::<u128>();
            sums.requests += of_day.iter().map(|read| u128::from(read.requests)).sum::<u128>();
            sums.fetched += bytes;
            self.oldest_read_days = self.oldest_read_days.max(Some(days));
        }
        if life.is_new {
            let one = Stock { objects: 1, bytes: life.size_bytes.into(), ages_s: 0 };
            self.written.entry((uploaded, period.part_of(life.from_s))).or_default().add(one);
        }
        if !life.has_ended {
            return self.add_stock(tier, (key, life.size_bytes), (life.created_s, period.until_s));
        }
        // The version's last second determines its age range, even if it ends exactly at midnight.
        let days = age_days(life.until_s.saturating_sub(1));
        self.oldest_days = self.oldest_days.max(days);
        let sums = self.ages.entry((period.part_of(life.until_s), ages_of(days))).or_default();
        let range_ends_s = born_s + AGES_DAYS[ages_of(days) + 1] * DAY_S;
        sums.deleted += bytes;
        sums.unlived = sums
            .unlived
            .saturating_add(bytes * u128::from(range_ends_s.saturating_sub(life.until_s)));
    }

    /// Splits a period of an object's life at the boundaries of log parts and age ranges, and calls `add` with each
    /// piece and its sums.
    fn spread(
        &mut self,
        period: Period,
        born_s: u64,
        time: Range<u64>,
        add: impl Fn(&mut AgeSums, Range<u64>),
    ) {
        let mut at_s = time.start;
        while at_s < time.end {
            let (part, ages) = (period.part_of(at_s), ages_of(at_s.saturating_sub(born_s) / DAY_S));
            let part_ends_s = period.from_s + (part as u64 + 1) * period.part_s();
            let ends_s =
                time.end.min(born_s + AGES_DAYS[ages + 1] * DAY_S).min(part_ends_s).max(at_s + 1);
            add(self.ages.entry((part, ages)).or_default(), at_s..ends_s);
            at_s = ends_s;
        }
    }

    pub fn merge(&mut self, other: Self) {
        other.ages.into_iter().for_each(|(at, sums)| self.ages.entry(at).or_default().add(sums));
        other
            .stock
            .into_iter()
            .for_each(|(at, stock)| self.stock.entry(at).or_default().add(stock));
        other
            .written
            .into_iter()
            .for_each(|(at, new)| self.written.entry(at).or_default().add(new));
        other
            .texts
            .into_iter()
            .for_each(|(tier, texts)| self.texts.entry(tier).or_default().add(texts));
        self.oldest_days = self.oldest_days.max(other.oldest_days);
        self.oldest_read_days = self.oldest_read_days.max(other.oldest_read_days);
    }
}

impl AgeSums {
    fn add(&mut self, other: Self) {
        let own = [
            &mut self.stored,
            &mut self.deleted,
            &mut self.unlived,
            &mut self.sent,
            &mut self.requests,
            &mut self.fetched,
        ];
        let own = own.into_iter().chain(&mut self.watched).chain(&mut self.idle);
        let theirs =
            [other.stored, other.deleted, other.unlived, other.sent, other.requests, other.fetched];
        let theirs = theirs.into_iter().chain(other.watched).chain(other.idle);
        own.zip(theirs).for_each(|(own, theirs)| *own = own.saturating_add(theirs));
    }
}

impl Stock {
    pub fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes += other.bytes;
        self.ages_s += other.ages_s;
    }

    pub fn mean_bytes(&self) -> f64 {
        self.bytes as f64 / self.objects.max(1) as f64
    }

    pub fn mean_days(&self) -> f64 {
        self.ages_s as f64 / (self.objects.max(1) * DAY_S) as f64
    }
}

/// Logs do not contain object data, so compressible text is recognized by these file extensions.
const TEXT_ENDINGS: [&str; 15] = [
    "json", "jsonl", "ndjson", "geojson", "csv", "tsv", "log", "txt", "xml", "html", "sql", "js",
    "css", "svg", "yaml",
];

/// A cluster does not compress smaller objects.
const TEXT_BYTES_MIN: u64 = 16 << 10;

pub fn is_text(key: &str, size_bytes: u64) -> bool {
    let has = |ending: &str| TEXT_ENDINGS.iter().any(|known| known.eq_ignore_ascii_case(ending));
    size_bytes >= TEXT_BYTES_MIN && key.rsplit_once('.').is_some_and(|(_, ending)| has(ending))
}
