//! The history of a run with several regions: what clients and auditors saw, and every fault. The judge
//! sees nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::operation::{Body, Bytes};

const FILE: &str = "regions.jsonl";

/// One line of the file. Each is recorded when it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Wanted(Goal),
    Operation(Operation),
    Look(Look),
    Fault {
        kind: String,
        detail: String,
        span: Span,
    },
    Rollback(Rollback),
    /// An operator let all regions offer their existing objects again.
    OfferedAgain,
    /// A node ended by itself, or did not do what it was told.
    Trouble(String),
    Ending(Ending),
}

/// What a run must cover for a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goal {
    pub seed: u64,
    pub regions: usize,
    pub operations: u64,
    pub faults: Vec<String>,
}

/// In the harness's steady time, which no fault changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub began_ns: u64,
    pub ended_ns: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub region: usize,
    pub span: Span,
    pub key: String,
    pub request: Request,
    pub outcome: Outcome,
}

/// Each is sent once, and no body or tag is used twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Put(Body),
    /// A multipart upload, from its start to its completion.
    Upload(Body),
    Delete,
    Tag {
        version: String,
        tag: String,
    },
    Get,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The id of the new version or delete marker.
    Written(String),
    Tagged,
    /// A lock was changed, or a version was removed.
    Changed,
    Read(Current),
    /// A client error.
    Refused {
        status: u16,
        code: String,
    },
    /// It had no effect, since the node was not reached.
    Failed(String),
    /// It may take effect, now or later.
    Unknown(String),
}

/// The answer to a GET without a version id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Current {
    Object { version: String, bytes: Bytes },
    Marker { version: String },
    Nothing,
}

/// An auditor has read marks, and then listed some folders of the region that they speak of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Look {
    pub region: usize,
    pub span: Span,
    pub recovery_points: Vec<RecoveryPoint>,
    /// How each differs from the last look at it in this region.
    pub folders: BTreeMap<String, Change>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub new: Vec<Listed>,
    /// Version ids.
    pub gone: Vec<String>,
}

/// A promise that all has arrived that was written until some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPoint {
    pub teller: Teller,
    /// The region that wrote. `None`: all others.
    pub from: Option<usize>,
    pub until_ms: i64,
    /// How many versions it passes over.
    pub except: usize,
    pub read_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Teller {
    /// HEAD of the bucket, in the region that receives.
    Header,
    /// `replication status` in the region that receives.
    Receiver,
    /// `replication status` in the region that sends.
    Sender,
    /// `replication wait` has succeeded in all regions, after the last write.
    Wait,
}

/// A line of a list of versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub key: String,
    pub version: String,
    pub modified_ms: i64,
    /// `None`: a delete marker.
    pub etag: Option<String>,
    pub is_latest: bool,
}

/// A region's files were replaced by a copy of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub region: usize,
    /// A moment before the copy was made.
    pub copied_ns: u64,
    /// A moment between the end of the old node and the start of the new one.
    pub at_ns: u64,
}

/// All that a region holds in the end, by key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    pub region: usize,
    pub keys: BTreeMap<String, Stack>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    /// In the order of the list.
    pub versions: Vec<Kept>,
    /// Or why it could not be read.
    pub current: Result<Current, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub listed: Listed,
    /// Or why they could not be read. Those of a marker are not read.
    pub bytes: Result<Bytes, String>,
    pub tag: Option<String>,
}

impl Request {
    pub const NAMES: [&str; 5] = ["put", "upload", "delete", "tag", "get"];

    pub fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Upload(_) => "upload",
            Self::Delete => "delete",
            Self::Tag { .. } => "tag",
            Self::Get => "get",
        }
    }

    pub fn body(&self) -> Option<&Body> {
        match self {
            Self::Put(body) | Self::Upload(body) => Some(body),
            Self::Delete | Self::Tag { .. } | Self::Get => None,
        }
    }
}

impl Outcome {
    pub fn is_acknowledged(&self) -> bool {
        matches!(self, Self::Written(_) | Self::Tagged | Self::Changed | Self::Read(_))
    }

    pub fn may_have_effect(&self) -> bool {
        !matches!(self, Self::Refused { .. } | Self::Failed(_))
    }
}

impl Operation {
    /// The version that it was acknowledged to have made.
    pub fn written(&self) -> Option<&str> {
        if let Outcome::Written(version) = &self.outcome { Some(version) } else { None }
    }
}

impl Current {
    pub fn version(&self) -> Option<&str> {
        match self {
            Self::Object { version, .. } | Self::Marker { version } => Some(version),
            Self::Nothing => None,
        }
    }
}

impl Rollback {
    /// The changes that it may have undone.
    pub fn at_stake<'a>(&self, events: &'a [Event]) -> impl Iterator<Item = &'a Operation> {
        events.iter().filter_map(|event| match event {
            Event::Operation(one)
                if one.request != Request::Get && one.outcome.may_have_effect() =>
            {
                self.may_undo(one.region, one.span).then_some(one)
            }
            _ => None,
        })
    }

    /// Whether it may have undone what a region did or showed in this span.
    pub fn may_undo(&self, region: usize, span: Span) -> bool {
        self.region == region && span.ended_ns >= self.copied_ns && span.began_ns <= self.at_ns
    }
}

/// The part of a key up to its slash. Clients move on to a new folder from time to time, so that what is
/// still on its way can be listed quickly, however large the bucket is.
pub fn folder(key: &str) -> &str {
    key.split_inclusive('/').next().unwrap_or(key)
}

#[derive(Debug)]
pub struct History {
    began: Instant,
    events: Mutex<Vec<Event>>,
}

impl History {
    pub fn new(goal: Goal) -> Self {
        Self { began: Instant::now(), events: Mutex::new(vec![Event::Wanted(goal)]) }
    }

    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn since(&self, began_ns: u64) -> Span {
        Span { began_ns, ended_ns: self.now_ns() }
    }

    pub fn record(&self, event: Event) {
        self.events().push(event);
    }

    pub fn record_trouble(&self, done: Result<(), Error>) {
        if let Err(error) = done {
            self.record(Event::Trouble(error.to_string()));
        }
    }

    /// The keys whose changes a region may have forgotten when it was rolled back.
    pub fn keys_at_stake(&self) -> BTreeSet<String> {
        let (events, mut keys) = (self.events(), BTreeSet::new());
        for event in events.iter() {
            if let Event::Rollback(rollback) = event {
                keys.extend(rollback.at_stake(&events).map(|change| change.key.clone()));
            }
        }
        keys
    }

    /// All events so far. Nothing is recorded while they are held.
    pub fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        // A poisoned lock means that another task panicked. It had added whole events only.
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes all events into the directory of the run, and gives them up.
    pub fn save(&self, dir: &Path) -> Result<Vec<Event>, Error> {
        let events = std::mem::take(&mut *self.events());
        write(&dir.join(FILE), &events)?;
        Ok(events)
    }
}

/// Writes one event on each line.
pub fn write(path: &Path, events: &[impl Serialize]) -> Result<(), Error> {
    let write = || {
        let mut file = BufWriter::new(File::create(path)?);
        for event in events {
            serde_json::to_writer(&mut file, event)?;
            file.write_all(b"\n")?;
        }
        file.flush()
    };
    write().map_err(Error::file("write", path))
}

/// The history of regions that a path names, as its file or directory, if it names one.
pub fn file(path: &Path) -> Option<PathBuf> {
    file_named(path, FILE)
}

pub fn file_named(path: &Path, name: &str) -> Option<PathBuf> {
    let file = if path.is_dir() { path.join(name) } else { path.to_owned() };
    (file.ends_with(name) && file.is_file()).then_some(file)
}

pub fn read<E: DeserializeOwned>(file: &Path) -> Result<Vec<E>, Error> {
    let opened = File::open(file).map_err(Error::file("open", file))?;
    let events = serde_json::Deserializer::from_reader(BufReader::new(opened)).into_iter();
    let what = file.display().to_string();
    events.collect::<Result<_, _>>().map_err(|source| Error::Json { what, source })
}
