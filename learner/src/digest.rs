//! The digest: an access log sorted by object, in one file. Plans stream it and hold one object at a time, and each
//! night only the days that have changed are read from the log. It is a cache: a missing or damaged file is rebuilt,
//! with the same content.
//!
//! ```text
//! events    the events of one object, and their encoding      update    a digest and changed days -> a new digest
//! joined    a digest and the `stock` (current objects) -> a stream of objects for the planner
//! own       interprets them for the cluster's own buckets     adopted   does so for an adopted bucket
//! ```
//!
//! The file has the entries of each bucket by key, then a table of contents in JSON, whose position is in the last
//! frame.

pub mod events;
pub mod update;
pub mod joined;
pub mod own;
pub mod adopted;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vaultaire_proto::prices::calendar::DAY_S;

use crate::digest::events::{Entry, Event, EventKind};
use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::spill::fields::{invalid, read_number, write_number};
use crate::spill::file::{EncryptedFile, FRAME_BYTES, Reader, Writer};
use crate::spill::read_array;
use crate::spill::spool::Spool;

/// Begins the last frame. A file of another format is rebuilt.
const FORMAT: [u8; 16] = *b"vaultaire dig. 1";

/// A source is a set of log files that are read together, such as those of a day. Each has a fingerprint that changes
/// whenever its files do.
pub type Sources = BTreeMap<String, u64>;

#[derive(Clone, Debug)]
pub struct Digest {
    file: Arc<EncryptedFile>,
    contents: Contents,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Contents {
    /// Events refer to their source by its index here.
    sources: Sources,
    buckets: BTreeMap<String, Section>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Section {
    bytes: Range<u64>,
    /// The times of the first and the last access. None: the bucket has only notes, such as records of moves.
    times_s: Option<(u64, u64)>,
}

/// Totals of some reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub requests: u64,
    pub sent_bytes: u64,
}

impl Digest {
    /// Opens and verifies a file. None: it is missing, damaged or truncated, or has another secret or format.
    pub fn open(path: &Path, secret: &[u8]) -> Option<Self> {
        let file = Arc::new(EncryptedFile::open(path, secret).ok()?);
        Some(Self { contents: Contents::read(&file).ok()?, file })
    }

    pub fn buckets(&self) -> impl Iterator<Item = &str> {
        self.contents.buckets.keys().map(String::as_str)
    }

    /// The times of the first and the last access to a bucket.
    pub fn times_s(&self, bucket: &str) -> Option<(u64, u64)> {
        self.contents.buckets.get(bucket)?.times_s
    }

    pub fn entries(&self, bucket: &str) -> Spool<Entry> {
        let bytes = self.contents.buckets.get(bucket).map(|section| section.bytes.clone());
        Spool::within(&self.file, bytes.unwrap_or_default())
    }

    pub fn events_of(&self, bucket: &str, key: &str) -> Result<Vec<Event>, Error> {
        for entry in self.entries(bucket).records() {
            match entry? {
                entry if *entry.key == *key => return entry.events(),
                entry if *entry.key > *key => break,
                _ => {}
            }
        }
        Ok(Vec::new())
    }

    /// The reads of a bucket within some time, by the number of their day since 1970.
    pub fn traffic(
        &self,
        bucket: &str,
        time_s: Range<u64>,
    ) -> Result<BTreeMap<u64, Traffic>, Error> {
        let mut days: BTreeMap<u64, Traffic> = BTreeMap::new();
        for entry in self.entries(bucket).records() {
            for event in entry?.events()? {
                if let EventKind::Requests(read) = event.kind
                    && read.operation == LoggedOperation::Get
                    && time_s.contains(&event.at_s)
                {
                    let day = days.entry(event.at_s / DAY_S).or_default();
                    day.requests += read.count;
                    day.sent_bytes = day.sent_bytes.saturating_add(read.sent().unwrap_or(0));
                }
            }
        }
        Ok(days)
    }
}

impl Contents {
    fn write(&self, writer: &mut Writer) -> Result<(), Error> {
        let begins = writer.position();
        let text = serde_json::to_vec(self).map_err(|error| writer.file.failed(error.into()))?;
        writer.write_raw(&text)?;
        let (ends, mut last) = (writer.flush()?, FORMAT.to_vec());
        [begins, ends].into_iter().for_each(|position| write_number(&mut last, position));
        writer.write_raw(&last)?;
        writer.flush().map(drop)
    }

    fn read(file: &Arc<EncryptedFile>) -> io::Result<Self> {
        let all = file.extent()?;
        let last_begins = all.end.saturating_sub(FRAME_BYTES as u64);
        let mut last = Reader::new(file, last_begins..all.end);
        let (format, begins, ends) =
            (read_array(&mut last)?, read_number(&mut last)?, read_number::<u64>(&mut last)?);
        if format != FORMAT || ends.next_multiple_of(FRAME_BYTES as u64) != last_begins {
            return Err(invalid());
        }
        io::copy(&mut Reader::new(file, all), &mut io::sink())?;
        let mut text = Vec::new();
        Reader::new(file, begins..ends).read_to_end(&mut text)?;
        Ok(serde_json::from_slice(&text)?)
    }
}
