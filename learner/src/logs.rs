//! Reads access logs and inventories from files.
//!
//! ```text
//! files, folders        a file or folder -> a log, whatever its format
//! input, encodings      one file, opened, decompressed and decoded
//! formats               which reader a file needs
//! csv, s3, cloudwatch, cloudtrail, google, azure, minio
//!                       one file -> its accesses
//! tables, json, lines   rows, records and lines of files, as long as `bounded` allows; numbers, times, keys: their fields
//! inventory             an inventory or a listing -> stored objects, some of which the log may not contain
//! parquet               a Parquet file -> rows of text
//! builder, names        accesses of all files -> a log
//! duplicates, copies    requests that are told twice; files that are there twice
//! requests              what is paid for besides accesses: lists, parts of uploads
//! stored, sizes         inventory objects and missing sizes; ranges: range requests -> one read
//! classes               the storage class that each object is in, and when it changed
//! access, accesses      one access; all of a log, in memory or in a temporary file
//! read_stats, inventory_stats, reasons
//!                       what was skipped or looked wrong, as warnings
//! ```

pub mod access;
pub mod accesses;
pub mod azure;
pub mod bounded;
pub mod builder;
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

#[cfg(test)]
mod tests;

use crate::logs::accesses::Accesses;
use crate::logs::classes::StorageClasses;
use crate::logs::read_stats::ReadStats;
use crate::logs::requests::OtherRequests;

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

impl Names {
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

/// A whole log. Names are always in memory, at about 100 bytes per object; accesses may not be.
#[derive(Debug, Default)]
pub struct Log {
    pub names: Names,
    /// By object, then by time, then in the order of files and lines.
    pub accesses: Accesses,
    pub classes: StorageClasses,
    pub requests: OtherRequests,
    /// Objects from before the log of which it tells nothing but their deletion, not even a size.
    pub vanished: Vec<u32>,
    pub first_s: u64,
    pub last_s: u64,
    pub stats: ReadStats,
    /// In the order in which they were read.
    pub sources: Vec<Source>,
}

impl Log {
    /// The storage class in which an inventory lists an object. None: no inventory tells it.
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
