//! Reads the output of `aws s3api list-objects-v2` and `list-object-versions`: one document, several
//! pages one after the other, or the bare list that `--query Contents` leaves. Only one object at a
//! time is in memory.

use std::cell::Cell;
use std::fmt;
use std::io::BufReader;
use std::rc::Rc;

use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::error::Error;
use crate::logs::bounded::{BoundedReader, RECORD_BYTES_MAX};
use crate::logs::input::Input;
use crate::logs::inventory::columns::possible_size;
use crate::logs::inventory::tally::Tally;
use crate::logs::listings::{Listing, Listings, VersionFields};
use crate::logs::{TIME_MAX_S, times};

const KIND: &str = "a listing of `aws s3api`";

/// A listing has one of these near its beginning, even if it is empty, and a manifest has none.
const MARKS: [&str; 6] = [
    "\"Contents\"",
    "\"Versions\"",
    "\"DeleteMarkers\"",
    "\"CommonPrefixes\"",
    "\"RequestCharged\"",
    "\"KeyCount\"",
];

/// The fields of a page.
#[derive(Deserialize)]
#[serde(field_identifier)]
enum Part {
    #[serde(alias = "Versions")]
    Contents,
    DeleteMarkers,
    CommonPrefixes,
    #[serde(alias = "NextContinuationToken", alias = "NextMarker", alias = "NextKeyMarker")]
    NextToken,
    IsTruncated,
    #[serde(other)]
    Other,
}

/// The fields of an object.
#[derive(Deserialize)]
#[serde(field_identifier)]
enum Field {
    Key,
    Size,
    LastModified,
    StorageClass,
    IsLatest,
    VersionId,
    #[serde(other)]
    Other,
}

/// One object. Its texts are filled again for the next one.
#[derive(Default)]
struct Entry {
    key: String,
    size_bytes: Option<u64>,
    written: String,
    class: String,
    is_latest: Option<bool>,
    version: String,
}

struct Reader<'a> {
    bucket: &'a str,
    log: &'a mut dyn Listings,
    /// How many bytes the present object may still have.
    allowance: Rc<Cell<u64>>,
    entry: Entry,
    tally: Tally,
    /// The part of the page that is being read.
    part: Part,
    has_folders: bool,
    /// Whether the last page says that more follow.
    is_cut: bool,
    /// Why a row could not be kept. The parser passes on errors of its own type only.
    storage_error: Option<Error>,
}

pub fn is_one(beginning: &str) -> bool {
    match beginning.trim_start().split_at_checked(1) {
        Some(("{", rest)) => MARKS.iter().any(|mark| rest.contains(mark)),
        Some(("[", rest)) => rest.trim_start().starts_with('{') && rest.contains("\"Key\""),
        _ => false,
    }
}

pub fn read(input: Input, bucket: &str, log: &mut dyn Listings) -> Result<(), Error> {
    let Input { origin, reader, .. } = input;
    log.begin_table(None);
    let allowance = Rc::new(Cell::new(RECORD_BYTES_MAX));
    let bounded = BoundedReader { reader, allowance: Rc::clone(&allowance) };
    let mut json = serde_json::Deserializer::from_reader(BufReader::new(bounded));
    let (entry, tally, has_folders, is_cut, storage_error) = Default::default();
    let part = Part::Contents;
    let mut reader =
        Reader { bucket, log, allowance, entry, tally, part, has_folders, is_cut, storage_error };
    loop {
        reader.part = Part::Contents;
        let is_last = json.deserialize_any(&mut reader).and_then(|()| match json.end() {
            Err(error) if error.is_syntax() => Ok(false),
            end => end.map(|()| true),
        });
        reader.storage_error.take().map_or(Ok(()), Err)?;
        if is_last.map_err(|source| origin.json_failed(KIND, source))? {
            break;
        }
    }
    if reader.has_folders {
        return Err(Error::ListingFolders {
            path: origin.path,
            remedy: "list again without --delimiter",
        });
    }
    if reader.is_cut {
        reader.log.stats().note(
            "the listing ends before the bucket does, so that all figures are of a part: list again without --max-items, --max-keys and --no-paginate",
        );
    }
    reader.tally.finish(origin.path, "Key, Size, LastModified".to_owned())
}

impl Reader<'_> {
    fn take_entry(&mut self) {
        match self.entry.listing(self.bucket) {
            Ok(listing) => {
                match self.entry.is_latest {
                    Some(false) => self.log.add_noncurrent(listing),
                    Some(true) | None => self.log.add_current(listing),
                }
                self.tally.count_row(self.log);
            }
            Err(why) => self.tally.count_garbage(&self.entry.key, why, self.log),
        }
    }

    fn take_delete_marker(&mut self) {
        self.entry.size_bytes = Some(0);
        if let Ok(marker) = self.entry.listing(self.bucket) {
            self.log.add_delete_marker(marker);
        }
        self.tally.count_row(self.log);
    }
}

impl<'de> DeserializeSeed<'de> for &mut Reader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_option(List(self))
    }
}

/// A list of a page, which may be null.
struct List<'a, 'b>(&'a mut Reader<'b>);

impl<'de> Visitor<'de> for List<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self.0)
    }
}

impl<'de> Visitor<'de> for &mut Reader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut page: A) -> Result<(), A::Error> {
        self.is_cut = false;
        while let Some(part) = page.next_key()? {
            self.part = part;
            match self.part {
                Part::Contents | Part::DeleteMarkers | Part::CommonPrefixes => {
                    page.next_value_seed(&mut *self)?;
                }
                Part::NextToken => {
                    let token = page.next_value::<Option<String>>()?;
                    self.is_cut |= token.is_some_and(|token| !token.is_empty());
                }
                Part::IsTruncated => {
                    self.is_cut |= page.next_value::<Option<bool>>()? == Some(true)
                }
                Part::Other => _ = page.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(&mut self.entry)?.is_some() {
            self.allowance.set(RECORD_BYTES_MAX);
            match self.part {
                Part::Contents => self.take_entry(),
                Part::CommonPrefixes => self.has_folders = true,
                Part::DeleteMarkers => self.take_delete_marker(),
                Part::NextToken | Part::IsTruncated | Part::Other => {}
            }
            if let Err(error) = self.log.check_room() {
                return Err(de::Error::custom(self.storage_error.insert(error)));
            }
        }
        Ok(())
    }
}

impl Entry {
    fn listing<'a>(&'a self, bucket: &'a str) -> Result<Listing<'a>, &'static str> {
        let key = Some(self.key.as_str()).filter(|key| !key.is_empty()).ok_or("it names no key")?;
        let size_bytes = possible_size(self.size_bytes.ok_or("it has no size")?)?;
        let written_s = times::of_iso_8601(&self.written).filter(|at_s| *at_s <= TIME_MAX_S);
        if written_s.is_none() && !self.written.is_empty() {
            return Err("its LastModified is invalid");
        }
        let class = Some(self.class.as_str()).filter(|name| !name.is_empty());
        let version = self.is_latest.map(|_| VersionFields::with_id(&self.version));
        Ok(Listing {
            bucket,
            key,
            size_bytes,
            written_s,
            class,
            moved_s: None,
            idle_days_max: None,
            version,
        })
    }
}

impl<'de> DeserializeSeed<'de> for &mut Entry {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for &mut Entry {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with Key and Size")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        [&mut self.key, &mut self.written, &mut self.class, &mut self.version]
            .into_iter()
            .for_each(String::clear);
        (self.size_bytes, self.is_latest) = (None, None);
        while let Some(field) = fields.next_key()? {
            match field {
                Field::Key => fields.next_value_seed(Text(&mut self.key))?,
                Field::Size => self.size_bytes = fields.next_value()?,
                Field::LastModified => fields.next_value_seed(Text(&mut self.written))?,
                Field::StorageClass => fields.next_value_seed(Text(&mut self.class))?,
                Field::IsLatest => self.is_latest = fields.next_value()?,
                Field::VersionId => fields.next_value_seed(Text(&mut self.version))?,
                Field::Other => _ = fields.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }
}

/// Reads a text, or a null, into room that is there already.
struct Text<'a>(&'a mut String);

impl<'de> DeserializeSeed<'de> for Text<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl Visitor<'_> for Text<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        text.clone_into(self.0);
        Ok(())
    }
}
