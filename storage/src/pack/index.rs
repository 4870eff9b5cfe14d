//! Finds the members (small blobs) of a tier pack whose catalog rows are lost: from the pack's table, or
//! from the members' headers if the table is corrupt.

use bytes::Buf;
use vaultaire_proto::BackendKey;
use vaultaire_proto::id::form::{MEMBERS_MAX, PACK_BYTES_MAX};

use super::{
    CHECKSUM_BYTES, ENTRY_BYTES, HEADER_BYTES, LABEL_BYTES_MAX, TableEntry, crc64nvme, table,
};
use crate::backend::Backend;
use crate::error::Error;

/// Table and labels take less room than the members may.
pub const STORED_BYTES_MAX: u64 = 2 * PACK_BYTES_MAX;

#[derive(Debug, PartialEq, Eq)]
pub struct PackIndex {
    pub entries: Vec<TableEntry>,
    /// Whether the entries are known to be all members.
    pub is_complete: bool,
}

impl PackIndex {
    /// Takes one small request, and one for the whole pack if the table is corrupt.
    pub async fn read(backend: &dyn Backend, key: &BackendKey) -> Result<Self, Error> {
        let bytes_max = (table_bytes(MEMBERS_MAX) + CHECKSUM_BYTES) as u64;
        let start = backend.get(key, Some(0..bytes_max)).await?.collect(bytes_max).await?;
        if let Some(entries) = trusted_table(&start) {
            return Ok(Self { entries, is_complete: true });
        }

        let pack = backend.get(key, None).await?.collect(STORED_BYTES_MAX).await?;
        Ok(Self::of(&pack))
    }

    pub fn of(pack: &[u8]) -> Self {
        if let Some(entries) = trusted_table(pack) {
            return Self { entries, is_complete: true };
        }

        let rebuilt = Self::from_headers(pack);
        if !rebuilt.entries.is_empty() {
            return rebuilt;
        }

        // A pack of an earlier release has no headers, but some lines of its table may be intact.
        let mut entries = table(pack).unwrap_or_default();
        entries.retain(|entry| entry.extent.offset > 0 && entry.extract(pack, 0).is_some());
        Self { entries, is_complete: false }
    }

    fn from_headers(pack: &[u8]) -> Self {
        let mut entries = Vec::new();
        let mut skipped_bytes = 0;
        let mut at = 0;

        while at < pack.len() && entries.len() < MEMBERS_MAX {
            if let Some((entry, end)) = member_at(pack, at) {
                entries.push(entry);
                at = end;
            } else {
                skipped_bytes += 1;
                at += 1;
            }
        }

        // The size of the table tells how many members there were.
        let is_complete = skipped_bytes == table_bytes(entries.len()) + CHECKSUM_BYTES;
        Self { entries, is_complete }
    }
}

/// The intact member whose header is at this position, and the end of its label.
fn member_at(pack: &[u8], at: usize) -> Option<(TableEntry, usize)> {
    let mut rest = &pack[at..];
    let entry = TableEntry::read(&mut rest)?;
    if entry.extent.offset as usize != at + ENTRY_BYTES {
        return None;
    }

    let (member, mut after) = rest.split_at_checked(entry.extent.size_bytes as usize)?;
    let label_bytes = usize::from(after.try_get_u16_le().ok()?);
    let end = pack.len() - after.len() + label_bytes;
    (crc64nvme(member) == entry.crc64nvme).then_some((entry, end))
}

fn trusted_table(start: &[u8]) -> Option<Vec<TableEntry>> {
    let entries = table(start)?;
    let (stored, mut rest) = start.split_at(table_bytes(entries.len()));
    let has_checksum = rest.try_get_u64_le().is_ok_and(|checksum| checksum == crc64nvme(stored));
    (has_checksum || is_contiguous(&entries)).then_some(entries)
}

/// In a pack of an earlier release, the first member follows the table, and each other one a label.
fn is_contiguous(entries: &[TableEntry]) -> bool {
    let Some(first) = entries.first() else { return false };
    let follows = |pair: &[TableEntry]| {
        let between = pair[1].extent.range().start.checked_sub(pair[0].extent.range().end);
        between.is_some_and(|bytes| bytes as usize <= size_of::<u16>() + LABEL_BYTES_MAX)
    };

    first.extent.offset as usize == table_bytes(entries.len()) && entries.windows(2).all(follows)
}

fn table_bytes(members: usize) -> usize {
    HEADER_BYTES + members * ENTRY_BYTES
}
