//! Detects log files (tables) that are in a folder twice, as after a second download. Their lines have no request IDs
//! by which `duplicates` could find them.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use crate::error::Error;

/// The tables that were read so far. Only those of equal size are read again to be compared.
#[derive(Debug, Default)]
pub struct Tables {
    /// The first table of each size, until its hash is needed.
    first: HashMap<u64, Option<PathBuf>>,
    hashes: HashSet<u128>,
}

impl Tables {
    /// Whether a table has the same bytes as an earlier one.
    pub fn is_copy(&mut self, path: &Path) -> Result<bool, Error> {
        let failed = |source| Error::File { path: path.display().to_string(), source };
        let size_bytes = fs::metadata(path).map_err(failed)?.len();
        let Some(first) = self.first.get_mut(&size_bytes) else {
            self.first.insert(size_bytes, Some(path.to_owned()));
            return Ok(false);
        };
        self.hashes.extend(first.take().map(|first| hash(&first)).transpose().map_err(failed)?);
        Ok(!self.hashes.insert(hash(path).map_err(failed)?))
    }
}

fn hash(path: &Path) -> io::Result<u128> {
    let (mut reader, mut hasher) = (BufReader::new(File::open(path)?), Xxh3::new());
    while let read @ [_, ..] = reader.fill_buf()? {
        hasher.update(read);
        let length = read.len();
        reader.consume(length);
    }
    Ok(hasher.digest128())
}
