//! Manifests: the part lists of large multipart versions, which are stored in rows separate from the version's row.
//!
//! A manifest has small rows and an index, so a read or a move touches only the rows of its parts.
//! One from before `MANIFEST_INDEX_LEVEL` has no index, and a single row until its first move splits it.

use crate::id::VersionId;
use crate::level::MANIFEST_INDEX_LEVEL;
use crate::object::parts::{ManifestIndex, PartRange, PartSelection};
use crate::object::{Manifest, PARTS_PER_INDEXED_ROW, PARTS_PER_ROW, Part};
use crate::state::context::Context;
use crate::state::{key, rows};
use crate::tables::{Reader, Tables, scan};

/// All parts, in order.
pub fn parts(reader: &dyn Reader, version: VersionId) -> Vec<Part> {
    rows_of(reader, version).into_iter().flat_map(|(_, Manifest(parts))| parts).collect()
}

/// Without an index, all rows are read.
pub(crate) fn select(
    reader: &dyn Reader,
    version: VersionId,
    selection: PartSelection,
) -> PartRange {
    let Some(index) = rows::get::<ManifestIndex>(reader, &key::manifest_index(version)) else {
        return PartRange { offset: 0, parts: parts(reader, version) }.select(selection);
    };

    let numbers = index.rows_of(selection);
    let offset = index.offset_of(numbers.start);
    let parts = numbers.flat_map(|number| {
        let row_key = row_key(version, number);
        let row: Option<Manifest> = rows::get(reader, &row_key);
        row.unwrap_or_else(|| rows::damaged(&row_key, "the index of its manifest names it")).0
    });
    PartRange { offset, parts: parts.collect() }.select(selection)
}

/// Every manifest row of a version, in the order of its parts.
pub(crate) fn rows_of(reader: &dyn Reader, version: VersionId) -> Vec<(Vec<u8>, Manifest)> {
    scan(reader, &key::manifest(version))
        .map(|(row_key, value)| (row_key.to_vec(), rows::decode(&row_key, &value)))
        .collect()
}

pub(crate) fn put(context: &mut Context<'_>, version: VersionId, parts: Vec<Part>) {
    if context.level < MANIFEST_INDEX_LEVEL {
        return rows::put(context.tables, key::manifest(version), &Manifest(parts));
    }

    let mut index = ManifestIndex::default();
    for (number, row) in parts.chunks(PARTS_PER_INDEXED_ROW).enumerate() {
        index.push(row);
        rows::put(context.tables, row_key(version, number), &Manifest(row.to_vec()));
    }
    rows::put(context.tables, key::manifest_index(version), &index);
}

pub(crate) fn delete(tables: &mut dyn Tables, version: VersionId) {
    for (row_key, _) in rows_of(tables, version) {
        tables.delete(&row_key);
    }
    tables.delete(&key::manifest_index(version));
}

/// Splits a manifest that has a single row. Does nothing to others.
pub(crate) fn split(tables: &mut dyn Tables, version: VersionId) {
    let whole = key::manifest(version);
    let Some(Manifest(parts)) = rows::get::<Manifest>(tables, &whole) else {
        return;
    };
    tables.delete(&whole);
    for (number, some) in (0u16..).zip(parts.chunks(PARTS_PER_ROW)) {
        rows::put(tables, key::manifest_row(version, number), &Manifest(some.to_vec()));
    }
}

/// The key of the row of a split manifest that has a part, and the part's place in that row.
pub(crate) fn locate(
    reader: &dyn Reader,
    version: VersionId,
    part_index: usize,
) -> (Vec<u8>, usize) {
    let has_index = reader.get(&key::manifest_index(version)).is_some();
    let per_row = if has_index { PARTS_PER_INDEXED_ROW } else { PARTS_PER_ROW };

    let number = part_index.checked_div(per_row).unwrap_or_default();
    (row_key(version, number), part_index.checked_rem(per_row).unwrap_or_default())
}

fn row_key(version: VersionId, number: usize) -> Vec<u8> {
    key::manifest_row(version, u16::try_from(number).unwrap_or(u16::MAX))
}
