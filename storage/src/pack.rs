//! The layout of a tier pack: one blob that holds many small blobs (its members) in a storage tier. It is
//! written whole and never changes. Disks store new blobs in mutable packs of another format
//! (`backends::disk::pack`).
//!
//! ```text
//! MAGIC, number of members (4)
//! for each member: offset (4), size (4), CRC-64/NVME (8)
//! the CRC-64/NVME of all bytes so far (8)
//! for each member: a copy of its table entry, its bytes, the size of its label (2), its label
//! ```
//!
//! Numbers are little-endian. The catalog stores each member's offset, so the table and the labels (object
//! names) are needed only if the catalog is lost. Earlier releases wrote neither the table's checksum nor
//! the copied entries. They read by offset, and skip both.

pub mod index;
pub mod members;

#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use vaultaire_proto::id::form::{Extent, MEMBERS_MAX};

use crate::backend::BlobAttributes;
use crate::label;

pub const MAGIC: &[u8; 8] = b"VTPACK01";
const HEADER_BYTES: usize = MAGIC.len() + 4;
const ENTRY_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 8;

/// More than a label with the longest key has.
const LABEL_BYTES_MAX: usize = 2048;

/// An entry of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableEntry {
    pub extent: Extent,
    pub crc64nvme: u64,
}

impl TableEntry {
    fn write(self, out: &mut impl BufMut) {
        out.put_u32_le(self.extent.offset);
        out.put_u32_le(self.extent.size_bytes);
        out.put_u64_le(self.crc64nvme);
    }

    fn read(fields: &mut &[u8]) -> Option<Self> {
        let offset = fields.try_get_u32_le().ok()?;
        let size_bytes = fields.try_get_u32_le().ok()?;
        let crc64nvme = fields.try_get_u64_le().ok()?;
        Some(Self { extent: Extent { offset, size_bytes }, crc64nvme })
    }

    /// Extracts the member and its label from `bytes`, the pack from offset `start`. `None`: damaged or truncated.
    pub fn extract(self, bytes: &[u8], start: u64) -> Option<(Bytes, BlobAttributes)> {
        let offset = usize::try_from(u64::from(self.extent.offset).checked_sub(start)?).ok()?;
        let (member, after) =
            bytes.get(offset..)?.split_at_checked(self.extent.size_bytes as usize)?;
        (crc64nvme(member) == self.crc64nvme)
            .then(|| (Bytes::copy_from_slice(member), attributes(after).unwrap_or_default()))
    }
}

/// Returns the pack and its table. The caller keeps to the limits of a pack.
pub fn assemble(members: &[(Bytes, BlobAttributes)]) -> (Bytes, Vec<TableEntry>) {
    let table_bytes = HEADER_BYTES + members.len() * ENTRY_BYTES;
    let (mut pack, mut entries) = (vec![0; table_bytes + CHECKSUM_BYTES], Vec::new());
    for (bytes, attributes) in members {
        let offset = (pack.len() + ENTRY_BYTES) as u32;
        let extent = Extent { offset, size_bytes: bytes.len() as u32 };

        // Compaction copies corrupt members too, and they must not get a matching checksum.
        let recorded = attributes.envelope.and_then(|envelope| envelope.crc64nvme);
        let entry = TableEntry { extent, crc64nvme: recorded.unwrap_or_else(|| crc64nvme(bytes)) };
        entry.write(&mut pack);
        entries.push(entry);

        let label = Some(label::encode(attributes))
            .filter(|label| label.len() <= LABEL_BYTES_MAX)
            .unwrap_or_default();
        pack.put_slice(bytes);
        pack.put_u16_le(label.len() as u16);
        pack.put_slice(&label);
    }
    let mut table = &mut pack[..table_bytes];
    table.put_slice(MAGIC);
    table.put_u32_le(entries.len() as u32);
    entries.iter().for_each(|entry| entry.write(&mut table));

    let (table, mut rest) = pack.split_at_mut(table_bytes);
    rest.put_u64_le(crc64nvme(table));
    (pack.into(), entries)
}

/// None: these bytes do not begin with a whole table.
pub fn table(pack: &[u8]) -> Option<Vec<TableEntry>> {
    let mut rest = pack.strip_prefix(MAGIC)?;
    let count = rest.try_get_u32_le().ok().filter(|count| *count as usize <= MEMBERS_MAX)?;
    (0..count).map(|_| TableEntry::read(&mut rest)).collect()
}

/// A byte range that contains a member's label, however long that is.
pub fn label_range(member: Extent) -> Range<u64> {
    let end = member.range().end;
    end..end + (size_of::<u16>() + LABEL_BYTES_MAX) as u64
}

/// Decodes a member's label from the bytes that follow the member.
fn attributes(mut after: &[u8]) -> Option<BlobAttributes> {
    let size = after.try_get_u16_le().ok()?;
    label::decode(after.get(..size.into())?)
}

pub fn crc64nvme(bytes: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes)
}
