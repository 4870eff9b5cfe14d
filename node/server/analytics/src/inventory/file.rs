//! Builds one inventory file in memory: Parquet with snappy, or CSV with gzip, as AWS writes them.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use flate2::write::GzEncoder;
use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::parser::parse_message_type;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::url_encoded;
use vaultaire_proto::TimeMs;
use vaultaire_router::http_date::iso8601;

/// These two bound the memory of an inventory.
const FILE_BYTES: usize = 12 << 20;
const ROW_GROUP_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Column {
    /// The column's name in the manifest of CSV files.
    pub title: &'static str,
    pub name: &'static str,
    pub kind: ColumnKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    Text,
    Pairs,
    Number,
    Real,
    Flag,
    Time,
}

#[derive(Clone, Debug)]
pub enum Cell {
    Text(String),
    /// Written to files as a JSON object.
    Pairs(Vec<(String, String)>),
    Number(u64),
    Real(f64),
    Flag(bool),
    Time(TimeMs),
}

/// Whole rows, one after the other.
pub type Cells = Vec<Option<Cell>>;

#[derive(Clone, Debug)]
pub struct TableFormat {
    pub columns: Vec<Column>,
    pub is_csv: bool,
}

pub struct TableFile {
    columns: Vec<Column>,
    encoder: Encoder,
}

enum Encoder {
    Csv(Box<GzEncoder<Vec<u8>>>),
    Parquet(Box<SerializedFileWriter<Vec<u8>>>, Vec<ColumnValues>),
}

/// One column of the row group that is being filled.
#[derive(Default)]
struct ColumnValues {
    /// For each row, 1 if it has a value.
    levels: Vec<i16>,
    /// The bits of each value, or the length of each text.
    words: Vec<u64>,
    texts: Vec<u8>,
}

impl TableFormat {
    /// The format's name in a manifest, and its file extension.
    pub fn names(&self) -> (&'static str, &'static str) {
        if self.is_csv { ("CSV", "csv.gz") } else { ("Parquet", "parquet") }
    }

    /// The schema, as a manifest states it.
    pub fn schema(&self) -> String {
        if self.is_csv {
            return Vec::from_iter(self.columns.iter().map(|column| column.title)).join(", ");
        }
        let fields = self.columns.iter().map(|Column { name, kind, .. }| {
            let (stored, meaning) = match kind {
                ColumnKind::Text | ColumnKind::Pairs => ("binary", " (STRING)"),
                ColumnKind::Number => ("int64", ""),
                ColumnKind::Real => ("double", ""),
                ColumnKind::Flag => ("boolean", ""),
                ColumnKind::Time => ("int64", " (TIMESTAMP(MILLIS,true))"),
            };
            let presence = if ["bucket", "key"].contains(name) { "required" } else { "optional" };
            format!("{presence} {stored} {name}{meaning}; ")
        });
        format!("message s3.inventory {{ {}}}", String::from_iter(fields))
    }

    pub fn new_file(&self) -> Result<TableFile, Error> {
        let room = Vec::with_capacity(FILE_BYTES + ROW_GROUP_BYTES);
        let encoder = if self.is_csv {
            Encoder::Csv(Box::new(GzEncoder::new(room, flate2::Compression::fast())))
        } else {
            let schema = parse_message_type(&self.schema()).map_err(failed)?;
            // A column whose values rarely repeat abandons dictionary encoding early.
            let properties = WriterProperties::builder()
                .set_compression(Compression::SNAPPY)
                .set_dictionary_page_size_limit(64 << 10);
            let writer =
                SerializedFileWriter::new(room, Arc::new(schema), Arc::new(properties.build()))
                    .map_err(failed)?;
            Encoder::Parquet(
                Box::new(writer),
                self.columns.iter().map(|_| ColumnValues::default()).collect(),
            )
        };
        Ok(TableFile { columns: self.columns.clone(), encoder })
    }
}

impl TableFile {
    /// Returns whether the file is large enough now.
    pub fn add(&mut self, cells: &Cells) -> Result<bool, Error> {
        let rows = cells.chunks(self.columns.len());
        match &mut self.encoder {
            Encoder::Csv(file) => {
                let lines = rows.map(|row| {
                    Vec::from_iter(self.columns.iter().zip(row).map(csv_field)).join(",") + "\n"
                });
                file.write_all(String::from_iter(lines).as_bytes()).map_err(failed)?;
                Ok(file.get_ref().len() >= FILE_BYTES)
            }
            Encoder::Parquet(file, group) => {
                rows.for_each(|row| {
                    group.iter_mut().zip(row).for_each(|(values, cell)| values.push(cell.as_ref()))
                });
                if group.iter().map(ColumnValues::size_bytes).sum::<usize>() >= ROW_GROUP_BYTES {
                    write_group(file, &self.columns, group).map_err(failed)?;
                }
                Ok(file.bytes_written() >= FILE_BYTES)
            }
        }
    }

    pub fn finish(&mut self) -> Result<Bytes, Error> {
        let written = match &mut self.encoder {
            Encoder::Csv(file) => {
                file.try_finish().map_err(failed)?;
                file.get_mut()
            }
            Encoder::Parquet(file, group) => {
                write_group(file, &self.columns, group)
                    .and_then(|()| file.finish())
                    .map_err(failed)?;
                file.inner_mut()
            }
        };
        Ok(std::mem::take(written).into())
    }
}

impl ColumnValues {
    fn push(&mut self, cell: Option<&Cell>) {
        let mut text = |text: &str| {
            self.texts.extend_from_slice(text.as_bytes());
            text.len() as u64
        };
        self.levels.push(cell.is_some().into());
        self.words.extend(cell.map(|cell| match cell {
            Cell::Text(own) => text(own),
            Cell::Pairs(pairs) => text(&json_of(pairs)),
            Cell::Number(number) | Cell::Time(TimeMs(number)) => *number,
            Cell::Real(real) => real.to_bits(),
            Cell::Flag(flag) => u64::from(*flag),
        }));
    }

    fn size_bytes(&self) -> usize {
        size_of_val(&*self.levels) + size_of_val(&*self.words) + self.texts.len()
    }

    fn write(
        self,
        kind: ColumnKind,
        mut writer: SerializedColumnWriter<'_>,
    ) -> Result<(), ParquetError> {
        let (levels, words, mut texts) =
            (Some(&*self.levels), self.words.into_iter(), Bytes::from(self.texts));
        match kind {
            ColumnKind::Text | ColumnKind::Pairs => {
                let values = Vec::from_iter(
                    words.map(|length| ByteArray::from(texts.split_to(length as usize))),
                );
                writer.typed::<ByteArrayType>().write_batch(&values, levels, None)
            }
            ColumnKind::Number | ColumnKind::Time => writer.typed::<Int64Type>().write_batch(
                &Vec::from_iter(words.map(u64::cast_signed)),
                levels,
                None,
            ),
            ColumnKind::Real => writer.typed::<DoubleType>().write_batch(
                &Vec::from_iter(words.map(f64::from_bits)),
                levels,
                None,
            ),
            ColumnKind::Flag => writer.typed::<BoolType>().write_batch(
                &Vec::from_iter(words.map(|word| word == 1)),
                levels,
                None,
            ),
        }?;
        writer.close()
    }
}

fn write_group(
    file: &mut SerializedFileWriter<Vec<u8>>,
    columns: &[Column],
    group: &mut [ColumnValues],
) -> Result<(), ParquetError> {
    if group.iter().all(|values| values.levels.is_empty()) {
        return Ok(());
    }
    let mut rows = file.next_row_group()?;
    for (column, values) in columns.iter().zip(group) {
        let writer = rows.next_column()?.expect("the schema was made of these columns");
        std::mem::take(values).write(column.kind, writer)?;
    }
    rows.close().map(drop)
}

/// Keys are encoded as in a URL. So is the first letter of any text that a spreadsheet would take for a formula.
fn csv_field((column, cell): (&Column, &Option<Cell>)) -> String {
    let mut text = match cell {
        None => String::new(),
        Some(Cell::Text(key)) if column.name == "key" => url_encoded(key),
        Some(Cell::Text(text)) => text.clone(),
        Some(Cell::Pairs(pairs)) => json_of(pairs),
        Some(Cell::Number(number)) => number.to_string(),
        Some(Cell::Real(real)) => real.to_string(),
        Some(Cell::Flag(flag)) => flag.to_string(),
        Some(Cell::Time(time)) => iso8601(*time),
    };
    if let Some(first) = text.bytes().next().filter(|first| b"=+-@\t\r".contains(first)) {
        text.replace_range(..1, &format!("%{first:02X}"));
    }
    format!("\"{}\"", text.replace('"', "\"\""))
}

fn json_of(pairs: &[(String, String)]) -> String {
    json!(BTreeMap::from_iter(pairs.iter().cloned())).to_string()
}

fn failed(error: impl ToString) -> Error {
    Error::engine("the file of an inventory", error)
}
