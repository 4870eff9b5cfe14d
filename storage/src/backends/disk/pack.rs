//! Disk packs: small blobs of one write epoch (a span of one node's uploads) share a file, which saves syncs
//! and blocks. Each blob in a pack, called a member, keeps its own key, so packs are invisible to callers.
//!
//! A pack is a table of slots, followed by the header, bytes and label of each member. The number that ends
//! a key determines its pack and slot, so no index is kept in memory, and a crash needs no scan. Only a damaged
//! table is rebuilt (`index`). A blob that is not in its slot may have a file of its own.

mod file;
mod index;
pub(super) mod read;
pub(super) mod table;
pub(super) mod writer;

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use vaultaire_proto::{BackendKey, BlobKey};

use crate::backend::BlobDescription;
use index::Index;
use table::SLOTS;

/// Larger blobs have files of their own. A pack of such members has 8 MiB.
pub const MEMBER_BYTES_MAX: u64 = 64 * 1024;

/// Begins the names of packs. Keys cannot contain it.
pub const MARK: char = '%';

/// Members that are missing from a pack's table cannot be listed by key. A listing with this before its
/// prefix returns the affected packs instead of blobs, each as `unindexed/FOLDER/NUMBER`.
pub const UNINDEXED: &str = "unindexed/";

/// Whether a file of this name is a pack.
pub fn is_name(name: &str) -> bool {
    number_in(name).is_some()
}

pub(super) fn number_in(name: &str) -> Option<u64> {
    name.strip_prefix(MARK)?.parse().ok()
}

/// The range of key counters (`BlobKey::count_in`) whose small blobs share a pack with this key number.
pub fn counts(number: u64) -> Range<u64> {
    let slots = SLOTS as u64;
    let first = BlobKey::count_in(number) / slots * slots;
    first..first + slots
}

/// Where a blob is if it is in a pack.
#[derive(Clone, Debug)]
pub(super) struct PackSlot {
    /// The pack's path below `blobs/`.
    path: String,
    number: u64,
}

impl PackSlot {
    /// `None`: the key does not belong to a write epoch. Backups, for example, must be findable by file name.
    pub fn of(key: &BackendKey) -> Option<Self> {
        let (folder, name) = key.as_str().rsplit_once('/')?;
        let is_plain = name == "0" || !name.starts_with('0');
        let number = name.parse().ok().filter(|_| is_plain && folder.starts_with("w/"))?;
        let pack = BlobKey::count_in(number) / SLOTS as u64;
        Some(Self { path: format!("{folder}/{MARK}{pack}"), number })
    }
}

/// A blob that was read from a pack.
#[derive(Clone, Debug)]
pub struct Member {
    /// The last segment of its key.
    pub number: u64,
    pub bytes: Bytes,
    pub description: BlobDescription,
}

/// Reads a pack file offline, for `vaultaire backend unpack`. Returns the members that are whole, and how many are damaged.
pub fn unpack(file: &File) -> io::Result<(Vec<Member>, usize)> {
    let Index { table, is_complete } = Index::read(file)?;
    let mut whole = Vec::new();
    let mut damaged = table.damaged().max(usize::from(!is_complete));

    for entry in table.entries() {
        match entry.read(file)? {
            Some(record) => whole.push(Member {
                number: entry.number,
                description: record.description(),
                bytes: record.bytes,
            }),
            None => damaged += 1,
        }
    }
    Ok((whole, damaged))
}
