//! Validates the journals of fjall, the tables' LSM engine, before it reads them. fjall would silently truncate
//! a journal at the first bytes that it cannot parse, and its checksums omit the sequence numbers of rows.
//!
//! Rows are written without a sync, so the newest journal can end in bad batches after a power failure.
//! They are cut off, and applied again from the Raft log. `inspection` first tries that on a copy.
//!
//! This knows the journal format of fjall 3.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Buf;
use xxhash_rust::xxh3::Xxh3;

use super::continuity::Links;
use crate::data_dir::files::{self, Readers};
use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::record::is_zero;

/// The last bytes of every batch.
const MAGIC: &[u8] = b"FJL\x03";

/// fjall creates it after its first journal.
const VERSION_FILE: &str = "version";

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;

/// Flushes and compactions take sequence numbers too, but not so many between two batches.
const SEQUENCE_STEP_MAX: u64 = 1 << 12;

/// Where the intact batches of the newest journal end.
pub struct BadTail {
    pub path: PathBuf,
    offset: u64,
}

impl BadTail {
    /// Changes nothing. Fails if an older journal is corrupt: without it, rows would be missing in the
    /// middle of the history.
    pub fn find(rows: &Path) -> Result<Option<Self>, Error> {
        let mut journals = journals(rows).map_err(|source| Error::file("list", rows, source))?;

        // fjall would begin its sequence numbers again, so that stored rows would hide all newer changes.
        if journals.is_empty() && rows.join(VERSION_FILE).exists() {
            let problem = "missing its journal".to_owned();
            return Err(Error::Damaged {
                path: rows.to_owned(),
                problem,
                advice: recovery_hints::RESTORE,
            });
        }

        while let Some((_, path)) = journals.pop_first() {
            let bytes = fs::read(&path).map_err(|source| Error::file("read", &path, source))?;
            let Some(offset) = first_bad_batch(&bytes) else { continue };
            if journals.is_empty() {
                return Ok(Some(Self { path, offset: offset as u64 }));
            }

            let problem = format!("corrupt at offset {offset}");
            return Err(Error::Damaged { path, problem, advice: recovery_hints::RESTORE });
        }
        Ok(None)
    }

    /// Replaces the journal by its intact part. Other links to the file keep all of its bytes.
    pub fn cut(&self) -> Result<(), Error> {
        let mut bytes =
            fs::read(&self.path).map_err(|source| Error::file("read", &self.path, source))?;
        bytes.truncate(self.offset as usize);
        files::write(&self.path, &bytes, Readers::Owner)
    }
}

/// Reads journals whose bad tail has been cut.
pub(super) fn read_links(rows: &Path) -> Result<Links, Error> {
    let mut links = Links::default();

    for path in journals(rows).map_err(|source| Error::file("list", rows, source))?.values() {
        let bytes = fs::read(path).map_err(|source| Error::file("read", path, source))?;
        let mut rest = bytes.as_slice();
        while read_batch(&mut rest, |sequence, key, value| links.add(sequence, key, value))
            .is_some()
        {}
    }
    Ok(links)
}

fn journals(rows: &Path) -> std::io::Result<BTreeMap<u64, PathBuf>> {
    let mut found = BTreeMap::new();
    if !rows.try_exists()? {
        return Ok(found);
    }

    for entry in fs::read_dir(rows)? {
        let entry = entry?;
        let name = entry.file_name();
        if let Some(Ok(number)) = name.to_string_lossy().strip_suffix(".jnl").map(str::parse) {
            found.insert(number, entry.path());
        }
    }
    Ok(found)
}

/// The offset of the first batch that cannot be trusted. `None` if only zeros follow the intact ones.
fn first_bad_batch(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    let mut previous: Option<(usize, u64)> = None;

    loop {
        let start = bytes.len() - rest.len();
        let Some(sequence) = read_batch(&mut rest, |_, _, _| {}) else {
            return (!is_zero(&bytes[start..])).then_some(start);
        };

        // Either of the two numbers can be the corrupt one.
        if let Some((previous_start, previous_sequence)) = previous
            && !(1..=SEQUENCE_STEP_MAX).contains(&sequence.wrapping_sub(previous_sequence))
        {
            return Some(previous_start);
        }
        previous = Some((start, sequence));
    }
}

/// Returns the sequence number of an intact batch.
fn read_batch(rest: &mut &[u8], mut on_item: impl FnMut(u64, &[u8], &[u8])) -> Option<u64> {
    if rest.try_get_u8().ok()? != START {
        return None;
    }

    let count = rest.try_get_u32_le().ok()?;
    let sequence = rest.try_get_u64_le().ok()?;
    is_intact(rest, count, |key, value| on_item(sequence, key, value))?.then_some(sequence)
}

/// Reads the items of a batch to its end. Returns whether their count and checksum are right.
fn is_intact(rest: &mut &[u8], count: u32, mut on_item: impl FnMut(&[u8], &[u8])) -> Option<bool> {
    let mut hash = Xxh3::new();
    let mut items = 0_u32;
    loop {
        let item = *rest;
        match rest.try_get_u8().ok()? {
            ITEM => {
                let (key, value) = read_item(rest)?;
                on_item(key, value);
            }
            CLEAR => _ = rest.try_get_u64_le().ok()?,
            END => {
                let checksum = rest.try_get_u64_le().ok()?;
                let ended = rest.split_off(..MAGIC.len())? == MAGIC;
                return ended.then_some(items == count && checksum == hash.digest());
            }
            _ => return None,
        }
        hash.update(&item[..item.len() - rest.len()]);
        items = items.checked_add(1)?;
    }
}

/// An item has type, compression, keyspace, key and value lengths (original and stored), key, value.
fn read_item<'journal>(rest: &mut &'journal [u8]) -> Option<(&'journal [u8], &'journal [u8])> {
    rest.split_off(..1 + 1 + 8)?;
    let key_bytes = rest.try_get_u16_le().ok()?;
    rest.try_get_u32_le().ok()?;
    let value_bytes = rest.try_get_u32_le().ok()?;
    let key = rest.split_off(..usize::from(key_bytes))?;
    let value = rest.split_off(..usize::try_from(value_bytes).ok()?)?;
    Some((key, value))
}
