//! Streams the rows of one file of a provider's billing export: a table in CSV or Parquet, or JSON lines.

use std::borrow::Cow;
use std::path::Path;

use csv::StringRecord;
use serde_json::Value;

use crate::error::Error;
use crate::invoice::columns::{Columns, FIELDS, GOOGLE, MARKS, Row};
use crate::invoice::google;
use crate::invoice::sums::{FileSums, Reports};
use crate::logs::input::{FileOpener, Input, Origin};
use crate::logs::lines::{self, Line};
use crate::logs::parquet::{ParquetRows, is_parquet};
use crate::logs::tables::{self, Header, RowKind, Rows, TITLE_LINES_MAX};
use crate::provider::Provider;

/// The first bytes of a ZIP archive, as which AWS delivers reports on request.
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";

/// Returns whether the file is a bill. An export's folder also contains manifests and other files.
pub fn read(path: &Path, reports: &mut Reports<'_>) -> Result<bool, Error> {
    let input = FileOpener::new(|_| {}).open(path)?;
    let mut sums = reports.begin_file(path);
    let provider = if is_parquet(&input) {
        read_parquet(path, &input.origin, &mut sums)?
    } else if input.beginning.starts_with(ZIP_MAGIC) {
        return Err(Error::Packed { path: input.origin.path, program: "unzip" });
    } else if input.first_text().trim_start().starts_with(['{', '[']) {
        read_json_lines(input, &mut sums)?
    } else {
        read_text(input, &mut sums)?
    };
    provider.map_or(Ok(false), |provider| reports.end_file(provider, sums).map(|()| true))
}

fn read_parquet(
    path: &Path,
    origin: &Origin,
    sums: &mut FileSums<'_>,
) -> Result<Option<Provider>, Error> {
    let mut rows = ParquetRows::open(path, origin)?;
    let header = rows.header().clone();
    let Some(columns) = Columns::of(&header, &origin.path)? else { return Ok(None) };
    rows.select(columns.places.into_iter().flatten());
    read_rows(&header, &columns, &mut |record| rows.next(record), sums)
}

fn read_text(input: Input, sums: &mut FileSums<'_>) -> Result<Option<Provider>, Error> {
    let found = MARKS.iter().find_map(|(mark, _)| Header::find(input.first_text(), &[mark]));
    let Some(Header { separator, .. }) = found else { return Ok(None) };
    let Input { origin, reader, .. } = input;
    let mut rows = Rows::new(reader, separator);
    let mut next =
        |record: &mut StringRecord| rows.next(record).map_err(|from| origin.failed(from));
    let mut record = StringRecord::new();
    // With a column for each tag, the header can be longer than the beginning that it was found in.
    for _ in 0..=TITLE_LINES_MAX {
        next(&mut record)?;
        let header = Header::of_names(record.iter(), separator);
        if let Some(columns) = Columns::of(&header, &origin.path)? {
            return read_rows(&header, &columns, &mut next, sums);
        }
    }
    Ok(None)
}

/// An unreadable row is an error, because a bill with missing rows would lead to a wrong explanation of a difference.
fn read_rows(
    header: &Header,
    columns: &Columns,
    next: &mut dyn FnMut(&mut StringRecord) -> Result<RowKind, Error>,
    sums: &mut FileSums<'_>,
) -> Result<Option<Provider>, Error> {
    let (provider, separator) = (columns.provider, header.separator);
    let mut record = StringRecord::new();
    loop {
        let kind = next(&mut record)?;
        sums.count_row();
        match kind {
            RowKind::End => return Ok(Some(provider)),
            RowKind::Garbage => return Err(sums.refusal(tables::NO_TEXT)),
            RowKind::Text if header.fits(&record) => {
                let texts = columns.places.map(|place| place.map_or("", |place| &record[place]));
                sums.add(&Row { provider, texts, separator })?;
            }
            RowKind::Text if tables::is_blank(&record) => {}
            RowKind::Text => return Err(sums.refusal("its column count differs from the header")),
        }
    }
}

/// Only Google's export uses JSON lines.
fn read_json_lines(input: Input, sums: &mut FileSums<'_>) -> Result<Option<Provider>, Error> {
    let first = input.first_text().trim_start().lines().next().unwrap_or_default();
    if !first.starts_with('{') || !first.contains("\"usage_start_time\"") {
        return Ok(None);
    }
    let Input { origin, mut reader, .. } = input;
    let mut buffer = Vec::new();
    loop {
        let kind = lines::next(&mut reader, &mut buffer).map_err(|source| origin.failed(source))?;
        let line = String::from_utf8_lossy(&buffer);
        sums.count_row();
        match kind {
            Line::End => return Ok(Some(Provider::Google)),
            Line::TooLong => return Err(sums.refusal("it is too long")),
            Line::Text if line.trim().is_empty() => {}
            // Most rows are for other services, and need not be parsed.
            Line::Text if line.trim_end().ends_with('}') && !line.contains(google::SERVICE) => {}
            Line::Text => match serde_json::from_str(&line) {
                Ok(record) => add_record(&record, sums)?,
                Err(_) => return Err(sums.refusal("it is not a complete JSON record")),
            },
        }
    }
}

fn add_record(record: &Value, sums: &mut FileSums<'_>) -> Result<(), Error> {
    let mut texts: [Cow<'_, str>; FIELDS] = Default::default();
    for (field, names) in GOOGLE {
        let nested = |name: &str| name.split('.').try_fold(record, |value, part| value.get(part));
        let find = |name: &&str| text(nested(name).or_else(|| record.get(name.replace('.', "_")))?);
        texts[*field as usize] = names.iter().find_map(find).unwrap_or_default();
    }
    let texts = texts.each_ref().map(|text| &**text);
    sums.add(&Row { provider: Provider::Google, texts, separator: b',' })
}

fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        Value::Number(number) => Some(number.to_string().into()),
        // The only list that is read is that of credits.
        Value::Array(credits) => {
            let amount = |credit: &Value| text(credit.get("amount")?)?.parse::<f64>().ok();
            Some(credits.iter().filter_map(amount).sum::<f64>().to_string().into())
        }
        Value::Null | Value::Bool(_) | Value::Object(_) => None,
    }
}
