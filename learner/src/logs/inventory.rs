//! Reads an S3 Inventory (Amazon S3 User Guide, "Amazon S3 Inventory list"): tables without headers,
//! whose columns are named in a manifest. A table without a manifest has a header, or the columns
//! `Bucket, Key, Size`. Keys are URL-encoded.

mod manifest;

use std::path::Path;

use csv::StringRecord;

use crate::error::Error;
use crate::logs::builder::is_most;
use crate::logs::input::{FileOpener, Input};
use crate::logs::inventory::manifest::Manifest;
use crate::logs::keys::{self, Plus};
use crate::logs::listings::{Listing, Listings};
use crate::logs::tables::{self, Header, RowKind, Rows};
use crate::logs::times::TimeColumn;
use crate::logs::{SIZE_MAX, TIME_MAX_S, folders, numbers};

/// The columns of a table without manifest and header.
const SCHEMA: &str = "Bucket, Key, Size";

/// The places of the columns that are used.
#[derive(Clone, Debug)]
struct Columns {
    header: Header,
    bucket: usize,
    key: usize,
    size: usize,
    is_latest: Option<usize>,
    is_delete_marker: Option<usize>,
    written: Option<usize>,
    class: Option<usize>,
}

/// `path` is a manifest, a single table, or a folder that has some of them at any depth. Of each
/// bucket's manifests in a folder, only the newest is read. `bucket` is for lists that name none.
pub fn read(path: &Path, _bucket: Option<&str>, log: &mut dyn Listings) -> Result<(), Error> {
    if path.is_dir() {
        return read_folder(path, log);
    }
    let input = FileOpener::new(|_| {}).open(path)?;
    match is_json(&input) {
        true => read_manifest(&Manifest::read(path, input)?, log),
        false => read_table(input, None, log),
    }
}

fn is_json(input: &Input) -> bool {
    input.first_text().trim_start().starts_with('{')
}

fn read_folder(path: &Path, log: &mut dyn Listings) -> Result<(), Error> {
    let files = folders::files(path)?;
    let manifests = manifest::newest(&files)?;
    if !manifests.is_empty() {
        return manifests.iter().try_for_each(|manifest| read_manifest(manifest, log));
    }
    let mut is_found = false;
    for file in files {
        let input = FileOpener::new(|_| {}).open(&file)?;
        if Header::find(input.first_text(), &["bucket", "key", "size"]).is_some() {
            read_table(input, None, log)?;
            is_found = true;
        } else {
            let stats = log.stats();
            stats.foreign_files += 1;
            stats.first_foreign_file.get_or_insert(input.origin.path);
        }
    }
    let path = path.display().to_string();
    is_found.then_some(()).ok_or(Error::NoInventory { path })
}

fn read_manifest(manifest: &Manifest, log: &mut dyn Listings) -> Result<(), Error> {
    let header = Header::of_names(manifest.schema.split(','), b',');
    let columns = Columns::of(header, &manifest.shown())?;
    for file in manifest.tables()? {
        read_table(FileOpener::new(|_| {}).open(&file)?, Some(&columns), log)?;
    }
    Ok(())
}

impl Columns {
    fn of(header: Header, path: &str) -> Result<Self, Error> {
        let needed = |column: &'static str| {
            let (path, found) = (path.to_owned(), header.shown());
            header.column(column).ok_or(Error::InventoryColumn { path, column, found })
        };
        Ok(Self {
            bucket: needed("Bucket")?,
            key: needed("Key")?,
            size: needed("Size")?,
            is_latest: header.column("IsLatest"),
            is_delete_marker: header.column("IsDeleteMarker"),
            written: header.column("LastModifiedDate"),
            class: header.column("StorageClass"),
            header,
        })
    }
}

/// Reads one table. Without `columns`, it may have a header.
fn read_table(
    input: Input,
    columns: Option<&Columns>,
    log: &mut dyn Listings,
) -> Result<(), Error> {
    let found = match columns {
        Some(_) => None,
        None => Header::find(input.first_text(), &["key"]),
    };
    let mut is_below = found.is_none();
    let columns = match (columns, found) {
        (Some(known), _) => known.clone(),
        (None, Some(header)) => Columns::of(header, &input.origin.path)?,
        (None, None) => {
            let separator = tables::separator(input.first_text(), SCHEMA.split(',').count());
            Columns::of(Header::of_names(SCHEMA.split(','), separator), &input.origin.path)?
        }
    };
    let Input { origin, reader, .. } = input;
    log.begin_table(None);
    let mut rows = Rows::new(reader, columns.header.separator);
    let (mut row, mut times) = (StringRecord::new(), TimeColumn::default());
    let (mut count, mut garbage, mut first) = (0_u64, 0_u64, None);
    loop {
        let taken = match rows.next(&mut row).map_err(|from| origin.failed(from))? {
            RowKind::End => break,
            RowKind::Garbage => {
                // The row is empty then, and would count as a blank one.
                row.push_field(tables::NO_TEXT);
                Err(tables::NO_TEXT)
            }
            RowKind::Text if !is_below => {
                is_below = columns.header.is(&row);
                continue;
            }
            RowKind::Text => take_row(&row, &columns, &mut times, log),
        };
        match taken {
            Err(_) if tables::is_blank(&row) || columns.header.is(&row) => continue,
            Err(why) => {
                let ((lines, why), text) = (tables::loss(&row, why), tables::shown(&row));
                (0..lines).for_each(|_| log.stats().count_garbage(&text, why));
                garbage += lines;
                count += lines;
                first.get_or_insert((text, why));
            }
            Ok(()) => {
                log.stats().rows += 1;
                count += 1;
            }
        }
    }
    match first {
        Some((found, why)) if garbage == count => {
            let (path, columns) = (origin.path, columns.header.shown());
            Err(Error::InventoryGarbage { path, found, columns, why, rows: count })
        }
        Some((found, why)) if is_most(garbage, count) => {
            Err(Error::MostGarbage { path: origin.path, garbage, lines: count, found, why })
        }
        _ => Ok(()),
    }
}

/// Adds the object of a row, or says why it is invalid. Former versions are only counted.
fn take_row(
    row: &StringRecord,
    columns: &Columns,
    times: &mut TimeColumn,
    log: &mut dyn Listings,
) -> Result<(), &'static str> {
    if !columns.header.fits(row) {
        return Err("it has not as many columns");
    }
    let of = |column: Option<usize>| column.map_or("", |column| row[column].trim());
    if of(columns.is_delete_marker).eq_ignore_ascii_case("true") {
        return Ok(());
    }
    let size = numbers::whole(&row[columns.size]);
    let size = size.map_err(|why| why.reason("its size is no whole number of bytes"))?;
    let size_bytes = size.ok_or("it tells no size")?;
    if size_bytes > SIZE_MAX {
        return Err("its size is more than any object has");
    }
    let class = Some(of(columns.class)).filter(|name| !name.is_empty());
    let written_s = match of(columns.written) {
        "" => None,
        text => {
            let at_s = times.read(text).ok().filter(|at_s| *at_s <= TIME_MAX_S);
            Some(at_s.ok_or("its LastModifiedDate is no time")?)
        }
    };
    let (bucket, key) = (row[columns.bucket].trim(), columns.header.text(row, columns.key));
    if bucket.is_empty() || key.is_empty() {
        return Err("it names no bucket or no key");
    }
    let key = &keys::decoded(key, Plus::Space);
    let listing = Listing { bucket, key, size_bytes, written_s, class, moved_s: None };
    match of(columns.is_latest).eq_ignore_ascii_case("false") {
        true => log.add_former(listing),
        false => log.add_current(listing),
    }
    Ok(())
}
