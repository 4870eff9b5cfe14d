//! The protocol between a node and the *runner*, the process that executes WebAssembly functions. Messages are frames
//! that begin with their size. A connection carries one call: a [`Call`], the module or an empty frame, and the input.
//! The response is the outcome, the output if the call succeeded, and standard error. A runner of an earlier release
//! sends no standard error.

use std::io::{self, Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The largest input and the largest output, which are held in memory whole.
pub const DATA_BYTES_MAX: usize = 64 << 20;

/// A module must fit into one request of the admin API.
pub const MODULE_BYTES_MAX: usize = 15 << 20;

/// Begins the line that a runner prints on standard error once it serves.
pub const READY: &str = "ready";

const EXCERPT_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Call {
    pub sha256: [u8; 32],
    /// None: the module is only compiled.
    pub arguments: Option<Vec<String>>,
    pub limits: Limits,
    /// Whether to determine [`Output::is_repeatable`], which can take a second run.
    #[serde(default)]
    pub checks_repeatability: bool,
    /// The function's environment variables.
    #[serde(default)]
    pub variables: Vec<(String, String)>,
    /// The ID of the bucket whose share of the runner the call uses.
    #[serde(default)]
    pub bucket: u64,
}

impl Call {
    pub fn new(sha256: [u8; 32], arguments: Option<Vec<String>>, limits: Limits) -> Self {
        Self {
            sha256,
            arguments,
            limits,
            checks_repeatability: false,
            variables: Vec::new(),
            bucket: 0,
        }
    }

    /// Tells the function which object is its input.
    pub fn on_object(self, bucket: &str, key: &str, content_type: &str) -> Self {
        let variables = [
            ("VAULTAIRE_BUCKET", bucket),
            ("VAULTAIRE_KEY", key),
            ("VAULTAIRE_CONTENT_TYPE", content_type),
        ];

        // A key may contain NUL, which would end the variable.
        let variables =
            variables.map(|(name, value)| (name.to_owned(), value.replace('\0', "\u{fffd}")));
        Self { variables: variables.into(), ..self }
    }
}

#[derive(Debug)]
pub struct Reply {
    pub outcome: Result<Output, Failure>,
    /// May quote the input, so it is not for clients.
    pub stderr: Vec<u8>,
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        Self { outcome: Err(failure), stderr: Vec::new() }
    }
}

impl Reply {
    /// The start and the end of standard error. A stack trace follows its cause, and a log precedes it.
    pub fn stderr_excerpt(&self) -> String {
        let stderr = self.stderr.trim_ascii();
        if stderr.len() <= EXCERPT_BYTES_MAX {
            return String::from_utf8_lossy(stderr).into_owned();
        }

        let start = &stderr[..EXCERPT_BYTES_MAX / 2];
        let end = &stderr[stderr.len() - EXCERPT_BYTES_MAX / 2..];
        format!("{} [...] {}", String::from_utf8_lossy(start), String::from_utf8_lossy(end))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub bytes: Vec<u8>,
    /// Whether a run with a fixed clock and fixed randomness writes these bytes. For one module,
    /// input and list of arguments, only one output can have this property, on any node.
    /// None: the call did not ask, or the runner is of an earlier release.
    pub is_repeatable: Option<bool>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Limits {
    pub memory_bytes: u64,
    pub time_ms: u64,
}

impl Limits {
    pub const DEFAULT: Self = Self { memory_bytes: 256 << 20, time_ms: 5000 };

    /// The memory is all that 32 bits can address. After the time limit, clients have given up.
    pub const MAX: Self = Self { memory_bytes: 4 << 30, time_ms: 60_000 };
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    #[error("the runner does not have its module")]
    UnknownModule,
    #[error("it is no program for WASI preview 1 (wasm32-wasip1): {0}")]
    Invalid(String),
    #[error("too many functions are running")]
    Busy,
    #[error("{0}")]
    Unavailable(String),
    #[error("it took longer than its limit of {0} ms")]
    Time(u64),
    #[error("it needs more memory than its limit of {} MiB", .0 >> 20)]
    Memory(u64),
    #[error("it wrote more than {} MiB", DATA_BYTES_MAX >> 20)]
    Output,
    #[error("it crashed: {0}")]
    Trap(String),
    /// `complaint` is the first line of standard error, which is all that earlier releases exchange.
    #[error("it ended with code {code}")]
    Exit { code: u32, complaint: String },
}

pub fn sha256(module: &[u8]) -> [u8; 32] {
    Sha256::digest(module).into()
}

pub fn write_frame(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    to.write_all(&(bytes.len() as u64).to_le_bytes())?;
    to.write_all(bytes)
}

pub fn read_frame(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut size = [0; 8];
    from.read_exact(&mut size)?;
    let size =
        usize::try_from(u64::from_le_bytes(size)).ok().filter(|size| *size <= DATA_BYTES_MAX);
    let mut bytes = vec![0; size.ok_or(io::ErrorKind::FileTooLarge)?];
    from.read_exact(&mut bytes).map(|()| bytes)
}

pub fn write_json(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    write_frame(to, &serde_json::to_vec(value)?)
}

pub fn read_json<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<T> {
    Ok(serde_json::from_slice(&read_frame(from)?)?)
}
