//! Reads the rows of one data file (table) of an inventory, in CSV or Parquet. `columns` interprets them.

use std::path::Path;

use csv::StringRecord;

use crate::error::Error;
use crate::logs::input::{Input, Origin};
use crate::logs::inventory::columns::{self, Columns, Keys};
use crate::logs::inventory::tally::Tally;
use crate::logs::listings::Listings;
use crate::logs::parquet::ParquetRows;
use crate::logs::tables::{self, Header, RowKind, Rows};

/// The columns of a table without manifest and header.
const SCHEMA: &str = "Bucket, Key, Size";

/// What is known of a table before it is opened.
#[derive(Debug, Default)]
pub struct Context<'a> {
    /// For a table that names none.
    pub bucket: Option<&'a str>,
    pub listed_s: Option<u64>,
    /// The columns of a text that has no header, as its manifest names them.
    pub schema: Option<Header>,
}

pub fn read_text(input: Input, context: &Context<'_>, log: &mut dyn Listings) -> Result<(), Error> {
    let text = input.first_text();
    // If a manifest names the columns, only a complete header counts, since an object may be named `key`.
    let found = columns::header(text);
    let found = found.filter(|header| context.schema.is_none() || columns::is_whole(header));
    let mut is_below = found.is_none();
    let header = found.or_else(|| context.schema.clone()).unwrap_or_else(|| {
        Header::of_names(SCHEMA.split(','), tables::separator(text, SCHEMA.split(',').count()))
    });
    let mut columns =
        Columns::of(header.clone(), Keys::Encoded, context.bucket, &input.origin.path)?;
    columns.preview(text);

    let Input { origin, reader, .. } = input;
    let mut rows = Rows::new(reader, header.separator);
    let mut next = |row: &mut StringRecord| loop {
        match rows.next(row).map_err(|source| origin.failed(source))? {
            RowKind::Text if !is_below => is_below = header.is(row),
            kind => return Ok(kind),
        }
    };
    read_rows(&origin, columns, context, &mut next, log)
}

pub fn read_parquet(
    path: &Path,
    origin: &Origin,
    context: &Context<'_>,
    log: &mut dyn Listings,
) -> Result<(), Error> {
    let mut rows = ParquetRows::open(path, origin)?;
    let columns = Columns::of(rows.header().clone(), Keys::Plain, context.bucket, &origin.path)?;
    rows.select(columns.used());
    read_rows(origin, columns, context, &mut |row| rows.next(row), log)
}

fn read_rows(
    origin: &Origin,
    mut columns: Columns<'_>,
    context: &Context<'_>,
    next: &mut dyn FnMut(&mut StringRecord) -> Result<RowKind, Error>,
    log: &mut dyn Listings,
) -> Result<(), Error> {
    if let Some(provider) = columns.provider {
        log.stats().set_provider(provider);
    }
    log.begin_table(context.listed_s);
    let (mut row, mut tally) = (StringRecord::new(), Tally::default());
    loop {
        match next(&mut row)? {
            RowKind::End => return tally.finish(origin.path.clone(), columns.header.shown()),
            RowKind::Garbage => tally.count_garbage(tables::NO_TEXT, tables::NO_TEXT, log),
            RowKind::Text => match columns.take(&row, log) {
                Ok(()) => tally.count_row(log),
                // Files that were joined have several headers.
                Err(_) if tables::is_blank(&row) || columns.header.is(&row) => {}
                Err(why) => {
                    let ((lines, why), text) = (tables::loss(&row, why), tables::shown(&row));
                    (0..lines).for_each(|_| tally.count_garbage(&text, why, log));
                }
            },
        }
        log.check_room()?;
    }
}
