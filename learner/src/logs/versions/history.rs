//! The versions of the keys in versioned buckets, as far as the inputs show them. They are kept in temporary files.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::num::NonZeroU8;

use crate::error::Error;
use crate::logs::classes::ClassNumber;
use crate::logs::listings::idle_since_s;
use crate::logs::versions::buckets::BucketVersions;
use crate::spill::fields::{
    read_number, read_optional, read_text, write_bytes, write_number, write_optional,
};
use crate::spill::spool::Spool;
use crate::spill::{Record, read_array};

#[derive(Debug, Default)]
pub struct VersionHistory {
    /// By number, for the buckets of which the inputs show anything about versions.
    pub buckets: BTreeMap<u32, BucketVersions>,
    /// The keys that have accesses, in the order of their numbers.
    pub(super) accessed: Option<Spool<KeyVersions>>,
    pub(super) others: Option<Spool<KeyVersions>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyVersions {
    /// Has a meaning only for a key with accesses.
    pub object: u32,
    pub bucket: u32,
    pub key: String,
    /// Oldest first, without delete markers.
    pub versions: Vec<KnownVersion>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownVersion {
    /// None: only the accesses can tell.
    pub size_bytes: Option<u64>,
    pub written_s: u64,
    /// No input says when it was written, so its times are placeholders.
    pub is_undated: bool,
    /// Whether the accesses of the key cover its time as the current version.
    pub has_accesses: bool,
    /// When it stopped being the current version. None: it still is.
    pub replaced_s: Option<u64>,
    /// When the log permanently deletes it.
    pub deleted_s: Option<u64>,
    pub listed: Option<ListedVersion>,
    /// The transitions that the log records for its version ID.
    pub moves: Vec<(u64, ClassNumber)>,
}

/// A version as the latest inventory with it lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedVersion {
    pub at_s: u64,
    pub class: ClassNumber,
    pub locked_until_s: Option<u64>,
    /// In Intelligent-Tiering, its access tier shows that it had been idle for less than this.
    pub idle_days_max: Option<u64>,
}

impl VersionHistory {
    /// None: the bucket is not known to be versioned.
    pub fn versioned(&self, bucket: u32) -> Option<&BucketVersions> {
        self.buckets.get(&bucket).filter(|bucket| bucket.is_versioned)
    }

    pub fn has_versioned_bucket(&self) -> bool {
        self.buckets.values().any(|bucket| bucket.is_versioned)
    }

    pub fn of_accessed_keys(&self) -> impl Iterator<Item = Result<KeyVersions, Error>> {
        self.accessed.iter().flat_map(Spool::records)
    }

    pub fn of_other_keys(&self) -> impl Iterator<Item = Result<KeyVersions, Error>> {
        self.others.iter().flat_map(Spool::records)
    }
}

impl KeyVersions {
    /// When each version became noncurrent. Only the last one may lack such a time.
    pub fn replaced_times_s(&self) -> Vec<u64> {
        self.versions.iter().map_while(|version| version.replaced_s).collect()
    }
}

impl ListedVersion {
    /// Since when a version that was written at `written_s` has not been read, if no log shows its reads.
    pub fn idle_since_s(&self, written_s: u64) -> u64 {
        idle_since_s(written_s, self.at_s, self.idle_days_max)
    }
}

impl Record for KeyVersions {
    type Key = u32;

    fn key(&self) -> Self::Key {
        self.object
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_number(out, self.object.into());
        write_number(out, self.bucket.into());
        write_bytes(out, self.key.as_bytes());

        write_number(out, self.versions.len() as u64);
        self.versions.iter().for_each(|version| version.write(out));
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let object = read_number(from)?;
        let bucket = read_number(from)?;
        let key = read_text(from)?;

        let count: usize = read_number(from)?;
        let versions = (0..count).map(|_| KnownVersion::read(from)).collect::<io::Result<_>>()?;
        Ok(Self { object, bucket, key, versions })
    }
}

impl KnownVersion {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend([u8::from(self.is_undated), u8::from(self.has_accesses)]);
        write_number(out, self.written_s);
        for number in [self.size_bytes, self.replaced_s, self.deleted_s] {
            write_optional(out, number);
        }

        write_optional(out, self.listed.map(|listed| listed.at_s));
        if let Some(listed) = self.listed {
            write_class(out, listed.class);
            write_optional(out, listed.locked_until_s);
            write_optional(out, listed.idle_days_max);
        }

        write_number(out, self.moves.len() as u64);
        for (at_s, class) in &self.moves {
            write_number(out, *at_s);
            write_class(out, *class);
        }
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let [is_undated, has_accesses] = read_array(from)?;
        let written_s = read_number(from)?;
        let size_bytes = read_optional(from)?;
        let replaced_s = read_optional(from)?;
        let deleted_s = read_optional(from)?;

        let listed = match read_optional(from)? {
            Some(at_s) => Some(ListedVersion {
                at_s,
                class: read_class(from)?,
                locked_until_s: read_optional(from)?,
                idle_days_max: read_optional(from)?,
            }),
            None => None,
        };

        let count: usize = read_number(from)?;
        let moves = (0..count).map(|_| Ok((read_number(from)?, read_class(from)?)));

        Ok(Self {
            size_bytes,
            written_s,
            is_undated: is_undated != 0,
            has_accesses: has_accesses != 0,
            replaced_s,
            deleted_s,
            listed,
            moves: moves.collect::<io::Result<_>>()?,
        })
    }
}

fn write_class(out: &mut Vec<u8>, class: ClassNumber) {
    out.push(class.map_or(0, NonZeroU8::get));
}

fn read_class(from: &mut impl Read) -> io::Result<ClassNumber> {
    read_array(from).map(|[class]| NonZeroU8::new(class))
}
