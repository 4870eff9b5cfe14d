//! Reads the records of JSON logs, however they are held together: one a line, one after the other,
//! in a list, or in a document such as `{"Records": [...]}`. Only one record at a time is in memory,
//! and its size is limited.

pub mod fields;

use std::cell::Cell;
use std::fmt;
use std::io::BufReader;
use std::marker::PhantomData;
use std::rc::Rc;

use serde::de::{DeserializeOwned, DeserializeSeed, Error as _, IgnoredAny, MapAccess};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::error::Error;
use crate::logs::bounded::{BoundedReader, RECORD_BYTES_MAX};
use crate::logs::builder::LogBuilder;
use crate::logs::input::{Input, PROGRESS_LINES};
use crate::logs::lines::{self, Line};

/// A record of a JSON log, which describes one request.
pub trait LogRecord: DeserializeOwned {
    /// The name of the format in messages.
    const KIND: &'static str;

    /// Adds the request to the log, or says why it is invalid. `line` is its number in the file.
    fn add_to(&self, log: &mut LogBuilder, line: u64) -> Result<(), &'static str>;

    /// A short description for messages.
    fn summary(&self) -> String;
}

/// Reads one file. `report` is called now and then.
pub fn read_into<R: LogRecord>(
    file: Input,
    log: &mut LogBuilder,
    report: &mut dyn FnMut(),
) -> Result<(), Error> {
    log.begin_file(&file.origin.path);
    let is_lines = has_a_record_a_line(file.first_text());
    let records = Records { log, report, number: 0, record: PhantomData::<R> };
    if is_lines { records.read_lines(file) } else { records.read_document(file) }
}

/// Whether the first line is a record, and not the beginning or the whole of a document.
fn has_a_record_a_line(beginning: &str) -> bool {
    #[derive(Deserialize)]
    struct Document {
        #[serde(rename = "Records", alias = "records")]
        records: Option<IgnoredAny>,
    }
    let first = beginning.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    serde_json::from_str::<Document>(without_time(first)).is_ok_and(|line| line.records.is_none())
}

/// An export of CloudWatch has the time before each record.
fn without_time(line: &str) -> &str {
    match line.split_once(' ') {
        Some((time, rest)) if !time.contains(['{', '[', '"']) => rest,
        _ => line,
    }
}

struct Records<'a, R> {
    log: &'a mut LogBuilder,
    report: &'a mut dyn FnMut(),
    number: u64,
    record: PhantomData<R>,
}

impl<R: LogRecord> Records<'_, R> {
    /// Lines that cannot be read are counted and skipped.
    fn read_lines(mut self, file: Input) -> Result<(), Error> {
        let Input { origin, mut reader, .. } = file;
        let mut buffer = Vec::new();
        loop {
            let line = lines::next(&mut reader, &mut buffer);
            let text = String::from_utf8_lossy(&buffer);
            match line.map_err(|source| origin.failed(source))? {
                Line::End => return Ok(()),
                Line::TooLong => {
                    self.number += 1;
                    self.log.count_garbage(&text, "it is too long");
                }
                Line::Text if text.trim().is_empty() => self.number += 1,
                Line::Text => match serde_json::from_str::<R>(without_time(text.trim())) {
                    Ok(record) => self.take(&record),
                    Err(_) => {
                        self.number += 1;
                        self.log.count_garbage(&text, "it is not a complete JSON record");
                    }
                },
            }
            self.log.check_room()?;
        }
    }

    fn read_document(mut self, file: Input) -> Result<(), Error> {
        let Input { origin, reader, .. } = file;
        let allowance = Rc::new(Cell::new(RECORD_BYTES_MAX));
        let bounded = BoundedReader { reader, allowance: Rc::clone(&allowance) };
        let mut json = serde_json::Deserializer::from_reader(BufReader::new(bounded));
        loop {
            let document = Document { records: &mut self, allowance: &allowance };
            let read = json.deserialize_any(document);
            self.log.check_room()?;
            // Several documents may follow each other, as when files were joined.
            let end = read.and_then(|()| match json.end() {
                Err(error) if error.is_syntax() => Ok(false),
                end => end.map(|()| true),
            });
            if end.map_err(|source| origin.json_failed(R::KIND, source))? {
                return Ok(());
            }
        }
    }

    fn take(&mut self, record: &R) {
        self.number += 1;
        if let Err(why) = record.add_to(self.log, self.number) {
            self.log.count_garbage(&record.summary(), why);
        }
        if self.log.stats.lines.is_multiple_of(PROGRESS_LINES) {
            (self.report)();
        }
    }
}

/// A record, a list of records, or an object with such a list.
struct Document<'a, 'b, R> {
    records: &'a mut Records<'b, R>,
    /// How many bytes the present record may still have.
    allowance: &'a Cell<u64>,
}

impl<'de, R: LogRecord> Visitor<'de> for Document<'_, '_, R> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(record) = list.next_element()? {
            self.allowance.set(RECORD_BYTES_MAX);
            self.records.take(&record);
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            if name.eq_ignore_ascii_case("records") {
                map.next_value_seed(self)?;
                while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                return Ok(());
            }
            fields.insert(name, map.next_value()?);
        }
        let record = R::deserialize(Value::Object(fields)).map_err(A::Error::custom)?;
        self.allowance.set(RECORD_BYTES_MAX);
        self.records.take(&record);
        Ok(())
    }
}

impl<'de, R: LogRecord> DeserializeSeed<'de> for Document<'_, '_, R> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}
