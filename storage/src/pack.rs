//! The layout of a pack: one blob in which small ones travel to a tier. It is written whole and never
//! changes. Disks keep new blobs in files of another kind (`backends::disk::pack`), which do.
//!
//! ```text
//! MAGIC, number of members (4)
//! for each member: offset (4), size (4), CRC-64/NVME (8)
//! for each member: its bytes, the size of its label (2), its label
//! ```
//!
//! Numbers are little-endian. Rows know where members lie: table and labels are for packs that outlive them.

pub mod members;

#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use vaultaire_proto::BackendKey;
use vaultaire_proto::id::form::{Extent, MEMBERS_MAX};

use crate::backend::{Backend, BlobAttributes};
use crate::error::Error;
use crate::label;

pub const MAGIC: &[u8; 8] = b"VTPACK01";
const HEADER_BYTES: usize = MAGIC.len() + 4;
const ENTRY_BYTES: usize = 16;

/// More than a label with the longest key has.
const LABEL_BYTES_MAX: usize = 2048;

/// A line of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableEntry {
    pub extent: Extent,
    pub crc64nvme: u64,
}

impl TableEntry {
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
    let (mut pack, mut entries) = (vec![0; table_bytes], Vec::new());
    for (bytes, attributes) in members {
        let extent = Extent { offset: pack.len() as u32, size_bytes: bytes.len() as u32 };
        entries.push(TableEntry { extent, crc64nvme: crc64nvme(bytes) });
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
    for TableEntry { extent, crc64nvme } in &entries {
        table.put_u32_le(extent.offset);
        table.put_u32_le(extent.size_bytes);
        table.put_u64_le(*crc64nvme);
    }
    (pack.into(), entries)
}

/// None: these bytes do not begin with a whole table.
pub fn table(pack: &[u8]) -> Option<Vec<TableEntry>> {
    let mut rest = pack.strip_prefix(MAGIC)?;
    let count = rest.try_get_u32_le().ok().filter(|count| *count as usize <= MEMBERS_MAX)?;
    let entry = |_| {
        let extent =
            Extent { offset: rest.try_get_u32_le().ok()?, size_bytes: rest.try_get_u32_le().ok()? };
        Some(TableEntry { extent, crc64nvme: rest.try_get_u64_le().ok()? })
    };
    (0..count).map(entry).collect()
}

/// Reads the table of a stored pack, with one request.
pub async fn read_table(backend: &dyn Backend, key: &BackendKey) -> Result<Vec<TableEntry>, Error> {
    let bytes_max = (HEADER_BYTES + MEMBERS_MAX * ENTRY_BYTES) as u64;
    let start = backend.get(key, Some(0..bytes_max)).await?.collect(bytes_max).await?;
    table(&start).ok_or_else(|| Error::Corrupt {
        subject: key.to_string(),
        reason: "its table is damaged".to_owned(),
    })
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
