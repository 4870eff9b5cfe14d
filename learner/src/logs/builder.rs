//! Collects the accesses that the readers of all log formats parse, and the objects of inventories, into one `Log`. It
//! sorts them by object, removes duplicates, fills in missing sizes, and counts the lines that were skipped.

pub mod version_lines;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::access::{Access, IS_INSIDE, IS_PART, IS_SERVER_SIDE, LoggedOperation};
use crate::logs::accesses::AccessesBuilder;
use crate::logs::cacheability::Cacheability;
use crate::logs::classes::StorageClasses;
use crate::logs::duplicates::{CopyFinder, IdentifiedAccess, RequestId};
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::listings::{Listing, Listings};
use crate::logs::names::{NameIndex, next_number};
use crate::logs::numbers::AMBIGUOUS;
use crate::logs::read_options::{LogDialect, ReadLimits};
use crate::logs::read_stats::ReadStats;
use crate::logs::requests::{OtherRequests, ParsedRequest, RequestSorter};
use crate::logs::unlogged::{self, Unlogged, UnloggedObject};
use crate::logs::versions::collector::{RowPlace, VersionCollector};
use crate::logs::versions::evidence::RowKind;
use crate::logs::versions::history::KeyVersions;
use crate::logs::versions::resolver::ResolvedKey;
use crate::logs::{Log, SIZE_MAX, Source, TIME_MAX_S};
use crate::logs::{ranges, sizes, stored};
use crate::spill::sorter::{Sorted, Sorter};
use crate::spill::spool::Lookahead;

/// How much of a bad line is quoted.
const EXCERPT_CHARS_MAX: usize = 100;

#[derive(Clone, Copy, Debug)]
pub struct ParsedAccess<'a> {
    pub at_s: u64,
    pub bucket: &'a str,
    pub key: &'a str,
    pub operation: LoggedOperation,
    pub size_bytes: Option<u64>,
    pub sent_bytes: Option<u64>,
    /// A part of unknown length was read.
    pub is_part: bool,
    /// As in [`Access::is_server_side`].
    pub is_server_side: bool,
    /// As in [`Access::is_inside`].
    pub is_inside: bool,
    pub request: RequestId,
    /// The line number in its file.
    pub line: u64,
}

/// The numbers of a request's bucket and object, and its line counted through all files.
#[derive(Clone, Copy, Debug)]
struct Place {
    bucket: u32,
    object: u32,
    line: u32,
}

#[derive(Debug)]
pub struct LogBuilder {
    dialect: LogDialect,
    index: NameIndex,
    bounds: ReadLimits,
    accesses: Sorter<IdentifiedAccess>,
    requests: RequestSorter,
    request_sums: OtherRequests,
    /// The first error that prevented something from being stored. `check_room` reports it.
    storage_error: Option<Error>,
    /// The earliest and the latest time of an access so far, and of another request that is paid for.
    times_s: Option<(u64, u64)>,
    request_times_s: Option<(u64, u64)>,
    listed: Vec<stored::ListedObject>,
    unlogged: Sorter<UnloggedObject>,
    listed_buckets: BTreeSet<u32>,
    versions: VersionCollector,
    /// How many buckets the log itself has. None: no inventory was begun.
    logged_buckets: Option<usize>,
    /// How many objects the log itself has, once an inventory was begun.
    logged_objects: Option<u32>,
    classes: StorageClasses,
    cacheability: Cacheability,
    sources: Vec<Source>,
    last_line: u32,
    last_s: u64,
    pub stats: ReadStats,
    /// Whether the owner of a bucket chooses if its log has reads.
    pub has_optional_reads: bool,
    first_garbage_reason: &'static str,
}

impl LogBuilder {
    pub fn new(dialect: LogDialect, bounds: ReadLimits) -> Self {
        Self {
            dialect,
            index: NameIndex::default(),
            bounds,
            accesses: Sorter::new(bounds.in_memory_max),
            requests: RequestSorter::new(bounds.in_memory_max),
            request_sums: OtherRequests::default(),
            storage_error: None,
            times_s: None,
            request_times_s: None,
            listed: Vec::new(),
            unlogged: unlogged::sorter(bounds.in_memory_max),
            listed_buckets: BTreeSet::new(),
            versions: VersionCollector::new(bounds.in_memory_max),
            logged_buckets: None,
            logged_objects: None,
            classes: StorageClasses::default(),
            cacheability: Cacheability::default(),
            sources: Vec::new(),
            last_line: 0,
            last_s: 0,
            stats: ReadStats::default(),
            has_optional_reads: false,
            first_garbage_reason: "",
        }
    }

    pub fn begin_file(&mut self, path: &str) {
        self.sources.push(Source { path: path.to_owned(), lines_before: self.last_line });
        self.last_s = 0;
    }

    /// Adds an access, or says why it is invalid.
    pub fn add_access(&mut self, found: ParsedAccess<'_>) -> Result<(), &'static str> {
        let Some(Place { object, line, .. }) = self.place(&found)? else { return Ok(()) };

        let access = Access::new(found.at_s, object, found.operation, line);
        let access = access.with_bytes(found.size_bytes, found.sent_bytes);
        let part = if found.is_part { IS_PART } else { 0 };
        let server_side = if found.is_server_side { IS_SERVER_SIDE } else { 0 };
        let inside = if found.is_inside { IS_INSIDE } else { 0 };
        let access = Access { flags: part | server_side | inside, ..access };
        self.storage_error =
            self.accesses.push(IdentifiedAccess { access, request: found.request }).err();

        self.stats.lines += 1;
        if self.dialect == LogDialect::Contract {
            self.stats.backwards += u64::from(found.at_s < self.last_s);
            self.last_s = found.at_s;
        }
        Ok(())
    }

    /// Records that a read, which was already added, had a part number.
    pub fn mark_read_by_part(&mut self, bucket: &str, key: &str) {
        let bucket = self.bucket_number(bucket);
        if let Some(object) = bucket.and_then(|bucket| self.index.find(bucket, key)) {
            self.cacheability.add_read_by_part(object);
        }
    }

    /// Numbers the object and the line of a request, or says why it is invalid. None: it is not kept.
    fn place(&mut self, found: &ParsedAccess<'_>) -> Result<Option<Place>, &'static str> {
        if found.at_s > TIME_MAX_S {
            return Err("its time is too late: use Unix seconds, not milliseconds");
        }
        if found.bucket.is_empty() || found.key.is_empty() {
            return Err("it names no bucket or no key");
        }
        if found.size_bytes.max(found.sent_bytes) > Some(SIZE_MAX) {
            return Err("its byte count exceeds the maximum object size");
        }
        if found.at_s >= self.bounds.until_s {
            return Ok(None);
        }

        let before = self.sources.last().map_or(0, |source| source.lines_before);
        let line = u32::try_from(found.line).unwrap_or(u32::MAX).saturating_add(before);
        let Some(bucket) = self.bucket_number(found.bucket) else { return Ok(None) };
        let object = self.index.object_number(bucket, found.key);

        self.times_s = Some(spanning(self.times_s, (found.at_s, found.at_s)));
        self.last_line = self.last_line.max(line);
        Ok(Some(Place { bucket, object, line }))
    }

    /// Makes `check_room` fail if an earlier access was to another Azure storage account.
    pub fn check_account(&mut self, account: &str) {
        if let Err(error) = self.stats.inventory.check_account(account) {
            self.storage_error.get_or_insert(error);
        }
    }

    /// None: there are too many buckets, or an earlier item could not be stored, so nothing more is kept. `check_room`
    /// reports that later, as a parser may be in the middle of a document.
    fn bucket_number(&mut self, bucket: &str) -> Option<u32> {
        if self.storage_error.is_some() {
            return None;
        }
        let (number, max) = (self.index.bucket_number(bucket), self.bounds.buckets_max);
        if number as usize >= max {
            self.storage_error = Some(Error::TooManyBuckets { max });
            return None;
        }
        Some(number)
    }

    /// Fails if something could not be stored. Readers call it after each line or document.
    pub fn check_room(&mut self) -> Result<(), Error> {
        self.storage_error.take().map_or(Ok(()), Err)
    }

    /// A line that is not a valid access.
    pub fn count_garbage(&mut self, text: &str, why: &'static str) {
        self.stats.lines += 1;
        self.stats.garbage += 1;
        self.stats.garbage_reasons.count(why);
        if self.stats.first_garbage.is_none() {
            self.first_garbage_reason = why;
            self.stats.first_garbage = Some(excerpt(text));
        }
    }

    /// A request that does not access an object's data.
    pub fn count_ignored(&mut self) {
        self.stats.lines += 1;
        self.stats.ignored += 1;
    }

    /// Adds a billed request apart from any access that it makes. Its line is counted separately.
    pub fn add_request(&mut self, request: ParsedRequest<'_>) {
        let is_named = request.upload.is_none_or(|upload| !upload.bucket.is_empty());
        if request.at_s >= self.bounds.until_s.min(TIME_MAX_S)
            || !is_named
            || self.storage_error.is_some()
        {
            return;
        }
        let bucket = request.upload.map_or(Some(0), |upload| self.bucket_number(upload.bucket));
        let Some(bucket) = bucket else { return };
        self.storage_error = self.requests.push(request, bucket).err();
        self.request_times_s = Some(spanning(self.request_times_s, (request.at_s, request.at_s)));
    }

    /// `client` is None for another service of the provider.
    pub fn count_sent(&mut self, bytes: u64, client: Option<IpAddr>) {
        self.request_sums.downloads.add(bytes, client);
    }

    /// The same for the body of an upload or of a part.
    pub fn count_received(&mut self, bytes: u64, client: Option<IpAddr>) {
        self.request_sums.uploads.add(bytes, client);
    }

    /// The bucket of the log, if it has only one.
    pub fn only_bucket(&self) -> Option<&str> {
        match &self.index.names.buckets[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// Adds a move to another storage class by the provider's own rules.
    pub fn add_transition(&mut self, at_s: u64, (bucket, key): (&str, &str), class: &str) {
        self.stats.lines += 1;
        self.stats.transitions += 1;
        if at_s < self.bounds.until_s {
            self.classes.add_step(at_s, (bucket, key), class);
        }
    }

    /// A request that deletes objects without naming them.
    pub fn count_keyless(&mut self) {
        self.stats.lines += 1;
        self.stats.keyless += 1;
    }

    /// A request of an unknown kind.
    pub fn count_unknown(&mut self, kind: &str) {
        self.stats.lines += 1;
        self.stats.unknown += 1;
        if self.stats.first_unknown.is_none() {
            self.stats.first_unknown = Some(excerpt(kind));
        }
    }

    /// Calls `each` with bucket, key and accesses of every object, as its lines have them.
    pub fn into_objects(
        self,
        mut each: impl FnMut(&str, &str, &[Access]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (names, mut sorted) = (self.index.names, Lookahead::new(self.accesses.finish()?)?);
        let (mut accesses, mut copies) = (Vec::new(), CopyFinder::default());
        for object in 0..next_number(&names.objects) {
            take_object(&mut sorted, object, &mut copies, &mut accesses)?;
            if self.dialect == LogDialect::Provider {
                ranges::fold(&mut accesses);
            }
            if !accesses.is_empty() {
                each(names.bucket(object), names.key(object), &accesses)?;
            }
        }
        Ok(())
    }

    /// Adds to the accesses of every object, in the log or in the inventory, what their lines do not
    /// contain. `path` is what the log was read from, for errors.
    pub fn finish(mut self, path: String) -> Result<Log, Error> {
        self.check_room()?;
        let Self { dialect, accesses, bounds, listed, sources, logged_buckets, .. } = self;
        let (names, mut classes, mut stats) = (self.index.names, self.classes, self.stats);

        // Ambiguous numbers affect objects of certain sizes, so the remaining lines would give a wrong bill.
        let ambiguous_lines = stats.garbage_reasons.skipped_for(AMBIGUOUS);
        if ambiguous_lines > 0 {
            return Err(Error::AmbiguousNumbers { path, lines: ambiguous_lines });
        }

        let Some(times_s) = self.times_s else {
            return Err(no_access_error(path, stats, self.first_garbage_reason));
        };
        let (first_s, last_s) = spanning(self.request_times_s, times_s);
        let mut requests = self.request_sums;
        let uploads = self.requests.sum_up(&mut requests)?;
        if is_most(stats.garbage, stats.lines) {
            return Err(garbage_error(path, stats, self.first_garbage_reason));
        }
        let mut versions = self.versions.into_resolver(first_s, last_s)?;
        stats.is_of_1970 = last_s < DAY_S;
        if let Some(logged) = logged_buckets {
            stats.inventory.count_buckets(&names, &self.listed_buckets, logged);
        }
        let mut stored =
            stored::InventoryObjects::new(listed, &names, (first_s, last_s), &mut stats.inventory);
        classes.set_all(stored.classes());
        classes.sort_steps();
        let listed_s = classes.listed_s.unwrap_or(classes.written_last_s);
        let mut unlisted = Vec::new();
        let mut overwritten = Vec::new();
        let mut first_access_s = BTreeMap::new();
        let mut sorted = Lookahead::new(accesses.finish()?)?;
        let mut builder = AccessesBuilder::new(bounds.in_memory_max);
        let (mut accesses, mut vanished, mut copies) =
            (Vec::new(), Vec::new(), CopyFinder::default());
        for object in 0..next_number(&names.objects) {
            take_object(&mut sorted, object, &mut copies, &mut accesses)?;
            let bucket = names.bucket_of(object);
            let key = names.key(object);

            // The other objects come from inventories alone, and are resolved with those that have no number.
            let is_logged = self.logged_objects.is_none_or(|count| object < count);
            let resolved = if is_logged {
                versions.resolve(object, bucket, &mut accesses)?
            } else {
                ResolvedKey::default()
            };

            classes.add_object(object, (names.bucket(object), key), &resolved.current_moves);
            stored.add(object, &mut accesses);
            if resolved.versions.is_empty() {
                stored.add_replaced(object, &mut accesses);
            }

            let stored_bytes = stored.size_bytes(object);
            let has_vanished = |first: &Access| {
                first.operation == LoggedOperation::Delete
                    && (first.size_bytes().is_none() || stored_bytes.is_none())
            };
            let is_vanished =
                accesses.first().map_or(resolved.deletions_without_size > 0, has_vanished);
            vanished.extend(is_vanished.then_some(object));
            stats.sizeless += resolved.deletions_without_size;

            sizes::take_from_parts(&mut accesses, stored_bytes, |at_s| {
                uploads.bytes(bucket, key, at_s)
            });
            sizes::fill_in(&mut accesses, stored_bytes, dialect, &mut stats);
            stats.count_oddities(&accesses);
            if let Some(first) =
                accesses.iter().find(|one| one.operation != LoggedOperation::Listed)
            {
                let earliest_s = first_access_s.entry(bucket).or_insert(u64::MAX);
                *earliest_s = first.at_s().min(*earliest_s);
            }
            if dialect == LogDialect::Provider {
                ranges::fold(&mut accesses);
            }
            builder.add_object(&accesses)?;
            overwritten.extend(has_late_overwrite(&accesses).then_some(object));

            if self.listed_buckets.contains(&bucket) && stored.lacks(object, &accesses, listed_s) {
                unlisted.push(object);
            }

            if !resolved.versions.is_empty() {
                let key = key.to_owned();
                versions.keep(
                    &KeyVersions { object, bucket, key, versions: resolved.versions },
                    &accesses,
                )?;
            }
        }
        first_access_s.retain(|bucket, _| self.listed_buckets.contains(bucket));
        stats.inventory.find_late_buckets(&names, &first_access_s, (first_s, last_s));
        stats.is_write_only =
            self.has_optional_reads && stats.reads == 0 && !requests.has_metadata_reads();
        stats.guessed_deletions = versions.guessed_deletions;
        stored.added += versions.added_versions;
        let versions = versions.finish(&classes, &mut stats.inventory)?;
        let accesses = builder.finish()?;
        let unlogged = Unlogged::new(self.unlogged, last_s, &mut stats.inventory)?;
        (stats.listed, stats.copies) = (stored.added + unlogged.objects, copies.copies);
        if accesses.is_empty() && unlogged.objects == 0 {
            return Err(Error::NoSizes { path, accesses: stats.sizeless });
        }
        let renewals = BTreeMap::new();
        Ok(Log {
            names,
            accesses,
            unlogged,
            classes,
            cacheability: self.cacheability,
            versions,
            renewals,
            arrivals: BTreeMap::new(),
            requests,
            vanished,
            overwritten,
            unlisted,
            first_s,
            last_s,
            stats,
            sources,
        })
    }
}

impl LogBuilder {
    /// Records the version in a row of an inventory. Returns the number of its bucket, unless nothing more is kept.
    fn add_row(&mut self, kind: RowKind, listing: Listing<'_>) -> Option<u32> {
        let bucket = self.bucket_number(listing.bucket)?;
        self.listed_buckets.insert(bucket);
        self.stats.inventory.shows_versions |= listing.version.is_some();

        let object = self.index.find(bucket, listing.key);
        let place = RowPlace {
            bucket,
            object: object.filter(|object| self.logged_objects.is_none_or(|count| *object < count)),
            class: listing.class.and_then(|name| self.classes.number(name)),
        };

        self.classes.uploads.add(bucket, listing, place.class);
        self.storage_error = self.versions.add_listed(kind, listing, place).err();
        self.storage_error.is_none().then_some(bucket)
    }
}

/// Inventories must come after all logs.
impl Listings for LogBuilder {
    fn stats(&mut self) -> &mut InventoryStats {
        &mut self.stats.inventory
    }

    fn begin_table(&mut self, listed_s: Option<u64>) {
        self.classes.listed_s = self.classes.listed_s.max(listed_s);
        self.stats.inventory.tables += 1;
        self.stats.inventory.table_listed_s = listed_s;
        self.versions.begin_table(listed_s);
        self.logged_objects.get_or_insert(next_number(&self.index.names.objects));
        self.logged_buckets.get_or_insert(self.index.names.buckets.len());
    }

    fn add_current(&mut self, listing: Listing<'_>) {
        let Listing { bucket, key, size_bytes, written_s, class, moved_s, .. } = listing;
        let number =
            class.and_then(|name| self.classes.number_in_access_tier(name, listing.idle_days_max));
        if let Some(name) = class.filter(|_| !self.classes.is_known(number)) {
            self.stats.unknown_classes += 1;
            self.stats.first_unknown_class.get_or_insert_with(|| excerpt(name));
        }
        self.classes.written_last_s = self.classes.written_last_s.max(written_s.unwrap_or(0));
        let moved_s = moved_s.filter(|at_s| Some(*at_s) > written_s);
        let Some(bucket_number) = self.add_row(RowKind::Current, listing) else { return };
        if let Some(listed_s) = self.stats.inventory.table_listed_s {
            let first_s = self.classes.first_listed_s.entry(bucket_number).or_insert(listed_s);
            *first_s = listed_s.min(*first_s);
        }
        if self.bounds.spills_unlogged && self.index.find(bucket_number, key).is_none() {
            let object = UnloggedObject {
                bucket: bucket_number,
                key: key.into(),
                size_bytes,
                written_s,
                class: number,
                moved_s,
            };
            self.storage_error = self.unlogged.push(object).err();
            return;
        }
        if let Some((at_s, name)) = moved_s.zip(class) {
            self.classes.add_step(at_s, (bucket, key), name);
        }
        let object = self.index.object_number(bucket_number, key);
        self.listed.push(stored::ListedObject { object, size_bytes, written_s, class: number });
    }

    fn add_noncurrent(&mut self, listing: Listing<'_>) {
        self.add_row(RowKind::Noncurrent, listing);
    }

    fn add_delete_marker(&mut self, marker: Listing<'_>) {
        self.add_row(RowKind::DeleteMarker, marker);
    }

    fn add_encryption(&mut self, listing: Listing<'_>, status: &str) {
        if let Some(bucket) = self.bucket_number(listing.bucket) {
            self.cacheability.add_encryption(bucket, self.index.find(bucket, listing.key), status);
        }
    }

    fn check_room(&mut self) -> Result<(), Error> {
        LogBuilder::check_room(self)
    }
}

/// Replaces `accesses` with those of the next object, each request once.
fn take_object(
    sorted: &mut Lookahead<IdentifiedAccess, Sorted<IdentifiedAccess>>,
    object: u32,
    copies: &mut CopyFinder,
    accesses: &mut Vec<Access>,
) -> Result<(), Error> {
    accesses.clear();
    copies.begin_object();
    while let Some(one) = sorted.next_if(|one| one.access.object == object)? {
        copies.add(one, accesses);
    }
    Ok(())
}

/// A version that is replaced within a day is too young for a lifecycle rule, as with a repeated upload.
fn has_late_overwrite(accesses: &[Access]) -> bool {
    let mut written_s = None;

    for access in accesses {
        match access.operation {
            LoggedOperation::Put if written_s.is_some_and(|at_s| at_s + DAY_S <= access.at_s()) => {
                return true;
            }
            LoggedOperation::Put | LoggedOperation::Listed => written_s = Some(access.at_s()),
            // A version whose upload is not in the log may have any age.
            LoggedOperation::Get => written_s = written_s.or(Some(0)),
            LoggedOperation::Delete => written_s = None,
        }
    }
    false
}

/// The time that covers two others.
fn spanning(one: Option<(u64, u64)>, (first_s, last_s): (u64, u64)) -> (u64, u64) {
    one.map_or((first_s, last_s), |one| (one.0.min(first_s), one.1.max(last_s)))
}

/// Whether so much was skipped, more than two thirds, that the rest is not representative.
pub fn is_most(skipped: u64, all: u64) -> bool {
    skipped * 3 > all * 2
}

fn no_access_error(path: String, stats: ReadStats, why: &'static str) -> Error {
    match stats.first_garbage {
        Some(_) if stats.garbage == stats.lines => garbage_error(path, stats, why),
        _ if stats.lines > 0 => {
            let unknown = stats.first_unknown.unwrap_or_default();
            Error::NoAccess { path, lines: stats.lines, unknown }
        }
        _ => Error::Empty { path },
    }
}

fn garbage_error(path: String, stats: ReadStats, why: &'static str) -> Error {
    let ReadStats { lines, garbage, first_garbage, .. } = stats;
    let found = first_garbage.unwrap_or_default();
    match garbage == lines {
        true => Error::AllGarbage { path, lines, found, why },
        false => Error::MostGarbage { path, garbage, lines, found, why },
    }
}

/// The beginning of a text, for messages.
pub fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect()
}
