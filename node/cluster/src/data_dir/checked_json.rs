//! JSON objects with a checksum, for files in which a flipped bit would still be valid JSON.
//!
//! Earlier releases ignore the checksum, and write none.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::data_dir::files::{self, Readers};
use crate::error::Error;

const CHECKSUM: &str = "crc32c";

type Fields = BTreeMap<String, Value>;

pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    let Some(mut fields) = files::read_json::<Fields>(path)? else { return Ok(None) };
    let corrupt = |why: String| files::damaged(path.to_owned(), format!("corrupt ({why})"));

    if fields.remove(CHECKSUM).is_some_and(|stored| stored != checksum(&fields)) {
        return Err(corrupt("wrong checksum".to_owned()));
    }
    serde_json::from_value(Value::from_iter(fields))
        .map(Some)
        .map_err(|error| corrupt(error.to_string()))
}

pub fn write(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let mut fields: Fields = serde_json::to_value(value)
        .and_then(serde_json::from_value)
        .map_err(|error| Error::file("write", path, io::Error::other(error)))?;

    fields.insert(CHECKSUM.to_owned(), checksum(&fields).into());
    files::write_json(path, &fields, Readers::Everyone)
}

/// Also covers the fields of newer releases.
fn checksum(fields: &Fields) -> u32 {
    let lines = String::from_iter(fields.iter().map(|(name, value)| format!("{name}={value}\n")));
    crc32c::crc32c(lines.as_bytes())
}
