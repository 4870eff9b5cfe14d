//! Finds and reads the manifest of an inventory, which names its data files (tables) and its date. Each provider has
//! its own manifest format, defined in `written`.

mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::logs::input::{FileOpener, Input};
use crate::logs::inventory::columns::{Columns, Keys};
use crate::logs::inventory::table::Context;
use crate::logs::tables::Header;
use crate::provider::Provider;

/// Amazon's whole name. Azure puts the rule and `-` before it, Google the report and `_`.
const NAME: &str = "manifest.json";
const KIND: &str = "the manifest of an inventory";

/// Enough for a manifest of many thousand files.
const BYTES_MAX: u64 = 16 << 20;

/// How many folders above the manifest to search for its files.
const FOLDERS_UP_MAX: usize = 8;

#[derive(Debug)]
pub struct Manifest {
    pub provider: Provider,
    path: PathBuf,
    /// The bucket, or Azure's account.
    source: String,
    /// Azure's rules list different parts of an account. It is empty for the others.
    rule: String,
    listed_s: Option<u64>,
    format: String,
    /// The columns of tables in CSV, if it names them.
    schema: Option<Header>,
    files: Vec<String>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Whole,
    /// With the provider's word for it.
    Unfinished(String),
    /// It lists containers, and not what is in them.
    OfContainers,
}

impl Manifest {
    pub fn read(path: &Path, input: Input) -> Result<Self, Error> {
        let Input { origin, reader, .. } = input;
        serde_json::from_reader(reader.take(BYTES_MAX))
            .and_then(|json| written::manifest(path.to_owned(), json))
            .map_err(|source| origin.json_failed(KIND, source))
    }

    /// The Azure storage account, from an endpoint such as `https://account.blob.core.windows.net`.
    pub fn account(&self) -> Option<&str> {
        let (_, host) =
            self.source.split_once("://").filter(|_| self.provider == Provider::Azure)?;
        host.split('.').next()
    }

    pub fn is_parquet(&self) -> bool {
        self.format.eq_ignore_ascii_case("parquet")
    }

    /// The information needed to read its tables, or why they cannot be read.
    pub fn context(&self) -> Result<Context<'static>, Error> {
        let path = self.shown();
        match &self.state {
            State::Unfinished(status) => {
                return Err(Error::InventoryUnfinished { path, status: status.clone() });
            }
            State::OfContainers => return Err(Error::InventoryOfContainers { path }),
            State::Whole if !self.has_known_format() => {
                return Err(Error::InventoryFormat { path, format: self.format.clone() });
            }
            State::Whole => {}
        }
        let schema = self.schema.clone().filter(|_| !self.is_parquet());
        if let Some(header) = &schema {
            Columns::of(header.clone(), Keys::Encoded, None, &path)?;
        }
        Ok(Context { bucket: None, listed_s: self.listed_s, schema })
    }

    /// The tables that it names.
    pub fn tables(&self) -> Result<Vec<PathBuf>, Error> {
        let missing = |key: &String| Error::InventoryFile { path: self.shown(), key: key.clone() };
        self.files.iter().map(|key| self.find(key).ok_or_else(|| missing(key))).collect()
    }

    fn shown(&self) -> String {
        self.path.display().to_string()
    }

    fn has_known_format(&self) -> bool {
        self.is_parquet() || self.format.eq_ignore_ascii_case("csv")
    }

    /// Finds a file: beside the manifest, in a folder `data` beside it or one level up, or at its key
    /// below one of the folders above.
    fn find(&self, key: &str) -> Option<PathBuf> {
        let name = key.rsplit('/').next().filter(|name| !name.is_empty() && *name != "..")?;
        let folder = self.path.parent()?;
        let near = ["", "data", "../data"].map(|place| folder.join(place).join(name));
        let is_inside = !key.split('/').any(|part| part == "..");
        let above = folder.ancestors().take(FOLDERS_UP_MAX).filter(|_| is_inside);
        let mut all = near.into_iter().chain(above.map(|folder| folder.join(key)));
        all.find(|path| path.is_file())
    }

    /// Tables that can be read come first, then what is newer. Without a time of its own, a manifest
    /// has one in the name of its folder.
    fn rank(&self) -> (bool, Option<u64>, &Path) {
        (self.has_known_format() && self.state == State::Whole, self.listed_s, &self.path)
    }
}

/// The newest manifest of each bucket, or of each of Azure's rules, among some files.
pub fn newest(files: &[PathBuf]) -> Result<Vec<Manifest>, Error> {
    let mut newest: BTreeMap<(Provider, String, String), Manifest> = BTreeMap::new();
    for path in files.iter().filter(|path| is_named_so(path)) {
        let manifest = Manifest::read(path, FileOpener::new(|_| {}).open(path)?)?;
        let subject = (manifest.provider, manifest.source.clone(), manifest.rule.clone());
        match newest.get(&subject) {
            Some(known) if known.rank() >= manifest.rank() => {}
            _ => _ = newest.insert(subject, manifest),
        }
    }
    // Inventories of containers are ignored, unless there is no other kind, so that the error can name them.
    if newest.values().any(|manifest| manifest.state != State::OfContainers) {
        newest.retain(|_, manifest| manifest.state != State::OfContainers);
    }
    Ok(newest.into_values().collect())
}

pub fn count(files: &[PathBuf]) -> usize {
    files.iter().filter(|path| is_named_so(path)).count()
}

/// Whether two of the newest manifests may list the same objects.
pub fn may_overlap(manifests: &[Manifest]) -> bool {
    let sources = manifests.iter().map(|manifest| (manifest.provider, &manifest.source));
    sources.collect::<BTreeSet<_>>().len() < manifests.len()
}

fn is_named_so(path: &Path) -> bool {
    let before = path.file_name().and_then(|name| name.to_str()?.strip_suffix(NAME));
    before.is_some_and(|before| before.is_empty() || before.ends_with(['-', '_']))
}
