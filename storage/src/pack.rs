//! The layout of a pack: one blob in which small ones travel to a tier. It is written whole and never
//! changes. Disks keep new blobs in files of another kind (`backends::disk::pack`), which do.
//!
//! ```text
//! MAGIC, number of members (4)
//! for each member: offset (4), size (4), CRC-64/NVME (8)
//! the CRC-64/NVME of all bytes so far (8)
//! for each member: its line of the table again, its bytes, the size of its label (2), its label
//! ```
//!
//! Numbers are little-endian. Rows know where members lie: table and labels are for packs that outlive them.
//! Earlier releases wrote neither the checksum nor the repeated lines. They read by offset, and skip both.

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

/// A line of the table.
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

    /// Copies the member and its names out of the bytes of its pack from `start` on. None: it is damaged or cut.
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

        // Compaction carries corrupt members over, and they must not get a checksum that fits.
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

/// The bytes that have the label of a member, however long it is.
pub fn label_range(member: Extent) -> Range<u64> {
    let end = member.range().end;
    end..end + (size_of::<u16>() + LABEL_BYTES_MAX) as u64
}

/// Whose a member is, from the bytes that follow it.
fn attributes(mut after: &[u8]) -> Option<BlobAttributes> {
    let size = after.try_get_u16_le().ok()?;
    label::decode(after.get(..size.into())?)
}

pub fn crc64nvme(bytes: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes)
}
