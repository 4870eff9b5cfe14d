//! Reads a Parquet file as a table of text, so that the same code can interpret Parquet and CSV. Only the wanted
//! columns are decoded, a batch of rows at a time. Lists and maps are not read.

mod cells;

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use csv::StringRecord;
use parquet::basic::CompressionCodec;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, SerializedFileReader};

use crate::error::Error;
use crate::logs::input::{Input, Origin};
use crate::logs::parquet::cells::Cells;
use crate::logs::tables::{Header, RowKind};

/// The first bytes of every Parquet file.
const MAGIC: &[u8] = b"PAR1";

/// How many rows are decoded at a time.
const BATCH_ROWS_MAX: usize = 4_096;

pub struct ParquetRows {
    path: String,
    file: SerializedFileReader<File>,
    header: Header,
    is_wanted: Vec<bool>,
    /// The cells of the present group of rows, for each column that is wanted.
    columns: Vec<Option<Cells>>,
    next_group: usize,
    /// The rows of the group that are not decoded yet.
    group_rows: usize,
    /// The rows of the batch that are not handed out yet.
    batch_rows: usize,
    number: String,
}

pub fn is_parquet(input: &Input) -> bool {
    input.beginning.starts_with(MAGIC)
}

impl ParquetRows {
    pub fn open(path: &Path, origin: &Origin) -> Result<Self, Error> {
        let shown = origin.path.clone();
        if origin.is_compressed {
            return Err(Error::Packed { path: shown, program: "gunzip" });
        }
        let file = File::open(path).map_err(|source| origin.failed(source))?;
        let file = guarded(&shown, || SerializedFileReader::new(file))?;
        let schema = file.metadata().file_metadata().schema_descr();
        let names = schema.columns().iter().map(|column| match column.max_rep_level() {
            0 => column.path().string(),
            // Under this name no reader asks for it.
            _ => format!("{}[]", column.path().string()),
        });
        let names: Vec<String> = names.collect();
        Ok(Self {
            path: shown,
            file,
            header: Header::of_names(names.iter().map(String::as_str), b','),
            is_wanted: vec![false; names.len()],
            columns: Vec::new(),
            next_group: 0,
            group_rows: 0,
            batch_rows: 0,
            number: String::new(),
        })
    }

    /// Fields of a structure are named as `service.description`.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Must come before the first row. All other columns are empty in every row.
    pub fn select(&mut self, columns: impl Iterator<Item = usize>) {
        columns.for_each(|column| self.is_wanted[column] = true);
    }

    /// Times and dates come as seconds since 1970, and nulls as empty texts.
    pub fn next(&mut self, row: &mut StringRecord) -> Result<RowKind, Error> {
        row.clear();
        if self.batch_rows == 0 && !self.decode_batch()? {
            return Ok(RowKind::End);
        }
        self.batch_rows -= 1;
        let mut kind = RowKind::Text;
        for column in &mut self.columns {
            match column.as_mut().map_or(Some(""), |cells| cells.next(&mut self.number)) {
                Some(text) => row.push_field(text),
                None => kind = RowKind::Garbage,
            }
        }
        if kind == RowKind::Garbage {
            row.clear();
        }
        Ok(kind)
    }

    /// Returns whether there was one.
    fn decode_batch(&mut self) -> Result<bool, Error> {
        while self.group_rows == 0 {
            // Without any column, nothing would check the number of rows that the file claims.
            if self.next_group == self.file.num_row_groups() || !self.is_wanted.contains(&true) {
                return Ok(false);
            }
            self.begin_group()?;
        }
        let rows = self.group_rows.min(BATCH_ROWS_MAX);
        let mut columns = self.columns.iter_mut().flatten();
        guarded(&self.path, || columns.try_for_each(|cells| cells.decode(rows)))?;
        self.group_rows -= rows;
        self.batch_rows = rows;
        Ok(true)
    }

    fn begin_group(&mut self) -> Result<(), Error> {
        let group = guarded(&self.path, || self.file.get_row_group(self.next_group))?;
        self.columns.clear();
        for (place, is_wanted) in self.is_wanted.iter().enumerate() {
            if !is_wanted {
                self.columns.push(None);
                continue;
            }
            let chunk = guarded(&self.path, || Ok(group.metadata().column(place)))?;
            let codec = chunk.compression_codec();
            if !is_built(codec) {
                let (path, codec) = (self.path.clone(), format!("{codec:?}"));
                return Err(Error::ParquetCodec { path, codec });
            }
            let reader = guarded(&self.path, || group.get_column_reader(place))?;
            self.columns.push(Some(Cells::new(reader, chunk.column_descr())));
        }
        let rows = || usize::try_from(group.metadata().num_rows()).map_err(ParquetError::from);
        self.group_rows = guarded(&self.path, rows)?;
        self.next_group += 1;
        Ok(())
    }
}

fn is_built(codec: CompressionCodec) -> bool {
    [CompressionCodec::UNCOMPRESSED, CompressionCodec::SNAPPY, CompressionCodec::GZIP]
        .contains(&codec)
}

/// The library panics at some kinds of damage. Its state does not matter then, as reading ends with
/// the first error.
fn guarded<T>(path: &str, read: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Error> {
    let why = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "its parts contradict each other".to_owned(),
    };
    Err(Error::Parquet { path: path.to_owned(), why })
}
