//! The requests of a measurement. Each follows from its number.

use std::borrow::Cow;
use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use clap::ValueEnum;

use crate::keys::{Keys, Order};
use crate::sign::{Payload, Signer};

/// Larger bodies are not signed, as is usual over TLS, which saves both sides a hash.
const SIGNED_BYTES_MAX: usize = 1024 * 1024;

/// Up to this many sequential requests are signed before the measurement starts.
const PREPARED_MAX: usize = 100_000;

/// Servers refuse a signature after 15 minutes.
const SIGNER_AGE_MAX: Duration = Duration::from_secs(60);

/// Of every 100 mixed requests. The rest are GETs.
const MIXED_HEADS: usize = 29;
const MIXED_PUTS: usize = 15;
const MIXED_DELETES: usize = 10;
const MIXED_LISTS: usize = 1;

/// Coprime to 100, so that the kinds of requests alternate.
const MIXED_STRIDE: usize = 37;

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
    /// 45% GET, 29% HEAD, 15% PUT of new keys, 10% DELETE of those, and 1% lists of 100 keys.
    Mixed,
}

#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    #[arg(long)]
    bucket: String,
    #[arg(long)]
    operation: Operation,
    #[command(flatten)]
    keys: Keys,
    #[arg(long = "size", default_value_t = 4096)]
    size_bytes: usize,
    /// GETs ask for `size` bytes from this offset on.
    #[arg(long)]
    offset: Option<usize>,
    /// PUTs send this file instead of noise.
    #[arg(long)]
    file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
    pub host: String,
}

#[derive(Clone, Debug)]
pub struct Request {
    pub head: String,
    pub has_body: bool,
    /// The length that the body of the answer must have.
    pub answer_bytes: Option<u64>,
}

#[derive(Debug)]
pub struct Requests {
    plan: Plan,
    credentials: Credentials,
    signer: RefCell<(Signer, Instant)>,
    prepared: Vec<Request>,
    /// The body of every PUT.
    pub body: Vec<u8>,
    payload: Payload,
    no_payload: Payload,
}

impl Credentials {
    fn signer(&self) -> (Signer, Instant) {
        let signer = Signer::new(&self.access_key, &self.secret_key, &self.host, SystemTime::now());
        (signer, Instant::now())
    }
}

impl Requests {
    pub fn build(plan: Plan, credentials: Credentials) -> io::Result<Self> {
        let writes = matches!(plan.operation, Operation::Put | Operation::Mixed);
        let body = match &plan.file {
            _ if !writes => Vec::new(),
            Some(file) => std::fs::read(file)?,
            None => noise(plan.size_bytes),
        };
        let payload = match body.len() > SIGNED_BYTES_MAX {
            true => Payload::Unsigned,
            false => Payload::signed(&body),
        };

        let repeats = plan.keys.order == Order::Sequential && plan.operation != Operation::Mixed;
        let mut requests = Self {
            plan,
            signer: RefCell::new(credentials.signer()),
            credentials,
            prepared: Vec::new(),
            body,
            payload,
            no_payload: Payload::signed(b""),
        };

        let count = requests.key_count();
        if repeats && count <= PREPARED_MAX {
            requests.prepared = (0..count).map(|number| requests.make(number)).collect();
        }
        Ok(requests)
    }

    pub fn key_count(&self) -> usize {
        self.plan.keys.count
    }

    pub fn nth(&self, number: usize) -> Cow<'_, Request> {
        match number.checked_rem(self.prepared.len()) {
            Some(place) => Cow::Borrowed(&self.prepared[place]),
            None => Cow::Owned(self.make(number)),
        }
    }

    fn make(&self, number: usize) -> Request {
        let key = self.plan.keys.of_request(number);

        match self.plan.operation {
            Operation::Get => self.get(&key),
            Operation::Head => self.head(&key),
            Operation::Put => self.put(&key),
            Operation::Delete => self.signed("DELETE", Some(&key), ""),
            Operation::List => self.list(&key, 1000),
            Operation::ListFolders => {
                let prefix = encode(&self.plan.keys.prefix);
                let query = format!("delimiter=%2F&list-type=2&max-keys=1000&prefix={prefix}");
                self.signed("GET", None, &query)
            }
            Operation::Mixed => self.mixed(number, &key),
        }
    }

    /// Writes go to other keys than reads, so every read finds its object.
    fn mixed(&self, number: usize, key: &str) -> Request {
        const DELETES_FROM: usize = MIXED_PUTS;
        const HEADS_FROM: usize = DELETES_FROM + MIXED_DELETES;
        const LISTS_FROM: usize = HEADS_FROM + MIXED_HEADS;
        const GETS_FROM: usize = LISTS_FROM + MIXED_LISTS;

        let keys = &self.plan.keys;
        let written = |place| keys.name(&format!("mixed-{}/", keys.seed), place);
        let cycle = number / 100;
        let slot = number % 100 * MIXED_STRIDE % 100;

        match slot {
            ..DELETES_FROM => self.put(&written(cycle * MIXED_PUTS + slot)),
            DELETES_FROM..HEADS_FROM => {
                let oldest = written(cycle * MIXED_DELETES + slot - DELETES_FROM);
                self.signed("DELETE", Some(&oldest), "")
            }
            HEADS_FROM..LISTS_FROM => self.head(key),
            LISTS_FROM..GETS_FROM => self.list(key, 100),
            GETS_FROM.. => self.get(key),
        }
    }

    fn get(&self, key: &str) -> Request {
        let size_bytes = self.plan.size_bytes;
        let mut request = self.signed("GET", Some(key), "");

        if let Some(first) = self.plan.offset {
            let last = first + size_bytes - 1;
            let head = request.head.trim_end();
            request.head = format!("{head}\r\nrange: bytes={first}-{last}\r\n\r\n");
        }
        Request { answer_bytes: Some(size_bytes as u64), ..request }
    }

    fn head(&self, key: &str) -> Request {
        Request { answer_bytes: Some(0), ..self.signed("HEAD", Some(key), "") }
    }

    fn put(&self, key: &str) -> Request {
        self.signed("PUT", Some(key), "")
    }

    fn list(&self, after: &str, keys: usize) -> Request {
        let after = encode(after);
        let prefix = encode(&self.plan.keys.prefix);

        let query = format!("list-type=2&max-keys={keys}&prefix={prefix}&start-after={after}");
        self.signed("GET", None, &query)
    }

    fn signed(&self, method: &str, key: Option<&str>, query: &str) -> Request {
        let bucket = &self.plan.bucket;
        let path = key.map_or_else(|| format!("/{bucket}"), |key| format!("/{bucket}/{key}"));
        let has_body = method == "PUT";
        let payload = if has_body { &self.payload } else { &self.no_payload };

        let mut signer = self.signer.borrow_mut();
        if signer.1.elapsed() > SIGNER_AGE_MAX {
            *signer = self.credentials.signer();
        }

        let head = signer.0.head(method, &path, query, payload, self.body.len() as u64);
        Request { head, has_body, answer_bytes: None }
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
