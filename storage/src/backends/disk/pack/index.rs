//! Rebuilds a disk pack's damaged table from its members, the small blobs in it. Everything here blocks.
//!
//! A zeroed slot looks empty, so the table alone does not prove that a member is absent. Deleted members are
//! erased, however, so any non-zero byte between the known members belongs to a lost one. Each member has a
//! header, a copy of its slot, by which it is found again. Packs of earlier releases have no headers. Their
//! lost members cannot be identified, and their bytes must be kept.

use std::fs::File;
use std::io;
use std::ops::Range;

use super::table::{Entry, HEADER_BYTES, SLOT_BYTES, Slot, TABLE_BYTES, Table, read_padded};

/// Several times the size of a full pack. A larger gap is not read, and leaves the table incomplete.
const GAP_BYTES_MAX: u64 = 64 << 20;

const ZEROS: [u8; 4096] = [0; 4096];

pub struct Index {
    /// The stored table, plus the lost members that were found.
    pub table: Table,
    /// Whether the table accounts for every byte. Only then may the file be compacted or unlinked.
    pub is_complete: bool,
}

/// Bytes that no slot accounts for, and that are not all zero.
struct Gap {
    start: u64,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Accept {
    Intact,
    CorruptToo,
}

impl Index {
    pub fn read(file: &File) -> io::Result<Self> {
        let mut table = Table::read(file)?;
        let mut gaps = find_gaps(file, &table)?;

        // Intact members come first, because one that a crash has cut may overlap its successors.
        for accept in [Accept::Intact, Accept::CorruptToo] {
            if !gaps.is_empty() {
                gaps.iter().for_each(|gap| gap.recover(&mut table, accept));
                gaps = find_gaps(file, &table)?;
            }
        }

        let is_complete = gaps.is_empty();
        if is_complete {
            table.clear_damaged();
        }
        Ok(Self { table, is_complete })
    }
}

fn find_gaps(file: &File, table: &Table) -> io::Result<Vec<Gap>> {
    let file_bytes = file.metadata()?.len();
    let mut entries: Vec<Entry> = table.entries().collect();
    entries.sort_by_key(|entry| entry.offset);

    let mut gaps = Vec::new();
    let mut end = TABLE_BYTES;
    for entry in entries {
        // Usually only the header is between two members, and nothing has to be read.
        if entry.offset > end && entry.offset != end + HEADER_BYTES {
            let start = entry.footprint(file)?.start;
            gaps.extend(Gap::read(file, end..start.min(file_bytes))?);
        }
        end = end.max(entry.offset + entry.length());
    }

    gaps.extend(Gap::read(file, end..file_bytes)?);
    Ok(gaps)
}

impl Gap {
    fn read(file: &File, Range { start, end }: Range<u64>) -> io::Result<Option<Self>> {
        let length = end.saturating_sub(start);
        if length > GAP_BYTES_MAX {
            return Ok(Some(Self { start, bytes: Vec::new() }));
        }

        let bytes = read_padded(file, start, length)?;
        let is_erased = bytes.chunks(ZEROS.len()).all(|chunk| chunk == &ZEROS[..chunk.len()]);
        Ok((!is_erased).then_some(Self { start, bytes }))
    }

    fn recover(&self, table: &mut Table, accept: Accept) {
        let mut at = 0;
        while at < self.bytes.len() {
            let Some(entry) = self.member_at(at, accept) else {
                at += 1;
                continue;
            };
            if !matches!(table.slot(entry.number), Slot::Taken(_)) {
                table.set(&entry);
            }
            at += SLOT_BYTES + entry.length() as usize;
        }
    }

    /// A header records its own offset, so headers inside a client's object that is itself a pack are ignored.
    fn member_at(&self, at: usize, accept: Accept) -> Option<Entry> {
        let (header, rest) = self.bytes[at..].split_at_checked(SLOT_BYTES)?;
        let Slot::Taken(entry) = Slot::decode(header) else { return None };
        if entry.offset != self.start + at as u64 + HEADER_BYTES {
            return None;
        }

        let record = rest.get(..entry.length() as usize)?;
        (accept == Accept::CorruptToo || entry.matches(record)).then_some(entry)
    }
}
