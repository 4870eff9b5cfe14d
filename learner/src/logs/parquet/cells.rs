//! The cells of one column of a Parquet file, each as the text that a CSV file would have.

use std::fmt::{Display, Write};

use parquet::basic::{ConvertedType, LogicalType, TimeUnit};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{ByteArray, DataType, FixedLenByteArray, Int96};
use parquet::errors::ParquetError;
use parquet::schema::types::ColumnDescriptor;
use vaultaire_proto::prices::calendar::DAY_S;

/// Longer decimal numbers do not fit into 128 bits.
const DECIMAL_BYTES_MAX: usize = 16;

pub struct Cells {
    values: Box<dyn Values>,
    meaning: Meaning,
    /// A cell has a value if its level is this one. Zero: all have, and there are no levels.
    level_max: i16,
    levels: Vec<i16>,
    next_level: usize,
    next_value: usize,
}

/// What a stored number stands for.
#[derive(Clone, Copy)]
enum Meaning {
    Itself,
    Time { per_s: i128 },
    Days,
    Decimal { places: i32 },
}

/// A batch of the values of a column, whatever their type.
trait Values {
    /// Returns the number of rows.
    fn decode(&mut self, rows: usize, levels: &mut Vec<i16>) -> Result<usize, ParquetError>;
    fn text<'a>(&'a self, at: usize, meaning: Meaning, number: &'a mut String) -> Option<&'a str>;
}

trait Value {
    /// `number` is room for a text that the value does not hold. None: it has no text.
    fn text<'a>(&'a self, meaning: Meaning, number: &'a mut String) -> Option<&'a str>;
}

struct Batch<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
}

impl Cells {
    pub fn new(reader: ColumnReader, column: &ColumnDescriptor) -> Self {
        let values = match reader {
            ColumnReader::BoolColumnReader(reader) => batch(reader),
            ColumnReader::Int32ColumnReader(reader) => batch(reader),
            ColumnReader::Int64ColumnReader(reader) => batch(reader),
            ColumnReader::Int96ColumnReader(reader) => batch(reader),
            ColumnReader::FloatColumnReader(reader) => batch(reader),
            ColumnReader::DoubleColumnReader(reader) => batch(reader),
            ColumnReader::ByteArrayColumnReader(reader) => batch(reader),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => batch(reader),
        };
        let (meaning, level_max) = (Meaning::of(column), column.max_def_level());
        Self { values, meaning, level_max, levels: Vec::new(), next_level: 0, next_value: 0 }
    }

    /// Replaces the batch by the next one, which has exactly so many rows.
    pub fn decode(&mut self, rows: usize) -> Result<(), ParquetError> {
        self.levels.clear();
        (self.next_level, self.next_value) = (0, 0);
        match self.values.decode(rows, &mut self.levels)? == rows {
            true => Ok(()),
            false => Err(ParquetError::General("a column ends before the last row".to_owned())),
        }
    }

    /// None: the cell is no text in UTF-8.
    pub fn next<'a>(&'a mut self, number: &'a mut String) -> Option<&'a str> {
        let level = self.levels.get(self.next_level);
        self.next_level += 1;
        if level.is_some_and(|level| *level != self.level_max) {
            return Some("");
        }
        self.next_value += 1;
        self.values.text(self.next_value - 1, self.meaning, number)
    }
}

impl Meaning {
    fn of(column: &ColumnDescriptor) -> Self {
        if let Some(LogicalType::Timestamp(time)) = column.logical_type_ref() {
            let per_s = match time.unit {
                TimeUnit::MILLIS => 1_000,
                TimeUnit::MICROS => 1_000_000,
                TimeUnit::NANOS => 1_000_000_000,
            };
            return Self::Time { per_s };
        }
        // Older writers know only these.
        match column.converted_type() {
            ConvertedType::TIMESTAMP_MILLIS => Self::Time { per_s: 1_000 },
            ConvertedType::TIMESTAMP_MICROS => Self::Time { per_s: 1_000_000 },
            ConvertedType::DATE => Self::Days,
            ConvertedType::DECIMAL => Self::Decimal { places: column.type_scale() },
            _ => Self::Itself,
        }
    }

    fn text(self, stored: i128, number: &mut String) -> Option<&str> {
        match self {
            Self::Itself => written(stored, number),
            Self::Time { per_s } => written(stored / per_s, number),
            Self::Days => written(stored * i128::from(DAY_S), number),
            Self::Decimal { places } => written(format_args!("{stored}e-{places}"), number),
        }
    }

    /// Decimal numbers have their most significant byte first, in two's complement.
    fn text_of_bytes<'a>(self, bytes: &'a [u8], number: &'a mut String) -> Option<&'a str> {
        let Self::Decimal { .. } = self else { return std::str::from_utf8(bytes).ok() };
        let mut all = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; DECIMAL_BYTES_MAX];
        all[DECIMAL_BYTES_MAX.checked_sub(bytes.len())?..].copy_from_slice(bytes);
        self.text(i128::from_be_bytes(all), number)
    }
}

fn batch<T: DataType<T: Value>>(reader: ColumnReaderImpl<T>) -> Box<dyn Values> {
    Box::new(Batch { reader, values: Vec::new() })
}

impl<T: DataType<T: Value>> Values for Batch<T> {
    fn decode(&mut self, rows: usize, levels: &mut Vec<i16>) -> Result<usize, ParquetError> {
        self.values.clear();
        Ok(self.reader.read_records(rows, Some(levels), None, &mut self.values)?.0)
    }

    fn text<'a>(&'a self, at: usize, meaning: Meaning, number: &'a mut String) -> Option<&'a str> {
        self.values.get(at)?.text(meaning, number)
    }
}

fn written(value: impl Display, number: &mut String) -> Option<&str> {
    number.clear();
    write!(number, "{value}").ok()?;
    Some(number)
}

impl Value for bool {
    fn text<'a>(&'a self, _: Meaning, _: &'a mut String) -> Option<&'a str> {
        Some(if *self { "true" } else { "false" })
    }
}

impl Value for i32 {
    fn text<'a>(&'a self, meaning: Meaning, number: &'a mut String) -> Option<&'a str> {
        meaning.text((*self).into(), number)
    }
}

impl Value for i64 {
    fn text<'a>(&'a self, meaning: Meaning, number: &'a mut String) -> Option<&'a str> {
        meaning.text((*self).into(), number)
    }
}

impl Value for Int96 {
    fn text<'a>(&'a self, _: Meaning, number: &'a mut String) -> Option<&'a str> {
        written(self.to_seconds(), number)
    }
}

impl Value for f32 {
    fn text<'a>(&'a self, _: Meaning, number: &'a mut String) -> Option<&'a str> {
        written(self, number)
    }
}

impl Value for f64 {
    fn text<'a>(&'a self, _: Meaning, number: &'a mut String) -> Option<&'a str> {
        written(self, number)
    }
}

impl Value for ByteArray {
    fn text<'a>(&'a self, meaning: Meaning, number: &'a mut String) -> Option<&'a str> {
        meaning.text_of_bytes(self.data(), number)
    }
}

impl Value for FixedLenByteArray {
    fn text<'a>(&'a self, meaning: Meaning, number: &'a mut String) -> Option<&'a str> {
        meaning.text_of_bytes(self.data(), number)
    }
}
