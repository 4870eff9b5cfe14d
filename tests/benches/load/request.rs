//! The requests of a measurement, built and signed before it starts: one for each key.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use clap::ValueEnum;

use crate::sign::{Payload, Signer};

/// Larger bodies are not signed, as is usual over TLS, which saves both sides a hash.
const SIGNED_BYTES_MAX: usize = 1024 * 1024;

/// How many keys share a folder, which a listing with a delimiter shows as one prefix.
pub const KEYS_PER_FOLDER: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Operation {
    Get,
    Head,
    Put,
    Delete,
    /// Lists a page of 1,000 keys, starting at another key each time.
    List,
    /// Lists a page of 1,000 common prefixes.
    ListFolders,
}

#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    #[arg(long)]
    bucket: String,
    #[arg(long)]
    operation: Operation,
    /// The number of distinct keys. Each has its own request.
    #[arg(long, default_value_t = 10_000)]
    keys: usize,
    /// The prefix of all keys.
    #[arg(long, default_value = "load/")]
    prefix: String,
    #[arg(long = "size", default_value_t = 4096)]
    size_bytes: usize,
    /// GETs ask for `size` bytes from this offset on.
    #[arg(long)]
    offset: Option<usize>,
    /// PUTs send this file instead of noise.
    #[arg(long)]
    file: Option<PathBuf>,
}

/// The heads of all requests, and their common body.
#[derive(Debug)]
pub struct Requests {
    pub heads: Vec<Vec<u8>>,
    pub body: Arc<Vec<u8>>,
    /// The length that the body of every answer must have.
    pub answer_bytes: Option<u64>,
}

pub fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}{:04}/{:06}", number / KEYS_PER_FOLDER, number % KEYS_PER_FOLDER)
}

impl Requests {
    pub fn build(plan: &Plan, access_key: &str, secret_key: &str, host: &str) -> io::Result<Self> {
        let signer = Signer::new(access_key, secret_key, host, SystemTime::now());
        let is_put = plan.operation == Operation::Put;
        let body = match &plan.file {
            _ if !is_put => Vec::new(),
            Some(file) => std::fs::read(file)?,
            None => noise(plan.size_bytes),
        };
        let payload = match body.len() > SIGNED_BYTES_MAX {
            true => Payload::Unsigned,
            false => Payload::signed(&body),
        };
        let length = u64::try_from(body.len()).unwrap_or(u64::MAX);
        let heads = (0..plan.keys)
            .map(|number| plan.head(&signer, number, &payload, length).into_bytes())
            .collect();
        let answer_bytes = match plan.operation {
            Operation::Get => u64::try_from(plan.size_bytes).ok(),
            Operation::Head => Some(0),
            Operation::Put | Operation::Delete | Operation::List | Operation::ListFolders => None,
        };
        Ok(Self { heads, body: Arc::new(body), answer_bytes })
    }
}

impl Plan {
    fn head(&self, signer: &Signer, number: usize, payload: &Payload, length: u64) -> String {
        let bucket = &self.bucket;
        let path = format!("/{bucket}/{}", key(&self.prefix, number));
        match self.operation {
            Operation::Get => {
                let range = self.offset.map(|first| {
                    format!("range: bytes={first}-{}\r\n", first + self.size_bytes - 1)
                });
                let head = signer.head("GET", &path, "", payload, 0);
                format!("{}\r\n{}\r\n", head.trim_end(), range.unwrap_or_default())
            }
            Operation::Head => signer.head("HEAD", &path, "", payload, 0),
            Operation::Put => signer.head("PUT", &path, "", payload, length),
            Operation::Delete => signer.head("DELETE", &path, "", payload, 0),
            Operation::List => {
                let after = encode(&key(&self.prefix, number));
                let prefix = encode(&self.prefix);
                let query =
                    format!("list-type=2&max-keys=1000&prefix={prefix}&start-after={after}");
                signer.head("GET", &format!("/{bucket}"), &query, payload, 0)
            }
            Operation::ListFolders => {
                let prefix = encode(&self.prefix);
                let query = format!("delimiter=%2F&list-type=2&max-keys=1000&prefix={prefix}");
                signer.head("GET", &format!("/{bucket}"), &query, payload, 0)
            }
        }
    }
}

fn encode(text: &str) -> String {
    text.replace('/', "%2F")
}

/// Incompressible bytes, generated faster than by a random generator.
fn noise(size_bytes: usize) -> Vec<u8> {
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    let mut bytes = Vec::with_capacity(size_bytes + 8);
    while bytes.len() < size_bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(size_bytes);
    bytes
}
