//! The simulated archive's log of billable events, one JSON value per line. It is replayed when the archive
//! is opened, so that restores survive a restart.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;

use vaultaire_proto::{BackendId, BackendKey, TimeMs};

use super::bill::{Charged, Entry};
use crate::error::Error;

/// A trial ends when the journal has this size: millions of requests.
const BYTES_MAX: u64 = 1 << 30;

#[derive(Debug)]
pub struct Journal {
    backend: BackendId,
    path: PathBuf,
    file: File,
    size_bytes: u64,
    /// When each blob's restore was requested, and when its restored copy expires.
    restores: BTreeMap<String, (TimeMs, TimeMs)>,
}

impl Journal {
    pub fn open(backend: BackendId, path: PathBuf) -> Result<Self, Error> {
        let failed = |source| Error::file(backend, "open", path.display(), source);
        let file = OpenOptions::new().read(true).append(true).create(true).open(&path);
        let file = file.map_err(failed)?;
        let size_bytes = file.metadata().map_err(failed)?.len();
        let reader = BufReader::new(file.try_clone().map_err(failed)?);
        let mut journal =
            Self { backend, path: path.clone(), file, size_bytes, restores: BTreeMap::new() };
        for line in reader.lines() {
            // A crash may have cut a line.
            if let Ok(entry) = serde_json::from_str(&line.map_err(failed)?) {
                journal.follow(&entry);
            }
        }
        Ok(journal)
    }

    fn follow(&mut self, entry: &Entry) {
        match entry.charged {
            Charged::Restore { until_ms, .. } => {
                let now = TimeMs(entry.at_ms);
                let former = self.restores.get(&entry.key).filter(|(_, until)| now < *until);
                // A restored copy stays readable while it is renewed.
                let asked = former.map_or(now, |(asked, _)| *asked);
                self.restores.insert(entry.key.clone(), (asked, TimeMs(until_ms)));
            }
            Charged::Delete => drop(self.restores.remove(&entry.key)),
            Charged::Put { .. } | Charged::Read { .. } => {}
        }
    }

    pub fn append(&mut self, entry: Entry) -> Result<(), Error> {
        let mut line = serde_json::to_vec(&entry).unwrap_or_default();
        line.push(b'\n');
        self.size_bytes += line.len() as u64;
        if self.size_bytes > BYTES_MAX {
            return Err(Error::Config {
                name: self.backend.to_string(),
                reason: format!(
                    "the journal {} of this emulated archive is full; start again with an empty directory",
                    self.path.display()
                ),
            });
        }
        let written = self.file.write_all(&line);
        written
            .map_err(|source| Error::file(self.backend, "write", self.path.display(), source))?;
        self.follow(&entry);
        Ok(())
    }

    /// When a blob's restore was requested, and when its restored copy expires.
    pub fn restored(&self, key: &BackendKey) -> Option<(TimeMs, TimeMs)> {
        self.restores.get(key.as_str()).copied()
    }

    /// How many restores are not done yet.
    pub fn underway(&self, now: TimeMs, delay_ms: u64) -> usize {
        self.restores.values().filter(|(asked, _)| now < asked.plus_ms(delay_ms)).count()
    }
}
