//! The history: every operation of every client with its result, and every fault, one JSON object
//! per line. The checkers read it while it grows, or later from the file.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::error::Error;
use crate::operation::{Answer, Attempt, Call, RequestKind};

/// The format version in the first line.
const FORMAT: u32 = 1;

/// The name of the file in the run's directory.
const FILE: &str = "history.jsonl";

/// The longest line that is read back. The largest ones are listings of all keys of a client.
const LINE_BYTES_MAX: u64 = 64 * 1024 * 1024;

const READ_BYTES: usize = 1024 * 1024;

/// One line of the file. A process has one open operation, so its number identifies the call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The first line.
    Format { version: u32 },
    /// What the run must cover for a pass.
    Wanted(CoverageGoal),
    /// An operation begins. Each attempt of a call is one; older histories do not number them.
    Invoke { process: u32, node: u32, at_ns: u64, call: Call, attempt: Option<Attempt> },
    /// The operation was acknowledged.
    Ok { process: u32, at_ns: u64, answer: Answer },
    /// The operation had no effect.
    Fail { process: u32, at_ns: u64, status: u16, code: String },
    /// The operation may take effect, now or later. The process number is not used again.
    Info { process: u32, at_ns: u64, why: String },
    /// A fault begins or ends.
    Nemesis { at_ns: u64, kind: String, node: Option<u32>, phase: Phase },
    /// A node was started again. `ready_ns` says how long it took, unless it was killed before.
    Start { at_ns: u64, node: u32, ready_ns: Option<u64> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Begin,
    End,
}

/// The settings of a run, and what it must cover for a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoverageGoal {
    pub seed: u64,
    pub workload: String,
    /// How often each of these kinds of requests must be acknowledged.
    pub acknowledged_min: u64,
    pub operations: Vec<RequestKind>,
    /// The faults during each of which some operation must be acknowledged.
    pub nemeses: Vec<String>,
    /// How often nodes must be started again.
    #[serde(default)]
    pub restarts_min: u64,
    /// Whether one process serves all clients, so that a request cannot outlive it.
    #[serde(default)]
    pub is_sole: bool,
}

#[derive(Debug)]
pub struct Recorder {
    path: PathBuf,
    began: Instant,
    writer: Mutex<BufWriter<File>>,
    /// How many operations were acknowledged so far.
    acknowledged: AtomicU64,
    restarts: AtomicU64,
}

impl Recorder {
    pub fn create(directory: &Path) -> Result<Self, Error> {
        std::fs::create_dir_all(directory).map_err(Error::file("create", directory))?;
        let path = directory.join(FILE);
        let file = File::create(&path).map_err(Error::file("create", &path))?;
        let writer = Mutex::new(BufWriter::new(file));
        let (acknowledged, restarts) = (AtomicU64::new(0), AtomicU64::new(0));
        let recorder = Self { path, began: Instant::now(), writer, acknowledged, restarts };
        recorder.write(&Line::Format { version: FORMAT })?;
        Ok(recorder)
    }

    /// The time since the run began.
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// How often nodes were started again so far.
    pub fn restarts(&self) -> u64 {
        self.restarts.load(Ordering::Relaxed)
    }

    pub fn write(&self, line: &Line) -> Result<(), Error> {
        let mut text = serde_json::to_vec(line)
            .map_err(|source| Error::Json { what: "a line of the history".to_owned(), source })?;
        text.push(b'\n');
        // A poisoned lock means that another writer panicked. It had written whole lines only.
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.write_all(&text).map_err(Error::file("write", &self.path))?;

        // A fault ends once the count rises, and its end must follow the counted line in the history.
        match line {
            Line::Ok { .. } => self.acknowledged.fetch_add(1, Ordering::Relaxed),
            Line::Start { .. } => self.restarts.fetch_add(1, Ordering::Relaxed),
            _ => 0,
        };
        Ok(())
    }

    pub fn flush(&self) -> Result<(), Error> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.flush().map_err(Error::file("write", &self.path))
    }
}

/// The path of a history, given as its file or directory.
pub fn file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join(FILE) } else { path.to_owned() }
}

/// Reads a history line by line. An incomplete last line is ignored, since a crash cut it off.
pub fn read(path: &Path, mut each: impl FnMut(Line)) -> Result<(), Error> {
    let path = file(path);
    let opened = File::open(&path).map_err(Error::file("open", &path))?;
    let mut reader = BufReader::with_capacity(READ_BYTES, opened);
    let mut text = Vec::new();
    let mut number = 0_u64;
    loop {
        text.clear();
        let mut bounded = (&mut reader).take(LINE_BYTES_MAX);
        bounded.read_until(b'\n', &mut text).map_err(Error::file("read", &path))?;
        if text.last() != Some(&b'\n') {
            let is_long = u64::try_from(text.len()).is_ok_and(|bytes| bytes >= LINE_BYTES_MAX);
            let why = "a line is longer than 64 MiB";
            return if is_long { Err(Error::History { path, why }) } else { Ok(()) };
        }
        number += 1;
        let line = serde_json::from_slice(&text).map_err(|source| Error::Json {
            what: format!("line {number} of {}", path.display()),
            source,
        })?;
        match line {
            Line::Format { version: FORMAT } => {}
            Line::Format { .. } => {
                let why = "it was written in a newer format: use the program that wrote it";
                return Err(Error::History { path, why });
            }
            line => each(line),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::{Body, Condition, Request};

    #[test]
    fn a_history_reads_back_as_it_was_written() {
        let directory = tempfile::tempdir().unwrap();
        let condition = Condition::Etag("x".to_owned());
        let body = Body { number: 7, etag: "cd".to_owned() };
        let (bucket, key) = ("b".to_owned(), "a/ü \u{1F980}".to_owned());
        let call = Call { bucket, key, request: Request::Put { body, condition } };
        let lines = [
            Line::Invoke { process: 1, node: 2, at_ns: 3, call, attempt: Some(Attempt::first(9)) },
            Line::Info { process: 1, at_ns: 4, why: "gone".to_owned() },
            Line::Start { at_ns: 5, node: 2, ready_ns: None },
        ];
        let recorder = Recorder::create(directory.path()).unwrap();
        for line in &lines {
            recorder.write(line).unwrap();
        }
        recorder.flush().unwrap();
        let mut found = Vec::new();
        read(directory.path(), |line| found.push(line)).unwrap();
        assert_eq!(found, lines);
    }

    #[test]
    fn a_torn_end_is_left_out_and_a_newer_format_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("h.jsonl");
        let whole =
            "{\"format\":{\"version\":1}}\n{\"start\":{\"at_ns\":5,\"node\":0,\"ready_ns\":1}}\n";
        std::fs::write(&path, format!("{whole}{{\"start\":{{\"at")).unwrap();
        let mut found = 0;
        read(&path, |_| found += 1).unwrap();
        assert_eq!(found, 1);
        std::fs::write(&path, "{\"format\":{\"version\":2}}\n").unwrap();
        assert!(read(&path, |_| {}).is_err());
        std::fs::write(&path, "nonsense\n").unwrap();
        assert!(read(&path, |_| {}).unwrap_err().to_string().contains("line 1"));
    }
}
