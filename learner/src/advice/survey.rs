//! The two passes over an access log that cost advice needs. The first computes the current bill, and the usage sums
//! from which lifecycle rules are chosen. The second computes exactly how much the chosen rules would have saved.

use std::collections::BTreeMap;
use std::ops::Range;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::advice::folders::Folders;
use crate::advice::plan::Bucket;
use crate::advice::table::FolderCosts;
use crate::advice::tree::Folder;
use crate::advice::usage::{FolderUsage, Period};
use crate::bill::ledger::Ledger;
use crate::bill::present::{Course, Present};
use crate::bill::retention::Retention;
use crate::bill::stored::{CurrentVersions, Replay, StoredVersion};
use crate::error::Error;
use crate::lifecycle::Lifecycle;
use crate::logs::access::LoggedOperation;
use crate::logs::accesses::AccessShare;
use crate::logs::unlogged::UnloggedShare;
use crate::logs::versions::history::KeyVersions;
use crate::logs::{Log, ObjectFacts};
use crate::objects::history::{self, Life, TierStep, Window};
use crate::options::Options;
use crate::pricing::{Itinerary, Meter, Prices, Total, charge_moves};
use crate::shares;
use crate::spill::spool::Lookahead;

/// A log ends in a burst if its last days read this multiple of the usual daily bytes, and at least this fraction of
/// all bytes.
const BURST_DAYS: u64 = 60;
const BURST_TIMES: u128 = 2;
const BURST_PART: u128 = 5;

/// The same for reads that have just begun. A monthly job within these days reads less than this multiple.
const RISE_DAYS: u64 = 14;
const RISE_TIMES: u128 = 3;
const RISE_PART: u128 = 10;

/// A smaller part of all bytes may be missing from an inventory without a warning.
const UNLISTED_PART: u128 = 50;

pub struct Survey<'a> {
    pub log: &'a Log,
    pub book: &'a Book,
    pub options: &'a Options,
    pub present: Present<'a>,
    retention: Retention<'a>,
    /// The billed period, and the period from which access rates are derived.
    pub window: Window,
    pub period: Period,
    pub ticks: Ticks,
    folders: Folders,
}

/// The costs of the billed period.
pub struct Found<'a> {
    pub today: Ledger<'a>,
    /// By the number of each folder.
    pub folders: Vec<FolderCosts>,
    /// The bytes that reads sent, by day since 1970.
    pub sent_bytes: BTreeMap<u64, u128>,
    /// Those of them that reached a client.
    pub downloaded_bytes: BTreeMap<u64, u128>,
    /// The bytes of [`Log::unlisted`] that no rule expires.
    unlisted_bytes: u128,
}

/// An object version, with its tiers under the current rules.
struct Version<'a> {
    bucket: u32,
    key: &'a str,
    folder: usize,
    /// Its write time is unknown.
    is_undated: bool,
    life: &'a Life,
    course: &'a Course,
}

/// The keys of one thread.
struct Share<'a> {
    index: usize,
    logged: AccessShare<'a>,
    unlogged: UnloggedShare<'a>,
}

#[derive(Clone, Copy)]
struct KeySource {
    /// None: only an inventory has the key, and it has no number.
    object: Option<u32>,
    /// Whether its first version comes from an inventory.
    is_listed: bool,
}

impl Found<'_> {
    /// The bytes that are priced as stored although the inventory lacks them, unless they are negligible.
    pub fn unlisted_bytes(&self) -> Option<u128> {
        let all: u128 = self.folders.iter().map(|folder| u128::from(folder.bytes)).sum();
        (self.unlisted_bytes * UNLISTED_PART > all).then_some(self.unlisted_bytes)
    }

    /// Whether the last days of the log read far more than the earlier ones, and enough to matter.
    pub fn has_rising_reads(&self, window: Window) -> bool {
        let days_before = window.days().saturating_sub(RISE_DAYS);
        let first_day = window.from_s / DAY_S + days_before;
        let before: u128 = self.sent_bytes.range(..first_day).map(|(_, bytes)| bytes).sum();
        let last: u128 = self.sent_bytes.range(first_day..).map(|(_, bytes)| bytes).sum();
        let stored: u128 = self.folders.iter().map(|folder| u128::from(folder.bytes)).sum();

        let is_more = last * u128::from(days_before) > RISE_TIMES * before * u128::from(RISE_DAYS);
        is_more && last * RISE_PART > stored
    }

    pub fn ends_in_burst(&self, window: Window) -> bool {
        let days_before = window.days().saturating_sub(BURST_DAYS);
        let sent =
            |days: Range<u64>| self.sent_bytes.range(days).map(|(_, bytes)| bytes).sum::<u128>();
        let begins = window.from_s / DAY_S + days_before;
        let (before, last) = (sent(0..begins), sent(begins..u64::MAX));
        let stored: u128 = self.folders.iter().map(|folder| u128::from(folder.bytes)).sum();
        let is_more =
            last * u128::from(days_before) > BURST_TIMES * before * u128::from(BURST_DAYS);
        days_before >= 2 * BURST_DAYS && is_more && last * BURST_PART > stored
    }
}

impl<'a> Survey<'a> {
    pub fn new(log: &'a Log, book: &'a Book, options: &'a Options) -> Result<Self, Error> {
        let window = Window::of(log, options.charge_from_s)?;
        let mut folders = Folders::default();
        (0..).zip(&log.names.buckets).for_each(|(bucket, _)| _ = folders.add(bucket, ""));
        log.names.objects.iter().for_each(|(bucket, key)| _ = folders.add(*bucket, key));
        for object in log.unlogged.shares(1).flat_map(|share| share.objects()) {
            let object = object?;
            folders.add(object.bucket, &object.key);
        }
        let present = Present::new(log, book, &options.present_rules);
        Ok(Self {
            log,
            book,
            options,
            retention: Retention::observe(log, &present.rules)?,
            present,
            window,
            period: Period::new(
                book,
                log.first_s,
                Window::of(log, None)?.until_s.max(log.first_s + 1),
            ),
            ticks: history::ticks(book, window),
            folders,
        })
    }

    pub fn ledger(&self) -> Ledger<'_> {
        Ledger::new(self.book, &self.ticks, self.window)
    }

    pub fn replay(&self) -> Replay<'_> {
        let Self { log, book, present, retention, window, .. } = self;
        Replay { log, book, present, retention, window: *window }
    }

    /// The numbers of an object's outermost and innermost folder.
    pub fn folders_of(&self, bucket: u32, key: &str) -> (usize, usize) {
        (self.folders.top_of(bucket, key), self.folders.of(bucket, key))
    }

    pub fn sum_up(&self) -> Result<(Vec<Bucket>, Found<'_>), Error> {
        let count = self.folders.all.len();
        let nothing = || {
            let found = Found {
                today: self.ledger(),
                folders: vec![FolderCosts::default(); count],
                sent_bytes: BTreeMap::new(),
                downloaded_bytes: BTreeMap::new(),
                unlisted_bytes: 0,
            };
            (vec![FolderUsage::default(); count], found)
        };
        let shares = self.each_version(nothing, |(usages, found), version| {
            self.add_usage(&mut usages[version.folder], &version);
            self.add_costs(found, &version);
        })?;
        let (mut usages, mut found) = nothing();
        for (their_usages, theirs) in shares {
            usages.iter_mut().zip(their_usages).for_each(|(own, theirs)| own.merge(theirs));
            found.today.merge(theirs.today);
            found.unlisted_bytes += theirs.unlisted_bytes;
            found.folders.iter_mut().zip(&theirs.folders).for_each(|(own, theirs)| own.add(theirs));
            theirs
                .sent_bytes
                .into_iter()
                .for_each(|(day, bytes)| *found.sent_bytes.entry(day).or_default() += bytes);
            for (day, bytes) in theirs.downloaded_bytes {
                *found.downloaded_bytes.entry(day).or_default() += bytes;
            }
        }
        for object in self.log.vanished.iter().copied() {
            let names = &self.log.names;
            usages[self.folders.of(names.bucket_of(object), names.key(object))].vanished += 1;
        }
        for object in self.log.overwritten.iter().map(|object| self.log.names.of(*object)) {
            usages[self.folders.of(object.bucket, object.key)].has_overwrites = true;
        }
        let buckets =
            self.log.names.buckets.iter().zip(&self.folders.roots).zip(&self.present.rules);
        let buckets = buckets.zip(0..).map(|(((name, root), rules), number)| Bucket {
            is_versioned: self.log.versions.versioned(number).is_some()
                || !self.log.stats.inventory.shows_versions
                    && self.options.present_rules.has_noncurrent_rule(name),
            name: name.clone(),
            root: Folder::new((&self.folders, *root), &mut usages, (rules, self.period.until_s)),
            rules: rules.clone(),
        });
        Ok((buckets.collect(), found))
    }

    fn add_usage(&self, usage: &mut FolderUsage, version: &Version<'_>) {
        let Version { key, life, course, .. } = *version;
        let rest = &key[self.folders.all[version.folder].prefix.len()..];
        let (rules, written) =
            (&self.present.rules[version.bucket as usize], (life.created_s, version.is_undated));
        let tiers = (course.uploaded, course.tier_at(life.until_s));
        usage.of_object(rules, (key, rest), life.size_bytes, written).add_version(
            self.period,
            (key, life),
            tiers,
        );
    }

    fn add_costs(&self, found: &mut Found<'_>, version: &Version<'_>) {
        let Some(life) = version.life.within(self.window) else { return };
        let (itinerary, cards) =
            (version.course.itinerary(&life), self.book.cards(life.size_bytes));
        self.charge((&life, &cards), &itinerary, found.today.for_bucket(version.bucket));
        let today = self.cost((&life, &cards), &itinerary);
        found.folders[version.folder].add(&FolderCosts {
            objects: 1,
            bytes: life.size_bytes,
            today,
            ..FolderCosts::default()
        });
        for read in &life.reads {
            let day = read.at_s / DAY_S;
            *found.sent_bytes.entry(day).or_default() += u128::from(read.bytes);
            *found.downloaded_bytes.entry(day).or_default() += u128::from(read.downloaded_bytes());
        }

        let expires_days = || {
            self.present.rules[version.bucket as usize].expires_days(version.key, life.size_bytes)
        };
        if !life.has_ended
            && self.log.unlisted.binary_search(&life.object).is_ok()
            && expires_days().is_none()
        {
            found.unlisted_bytes += u128::from(life.size_bytes);
        }
    }

    /// Adds to each folder the saving of the rules had they taken effect at the start of the billed period. Returns the
    /// total.
    pub fn backtest(
        &self,
        planned: &[Lifecycle],
        folders: &mut [FolderCosts],
    ) -> Result<i128, Error> {
        if planned.iter().map(|one| &one.rules).eq(self.present.rules.iter().map(|one| &one.rules))
            && self.present.rules.iter().all(|one| !one.archives_small)
        {
            return Ok(0);
        }
        let nothing = || vec![ExactAmount::ZERO; folders.len()];
        let shares = self.each_version(nothing, |savings, version| {
            let Some(life) = version.life.within(self.window) else { return };
            let rules = &planned[version.bucket as usize];

            if let Some(changed) = self.itinerary_under(rules, &version, &life) {
                let today = version.course.itinerary(&life);
                let priced = (&life, &self.book.cards(life.size_bytes)[..]);
                savings[version.folder] += self.cost(priced, &today) - self.cost(priced, &changed);
            }
        })?;
        for savings in shares {
            folders.iter_mut().zip(savings).for_each(|(folder, saving)| folder.saving += saving);
        }
        let saving = folders.iter().map(|folder| folder.saving).sum();
        Ok(self.book.rounded(saving).ok_or(Error::TooLarge)?.0)
    }

    /// The moves of a version if `rules` had replaced those of its bucket when charging began. `life` is
    /// the part of the version that is charged. None: the rules do the same with it.
    fn itinerary_under(
        &self,
        rules: &Lifecycle,
        version: &Version<'_>,
        life: &Life,
    ) -> Option<Itinerary> {
        let present = &self.present.rules[version.bucket as usize];
        let transitions =
            |rules: &Lifecycle| rules.transitions(self.book, version.key, life.size_bytes);
        if transitions(present) == transitions(rules) {
            return None;
        }

        let today = version.course.itinerary(life);
        let before = today.steps.into_iter().filter(|step| step.at_s < life.from_s);
        let steps: Vec<TierStep> =
            before.chain(rules.steps(self.book, life, version.key)).collect();
        Some(steps.into())
    }

    /// `life` is the part of a version that is charged.
    pub fn charge_version(&self, life: &Life, itinerary: &Itinerary, meter: &mut impl Meter) {
        self.charge((life, &self.book.cards(life.size_bytes)), itinerary, meter);
    }

    fn charge(
        &self,
        (life, cards): (&Life, &[ObjectPrices]),
        itinerary: &Itinerary,
        meter: &mut impl Meter,
    ) {
        let egress_byte = self.book.for_bytes(self.options.egress.unwrap_or_default(), 1);
        let prices = Prices { book: self.book, ticks: &self.ticks, cards, egress_byte };
        charge_moves(self.options.mover, prices, life, itinerary, meter);
    }

    fn cost(&self, priced: (&Life, &[ObjectPrices]), itinerary: &Itinerary) -> ExactAmount {
        let mut total = Total { ticks: &self.ticks, amount: ExactAmount::ZERO };
        self.charge(priced, itinerary, &mut total);
        total.amount
    }

    /// Calls `add` with every version while it is current. Returns the accumulator of each thread.
    fn each_version<T: Send>(
        &self,
        nothing: impl Fn() -> T + Sync,
        add: impl Fn(&mut T, Version<'_>) + Sync,
    ) -> Result<Vec<T>, Error> {
        shares::map_shares(&self.shares(), |share| {
            let mut sums = nothing();

            self.each_key(share, |current, source| {
                let ObjectFacts { bucket, key, .. } = *current.facts;
                let folder = self.folders.of(bucket, key);

                for (life, course) in current.lives.iter().zip(current.courses) {
                    let is_dated =
                        life.is_new || (source.is_listed && life.created_s < self.log.first_s);
                    add(
                        &mut sums,
                        Version { bucket, key, folder, is_undated: !is_dated, life, course },
                    );
                }
                Ok(())
            })?;
            Ok(sums)
        })
    }

    /// The same with every version until its permanent deletion, including those that were never current in the log.
    pub fn each_stored_version<T: Send>(
        &self,
        nothing: impl Fn() -> T + Sync,
        add: impl Fn(&mut T, &StoredVersion<'_>) + Sync,
    ) -> Result<Vec<T>, Error> {
        let shares = self.shares();
        let replay = self.replay();

        shares::map_shares(&shares, |share| {
            let mut sums = nothing();
            let mut add = |version: &StoredVersion<'_>| add(&mut sums, version);
            let mut known = Lookahead::new(self.log.versions.of_accessed_keys())?;

            self.each_key(share, |current, source| {
                let mut own: Option<KeyVersions> = None;
                while let Some(key) = known.next_if(|key| Some(key.object) <= source.object)? {
                    own = Some(key).filter(|key| Some(key.object) == source.object);
                }

                replay.versions(current, own.as_ref(), &mut add);
                Ok(())
            })?;

            for (index, key) in self.log.versions.of_other_keys().enumerate() {
                let key = key?;
                if index % shares.len() == share.index {
                    replay.noncurrent_versions(&key, &mut add);
                }
            }
            Ok(sums)
        })
    }

    fn shares(&self) -> Vec<Share<'a>> {
        let threads = self.options.threads.get();
        let both =
            self.log.accesses.shares(threads).into_iter().zip(self.log.unlogged.shares(threads));

        both.enumerate()
            .map(|(index, (logged, unlogged))| Share { index, logged, unlogged })
            .collect()
    }

    fn each_key(
        &self,
        share: &Share<'_>,
        mut add: impl FnMut(CurrentVersions<'_>, KeySource) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let log = self.log;
        let until_s = self.window.until_s;
        let mut place = |facts: ObjectFacts<'_>, lives: &mut [Life], source: KeySource| {
            let courses = self.present.place(&facts, lives, self.window.from_s);
            add(CurrentVersions { facts: &facts, lives, courses: &courses }, source)
        };

        let mut objects = share.logged.objects();
        while let Some(accesses) = objects.next_object()? {
            let first = accesses[0];
            let is_listed = first.operation == LoggedOperation::Listed;
            let source = KeySource { object: Some(first.object), is_listed };
            place(log.facts(first.object), &mut history::lives(log, until_s, accesses)?, source)?;
        }

        for object in share.unlogged.objects() {
            let object = object?;
            let life = history::unlogged_life(log, until_s, &object);
            let source = KeySource { object: None, is_listed: true };
            place(log.facts_of_unlogged(&object), &mut [life], source)?;
        }
        Ok(())
    }
}
