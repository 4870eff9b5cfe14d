//! Reads access logs and inventories from files.
//!
//! ```text
//! files, folders        a file or folder -> a log, whatever its format
//! input, encodings      one file, opened, decompressed and decoded
//! formats, read_options which reader a file needs, and how it reads
//! csv, s3, cloudwatch, cloudtrail, google, azure, minio
//!                       one file -> its accesses
//! tables, json, lines   rows, records and lines of files, as long as `bounded` allows; numbers, times, keys: their fields
//! inventory, listings   an inventory or a listing -> stored objects, some of which the log may not contain
//! parquet               a Parquet file -> rows of text
//! builder, names        accesses of all files -> a log
//! duplicates, copies    requests that are logged twice; files that are there twice
//! requests              billed requests other than accesses: listings, parts of uploads
//! traffic               downloads and uploads, by the kind of client address
//! stored, sizes         inventory objects and missing sizes; ranges: range requests -> one read
//! unlogged              inventory objects that the log never names, in a temporary file
//! versions              the versions of each key in a versioned bucket; locks: the bytes under Object Lock
//! classes               the storage class that each object is in, and when it changed
//! cacheability          the objects that a read cache could hold
//! access, accesses      one access; all of a log, in memory or in a temporary file
//! read_stats, inventory_stats, reasons
//!                       warnings about skipped or implausible input
//! ```

pub mod access;
pub mod accesses;
pub mod azure;
pub mod bounded;
pub mod builder;
pub mod cacheability;
pub mod classes;
pub mod cloudtrail;
pub mod cloudwatch;
pub mod copies;
pub mod csv;
pub mod duplicates;
pub mod encodings;
pub mod files;
pub mod folders;
pub mod formats;
pub mod google;
pub mod input;
pub mod inventory;
pub mod inventory_stats;
pub mod json;
pub mod keys;
pub mod lines;
pub mod listings;
pub mod minio;
pub mod names;
pub mod numbers;
pub mod parquet;
pub mod ranges;
pub mod read_options;
pub mod read_stats;
pub mod reasons;
pub mod requests;
pub mod s3;
pub mod sizes;
pub mod stored;
pub mod tables;
pub mod times;
pub mod traffic;
pub mod unlogged;
pub mod uploads;
pub mod version_id;
pub mod versions;
pub mod locks;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::logs::accesses::Accesses;
use crate::logs::cacheability::Cacheability;
use crate::logs::classes::StorageClasses;
use crate::logs::names::next_number;
use crate::logs::read_stats::ReadStats;
use crate::logs::requests::OtherRequests;
use crate::logs::unlogged::{Unlogged, UnloggedObject};
use crate::logs::versions::history::VersionHistory;

/// The latest time accepted, in 2106. Larger numbers are taken for milliseconds.
pub const TIME_MAX_S: u64 = u32::MAX as u64;

/// One exbibyte, more than any object has.
pub const SIZE_MAX: u64 = 1 << 60;

/// The buckets and keys of a log, each stored once.
#[derive(Debug, Default)]
pub struct Names {
    pub buckets: Vec<String>,
    /// The bucket and the key of each object.
    pub objects: Vec<(u32, String)>,
}

/// An object by its number, and by bucket and key.
#[derive(Clone, Copy, Debug)]
pub struct ObjectName<'a> {
    pub number: u32,
    pub bucket: u32,
    pub key: &'a str,
}

impl Names {
    pub fn of(&self, object: u32) -> ObjectName<'_> {
        ObjectName { number: object, bucket: self.bucket_of(object), key: self.key(object) }
    }

    pub fn bucket_of(&self, object: u32) -> u32 {
        self.objects[object as usize].0
    }

    pub fn bucket(&self, object: u32) -> &str {
        &self.buckets[self.bucket_of(object) as usize]
    }

    pub fn key(&self, object: u32) -> &str {
        &self.objects[object as usize].1
    }
}

/// A file of a log, and the number of lines in the files before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub path: String,
    pub lines_before: u32,
}

/// A request at `at_s` to keep an archived object readable until `until_s`. It extends a restored copy, and restores
/// one if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Renewal {
    pub at_s: u64,
    pub until_s: u64,
}

/// A whole log. Names are always in memory, at about 100 bytes per object; accesses may not be.
#[derive(Debug, Default)]
pub struct Log {
    pub names: Names,
    /// By object, then by time, then in the order of files and lines.
    pub accesses: Accesses,
    /// Empty unless `ReadLimits` asks for it. These objects have neither names nor accesses here.
    pub unlogged: Unlogged,
    pub classes: StorageClasses,
    pub cacheability: Cacheability,
    /// Accesses describe only current versions.
    pub versions: VersionHistory,
    /// By object, oldest first. Only a cluster records them.
    pub renewals: BTreeMap<u32, Vec<Renewal>>,
    /// When the first copy of an object came from another region, long after it was written there.
    pub arrivals: BTreeMap<u32, u64>,
    pub requests: OtherRequests,
    /// Objects from before the log whose first access is a DELETE, and whose age or size is unknown.
    pub vanished: Vec<u32>,
    /// Objects that the log replaces after a day or more, without deleting them first.
    pub overwritten: Vec<u32>,
    /// Objects that the log writes and does not delete, but that a later inventory lacks. In ascending order.
    pub unlisted: Vec<u32>,
    pub first_s: u64,
    pub last_s: u64,
    pub stats: ReadStats,
    /// In the order in which they were read.
    pub sources: Vec<Source>,
}

/// The facts about an object other than its accesses.
#[derive(Clone, Debug)]
pub struct ObjectFacts<'a> {
    pub bucket: u32,
    pub key: &'a str,
    /// The storage class in which an inventory lists it.
    pub class: Option<&'a str>,
    /// As in [`listings::Listing`].
    pub idle_days_max: Option<u64>,
    /// The changes of its class that the log or an inventory shows, with their times.
    pub moves: Vec<(u64, &'a str)>,
    pub renewals: &'a [Renewal],
}

impl ObjectFacts<'_> {
    /// The renewals within some time.
    pub fn renewals_in(&self, time: Range<u64>) -> Vec<Renewal> {
        self.renewals.iter().copied().filter(|renewal| time.contains(&renewal.at_s)).collect()
    }
}

impl Log {
    pub fn facts(&self, object: u32) -> ObjectFacts<'_> {
        ObjectFacts {
            bucket: self.names.bucket_of(object),
            key: self.names.key(object),
            class: self.storage_class(object),
            idle_days_max: self.classes.idle_days_max(self.classes.number_of(object)),
            moves: self.classes.moves(object).collect(),
            renewals: self.renewals.get(&object).map_or(&[], Vec::as_slice),
        }
    }

    pub fn facts_of_unlogged<'a>(&'a self, object: &'a UnloggedObject) -> ObjectFacts<'a> {
        let (bucket, key, class) = (object.bucket, &*object.key, self.classes.name(object.class));
        let told = self.classes.moves_by_name((&self.names.buckets[bucket as usize], key));
        let mut moves: Vec<(u64, &str)> = told.chain(object.moved_s.zip(class)).collect();
        moves.sort_by_key(|(at_s, _)| *at_s);
        let idle_days_max = self.classes.idle_days_max(object.class);
        ObjectFacts { bucket, key, class, idle_days_max, moves, renewals: &[] }
    }

    /// The number of objects in each class that an inventory or the log names.
    pub fn class_counts(&self) -> Vec<(&str, u64)> {
        let named = (0..next_number(&self.names.objects)).map(|object| {
            let moved = || self.classes.moves(object).last().map(|(_, class)| class);
            (self.storage_class(object).or_else(moved), 1)
        });
        let unlogged = self
            .unlogged
            .classes
            .iter()
            .map(|(class, objects)| (self.classes.name(*class), *objects));
        let mut counts = BTreeMap::new();
        for (class, objects) in named.chain(unlogged) {
            class.into_iter().for_each(|class| *counts.entry(class).or_default() += objects);
        }
        counts.into_iter().collect()
    }

    /// The storage class in which an inventory lists an object. None: no inventory states it.
    pub fn storage_class(&self, object: u32) -> Option<&str> {
        self.classes.listed(object)
    }

    /// The file and line of an access, for messages.
    pub fn place(&self, line: u32) -> String {
        let files = self.sources.partition_point(|source| source.lines_before < line);
        match (files.checked_sub(1).and_then(|file| self.sources.get(file)), self.sources.len()) {
            (Some(source), 2..) => {
                format!("line {} of {}", line - source.lines_before, source.path)
            }
            (Some(source), _) => format!("line {}", line - source.lines_before),
            (None, _) => format!("line {line}"),
        }
    }
}
