//! Reads a log in our own format, a table with the columns `timestamp`, `bucket`, `key`, `operation`,
//! `size` and `bytes`, in any order and among others. Invalid lines are counted and skipped.

use std::io::{self, BufRead, BufReader, Write};

use csv::StringRecord;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::duplicates::RequestId;
use crate::logs::input::Input;
use crate::logs::numbers::NumberFormat;
use crate::logs::tables::{self, Header};
use crate::logs::times::TimeColumn;

pub const HEADER: &str = "timestamp,bucket,key,operation,size,bytes";

/// The columns that a table cannot do without. Sizes may come from an inventory.
pub const COLUMNS_NEEDED: [&str; 4] = ["timestamp", "bucket", "key", "operation"];

/// Makes a compressed table of some lines, with the header.
pub fn compress_table(lines: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    writeln!(encoder, "{HEADER}")?;
    encoder.write_all(lines)?;
    encoder.finish()
}

pub fn join_tables(files: &[u8]) -> io::Result<Vec<u8>> {
    let mut reader = BufReader::new(MultiGzDecoder::new(files));
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    writeln!(encoder, "{HEADER}")?;
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line)? > 0 {
        if !line.starts_with(HEADER.as_bytes()) {
            encoder.write_all(&line)?;
        }
        line.clear();
    }
    encoder.finish()
}

/// Returns the lines of such a table that `select` keeps. It receives each line's time and bucket, and returns the
/// bucket name to write. None: no line was kept.
pub fn select_lines(
    table: &[u8],
    select: &dyn Fn(u64, &str) -> Option<String>,
) -> io::Result<Option<Vec<u8>>> {
    let (mut reader, mut line, mut kept) =
        (BufReader::new(MultiGzDecoder::new(table)), String::new(), String::new());
    while reader.read_line(&mut line)? > 0 {
        // A key may hold line breaks between its quotes.
        if line.matches('"').count() % 2 == 1 {
            continue;
        }
        let mut fields = line.splitn(3, ',');
        if let (Some(Ok(at_s)), Some(bucket), Some(rest)) =
            (fields.next().map(str::parse), fields.next(), fields.next())
            && let Some(bucket) = select(at_s, bucket)
        {
            kept += &format!("{at_s},{bucket},{rest}");
        }
        line.clear();
    }
    (!kept.is_empty()).then(|| compress_table(kept.as_bytes())).transpose()
}

/// The indexes of the columns.
#[derive(Clone, Copy, Debug)]
struct Columns {
    at: usize,
    bucket: usize,
    key: usize,
    operation: usize,
    size: Option<usize>,
    sent: Option<usize>,
}

impl Columns {
    fn of(header: &Header) -> Option<Self> {
        let [at, bucket, key, operation] = COLUMNS_NEEDED.map(|name| header.column(name));
        Some(Self {
            at: at?,
            bucket: bucket?,
            key: key?,
            operation: operation?,
            size: header.column("size"),
            sent: header.column("bytes"),
        })
    }
}

/// Reads one file. `report` is called now and then.
pub fn read_into(
    file: Input,
    header: &Header,
    log: &mut LogBuilder,
    report: &mut dyn FnMut(),
) -> Result<(), Error> {
    let Some(columns) = Columns::of(header) else {
        let (path, found) = (file.origin.path, header.shown());
        return Err(Error::Header { path, found, wanted: HEADER });
    };
    let mut times = TimeColumn::default();
    let mut formats = [columns.size, columns.sent]
        .map(|column| tables::number_format(file.first_text(), header, column));
    tables::read_rows(file, header, log, report, &mut |row, log| {
        log.add_access(parsed(row, (header, columns), &mut times, &mut formats)?)
    })
}

fn parsed<'a>(
    row: &'a StringRecord,
    (header, columns): (&Header, Columns),
    times: &mut TimeColumn,
    [size_format, sent_format]: &mut [NumberFormat; 2],
) -> Result<ParsedAccess<'a>, &'static str> {
    let at_s = times.read(&row[columns.at])?;
    let operation = match row[columns.operation].trim() {
        name if name.eq_ignore_ascii_case("PUT") => LoggedOperation::Put,
        name if name.eq_ignore_ascii_case("GET") => LoggedOperation::Get,
        name if name.eq_ignore_ascii_case("DELETE") => LoggedOperation::Delete,
        _ => return Err("its operation is not PUT, GET or DELETE"),
    };
    let field = |column: Option<usize>| column.map_or("", |column| &row[column]);
    let size_bytes = size_format
        .read(field(columns.size))
        .map_err(|why| why.reason("its size is not an integer"))?;
    let sent_bytes = sent_format
        .read(field(columns.sent))
        .map_err(|why| why.reason("its byte count is not an integer"))?;
    Ok(ParsedAccess {
        at_s,
        bucket: row[columns.bucket].trim(),
        key: header.text(row, columns.key),
        operation,
        size_bytes,
        sent_bytes,
        is_part: false,
        is_server_side: false,
        is_inside: false,
        request: RequestId::default(),
        line: row.position().map_or(0, csv::Position::line),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_line_is_selected_whole_whatever_its_key_holds() {
        let odd = "\"a\"\"\n7,other,\",GET,1,1\n";
        let table = compress_table(
            format!("5,old,\"x\",GET,1,1\n6,old,{odd}7,other,\"y\",GET,1,1\n").as_bytes(),
        )
        .unwrap();
        let select = |at_s, bucket: &str| (at_s > 5 && bucket == "old").then(|| "new".to_owned());
        let selected = select_lines(&table, &select).unwrap().unwrap();
        let text = io::read_to_string(MultiGzDecoder::new(&selected[..])).unwrap();
        assert_eq!(text, format!("{HEADER}\n6,new,{odd}"));
        assert_eq!(select_lines(&table, &|_, _| None).unwrap(), None);
    }
}
