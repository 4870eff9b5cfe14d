//! The script of one client. Each call follows from the seed and from the answers that the client's
//! group got. For how keys are shared, see `group`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::group::{CLIENTS_PER_KEY, KeyGroup};
use super::{forked, payload};
use crate::operation::{Answer, Attempt, Body, Call, Condition, End, Request, RequestKind};

/// How many keys of a generation a client works on.
const KEYS: u32 = 3;

/// The workload `durable` has more, so that most are left alone again before the next crash.
const DURABLE_KEYS: usize = 12;

/// Parts of its keys that have caused bugs in other stores.
const ODD_KEY_PARTS: [&str; 8] = ["/", "a b", "ü", "x//y", "1+1=2", "%2F", "\u{1F980}", "(!'*)&$@"];

/// After how many calls a group races to create another key.
const CALLS_PER_RACE: u32 = 32;

/// How many recently used keys a client reads first after a crash.
const RECENT_KEYS: usize = 6;

/// The buckets of a run. The second one is versioned, and its versions are locked.
pub const PLAIN_BUCKET: &str = "data";
pub const VERSIONED_BUCKET: &str = "versioned";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// PUT, GET, HEAD, DELETE and conditional PUTs on a few keys.
    Register,
    /// Clients create a key with `If-None-Match`, and delete it while they hold it.
    Lock,
    /// Clients write unique keys and list all of them.
    Set,
    /// Clients list with and without a delimiter while keys come and go.
    List,
    /// Clients replace what they have read, with `If-Match`.
    Append,
    /// Multipart uploads: completed, completed again and aborted.
    Upload,
    /// PUT, GET, DELETE and listings in a bucket whose versions are locked, and attempts to delete
    /// these.
    Versions,
    /// Forked workers, which send equal invocation IDs and equal bodies.
    Forked,
    /// As `register`, with large bodies, uploads of 6 MiB, odd keys and races to create a key. It
    /// tests what lasts, and is meant for a single node that is killed often.
    Durable,
}

/// What runs unless workloads are named.
pub const WORKLOADS: [Workload; 8] = [
    Workload::Register,
    Workload::Lock,
    Workload::Set,
    Workload::List,
    Workload::Append,
    Workload::Upload,
    Workload::Versions,
    Workload::Forked,
];

impl Workload {
    /// The kinds of requests that must be acknowledged in a run of this workload.
    pub fn kinds(self) -> &'static [RequestKind] {
        use RequestKind::{
            Abort, Complete, Create, Delete, Get, Head, List, ListVersions, Part, Put, StartUpload,
            Swap,
        };
        match self {
            Workload::Register => &[Put, Get, Head, Delete, Create, Swap],
            Workload::Lock => &[Create, Delete, Get],
            Workload::Set => &[Put, List],
            Workload::List => &[Put, Delete, List],
            Workload::Append => &[Get, Create, Swap],
            Workload::Upload => &[StartUpload, Part, Complete, Abort, Get],
            Workload::Versions => &[Put, Get, Delete, ListVersions],
            Workload::Forked => &[Put, Create, Get, Delete],
            Workload::Durable => &[Put, Get, Head, Delete, Create, Swap, List],
        }
    }
}

/// A client's current multipart upload.
#[derive(Clone, Debug)]
struct Upload {
    key: String,
    id: String,
    /// The number of the body, once its first part was sent.
    body: Option<u64>,
    parts_sent: usize,
    is_ended: bool,
}

#[derive(Debug)]
pub struct Script {
    seed: u64,
    client: u32,
    workload: Workload,
    rng: StdRng,
    shared: Arc<KeyGroup>,
    generation: u32,
    calls: u32,
    bodies: u64,
    /// Every key that the client tried to change.
    written: BTreeSet<String>,
    /// The last entity tag seen at each key of this generation.
    last_etags: BTreeMap<String, Option<String>>,
    /// The lock that the client holds: its key and entity tag.
    held: Option<(String, String)>,
    upload: Option<Upload>,
    /// The last version that the client has written, with its key.
    last_version: Option<(String, String)>,
    /// The keys used last, and those to read before anything else. Only `durable` has them.
    recent_keys: Vec<String>,
    doubtful_keys: Vec<String>,
}

impl Script {
    /// Assigns workloads to the groups of clients in turn.
    pub fn new(seed: u64, client: u32, workloads: &[Workload], groups: &[Arc<KeyGroup>]) -> Self {
        let group = usize::try_from(client / CLIENTS_PER_KEY).unwrap_or(0);
        let workload = workloads[group % workloads.len()];
        let rng = StdRng::seed_from_u64(seed ^ (u64::from(client) + 1).rotate_left(32));
        Self {
            seed,
            client,
            workload,
            rng,
            shared: groups[group % groups.len()].clone(),
            generation: 0,
            calls: 0,
            bodies: 0,
            written: BTreeSet::new(),
            last_etags: BTreeMap::new(),
            held: None,
            upload: None,
            last_version: None,
            recent_keys: Vec::new(),
            doubtful_keys: Vec::new(),
        }
    }

    /// The client's next call.
    pub fn call(&mut self) -> Call {
        self.calls += 1;
        let generation = self.shared.count_call();
        if generation.number != self.generation {
            self.generation = generation.number;
            self.last_etags.clear();
            (self.held, self.upload) = (None, None);
        }
        let (key, request) = match self.workload {
            Workload::Register => self.register(),
            Workload::Lock => self.lock(),
            Workload::Set => self.set(),
            Workload::List => self.list(),
            Workload::Append => self.append(),
            Workload::Upload => self.upload(),
            Workload::Versions => self.versions(),
            Workload::Forked => (self.key(forked::KEYS), forked::request(self.seed, &mut self.rng)),
            Workload::Durable => self.durable(generation.calls),
        };
        if request.is_write() {
            self.written.insert(key.clone());
        }
        self.call_for(key, request)
    }

    /// The retry headers with which the latest call is sent first.
    pub fn first_attempt(&mut self) -> Attempt {
        match self.workload {
            Workload::Forked => forked::first_attempt(self.calls, &mut self.rng),
            _ => Attempt::first(self.rng.random()),
        }
    }

    /// Takes in the result of an attempt.
    pub fn record(&mut self, call: &Call, end: &End) {
        if matches!(end, End::Info(_)) && call.request.is_write() {
            self.shared.count_unknown();
        }
        if self.workload == Workload::Durable && !matches!(call.request, Request::List { .. }) {
            self.remember(&call.key, end);
        }
        if let (Request::Put { .. }, End::Ok(Answer::Done(written))) = (&call.request, end)
            && let Some(version) = &written.version
        {
            self.last_version = Some((call.key.clone(), version.clone()));
        }
        let etag = match (&call.request, end) {
            (request, End::Ok(Answer::Done(_))) => request.body().map(|body| body.etag.clone()),
            (_, End::Ok(Answer::Found(seen))) => Some(seen.etag.clone()),
            (_, End::Ok(Answer::Missing)) => None,
            (Request::StartUpload, End::Ok(Answer::Started { upload })) => {
                let (key, id) = (call.key.clone(), upload.clone());
                let upload = Upload { key, id, body: None, parts_sent: 0, is_ended: false };
                self.upload = Some(upload);
                return;
            }
            (_, End::Ok(_) | End::Fail { .. } | End::Info(_)) => {
                self.held = None;
                return;
            }
        };
        match (&call.request, &mut self.upload) {
            (Request::Part { body, part, .. }, Some(upload)) => {
                upload.body = Some(body.number);
                upload.parts_sent = usize::try_from(*part).unwrap_or(usize::MAX);
                return;
            }
            (Request::Complete { .. } | Request::Abort { .. }, Some(upload)) => {
                upload.is_ended = true;
            }
            _ => {}
        }
        if self.workload == Workload::Lock {
            let is_create = call.request.kind() == RequestKind::Create;
            self.held = etag.clone().filter(|_| is_create).map(|etag| (call.key.clone(), etag));
        }
        self.last_etags.insert(call.key.clone(), etag);
    }

    /// Keeps the keys used last. After a crash they are read first, since they are the likeliest to
    /// be damaged.
    fn remember(&mut self, key: &str, end: &End) {
        self.recent_keys.push(key.to_owned());
        if self.recent_keys.len() > RECENT_KEYS {
            self.recent_keys.remove(0);
        }
        if matches!(end, End::Info(_) | End::Fail { status: 0, .. }) {
            self.doubtful_keys.append(&mut self.recent_keys);
        }
    }

    /// The final reads of this client's keys, after all faults. The first client also lists all of
    /// the bucket, which must hold nothing else.
    pub fn final_reads(&self) -> Vec<Call> {
        let list = match self.workload {
            Workload::Versions => Request::ListVersions,
            _ => Request::List { delimiter: None, page_keys: 1_000 },
        };
        let mut calls = vec![self.call_for(self.prefix(), list)];
        if self.client == 0 {
            let request = Request::List { delimiter: None, page_keys: 1_000 };
            calls.push(Call { bucket: PLAIN_BUCKET.to_owned(), key: String::new(), request });
        }
        calls.extend(self.written.iter().map(|key| self.call_for(key.clone(), Request::Get)));
        calls
    }

    fn call_for(&self, key: String, request: Request) -> Call {
        let bucket = match self.workload {
            Workload::Versions => VERSIONED_BUCKET,
            _ => PLAIN_BUCKET,
        };
        Call { bucket: bucket.to_owned(), key, request }
    }

    /// The prefix of all keys of this client's group.
    fn prefix(&self) -> String {
        format!("{:?}-{}/", self.workload, self.client / CLIENTS_PER_KEY).to_lowercase()
    }

    fn key(&mut self, keys: u32) -> String {
        let folder = format!("{}{:05}", self.prefix(), self.generation);
        if self.workload == Workload::Durable {
            let number = self.rng.random_range(0..DURABLE_KEYS);
            return format!("{folder}/{}{number}", ODD_KEY_PARTS[number % ODD_KEY_PARTS.len()]);
        }
        format!("{folder}/{}", self.rng.random_range(0..keys))
    }

    fn number(&mut self) -> u64 {
        self.bodies += 1;
        u64::from(self.client) << 40 | self.bodies
    }

    fn put(&mut self, condition: Condition) -> Request {
        // In every workload, some are large enough to be compressed.
        let is_large = self.workload == Workload::Durable || self.bodies.is_multiple_of(5);
        let mark = if is_large { payload::LARGE } else { 0 };
        let number = self.number() | mark;
        Request::Put { body: payload::plain(self.seed, number), condition }
    }

    fn register(&mut self) -> (String, Request) {
        let key = self.key(KEYS);
        let request = match self.rng.random_range(0..100) {
            0..35 => self.put(Condition::None),
            35..58 => Request::Get,
            58..70 => Request::Head,
            70..80 => Request::Delete { etag: None },
            80..88 => self.put(Condition::Absent),
            _ => self.swap(&key),
        };
        (key, request)
    }

    /// Replaces the object seen last, which may have changed since.
    fn swap(&mut self, key: &str) -> Request {
        match self.last_etags.get(key).cloned().flatten() {
            Some(etag) => self.put(Condition::Etag(etag)),
            None => Request::Get,
        }
    }

    fn lock(&mut self) -> (String, Request) {
        if let Some((key, etag)) = self.held.take() {
            return (key, Request::Delete { etag: Some(etag) });
        }
        let key = self.key(1);
        let request = match self.rng.random_range(0..100) {
            0..25 => Request::Get,
            // Takes over a lock whose holder may have lost it.
            25..40 => match self.last_etags.get(&key).cloned().flatten() {
                Some(etag) => Request::Delete { etag: Some(etag) },
                None => self.put(Condition::Absent),
            },
            _ => self.put(Condition::Absent),
        };
        (key, request)
    }

    fn set(&mut self) -> (String, Request) {
        if self.calls.is_multiple_of(20) {
            return (self.prefix(), Request::List { delimiter: None, page_keys: 100 });
        }
        let number = self.bodies + 1;
        let key = format!("{}{}/{number:06}", self.prefix(), self.client);
        (key, self.put(Condition::None))
    }

    fn list(&mut self) -> (String, Request) {
        let key = self.key(12);
        let request = match self.rng.random_range(0..100) {
            0..45 => self.put(Condition::None),
            45..65 => Request::Delete { etag: None },
            dice => {
                let delimiter = (dice < 80).then(|| "/".to_owned());
                return (self.prefix(), Request::List { delimiter, page_keys: 5 });
            }
        };
        (key, request)
    }

    fn append(&mut self) -> (String, Request) {
        let key = self.key(1);
        match self.last_etags.remove(&key) {
            Some(Some(etag)) => (key, self.put(Condition::Etag(etag))),
            Some(None) => (key, self.put(Condition::Absent)),
            None => (key, Request::Get),
        }
    }

    fn upload(&mut self) -> (String, Request) {
        let Some(Upload { key, id, body, parts_sent, is_ended }) = self.upload.clone() else {
            return match self.rng.random_range(0..100) {
                0..30 => (self.key(KEYS), Request::Get),
                _ => (self.key(KEYS), Request::StartUpload),
            };
        };
        let dice = self.rng.random_range(0..100);
        let sent = body.map(|number| (number, payload::uploaded(self.seed, number)));
        match sent {
            Some((number, (_, parts))) if parts_sent < parts.len() => {
                (key, part(id, number, parts_sent, &parts))
            }
            Some(_) if dice < 30 => {
                self.upload = None;
                (key, Request::Abort { upload: id })
            }
            Some(_) if is_ended && dice < 70 => {
                self.upload = None;
                (key, Request::Get)
            }
            Some((_, (body, parts))) if is_ended || dice >= 40 => {
                (key, Request::Complete { upload: id, parts, body })
            }
            Some(_) | None => {
                let mark = if self.workload == Workload::Durable { payload::TWO_PARTS } else { 0 };
                let number = self.number() | mark;
                (key, part(id, number, 0, &payload::uploaded(self.seed, number).1))
            }
        }
    }

    fn durable(&mut self, calls: u32) -> (String, Request) {
        if let Some(key) = self.doubtful_keys.pop() {
            return (key, Request::Get);
        }
        if calls % CALLS_PER_RACE < CLIENTS_PER_KEY {
            let race = calls / CALLS_PER_RACE;
            let key = format!("{}{:05}/race/{race}", self.prefix(), self.generation);
            return (key, self.put(Condition::Absent));
        }
        match self.rng.random_range(0..1_000) {
            _ if self.upload.is_some() => self.upload(),
            0..10 => self.upload(),
            10..20 => {
                let key = format!("{}empty/{}-{}", self.prefix(), self.client, self.calls);
                let body = payload::plain(self.seed, payload::EMPTY);
                (key, Request::Put { body, condition: Condition::None })
            }
            20..35 => {
                let page_keys = self.rng.random_range(5..1_000);
                (self.prefix(), Request::List { delimiter: None, page_keys })
            }
            _ => self.register(),
        }
    }

    fn versions(&mut self) -> (String, Request) {
        let key = self.key(KEYS);
        let request = match self.rng.random_range(0..100) {
            0..40 => self.put(Condition::None),
            40..60 => Request::Delete { etag: None },
            60..65 => match self.last_version.clone() {
                Some((key, version)) => return (key, Request::DeleteVersion { version }),
                None => Request::Get,
            },
            65..90 => Request::Get,
            _ => {
                let (generation, _) = key.rsplit_once('/').unwrap_or((&key, ""));
                return (format!("{generation}/"), Request::ListVersions);
            }
        };
        (key, request)
    }
}

/// The request that sends the part after the first `sent` ones. `parts` are their entity tags.
fn part(upload: String, number: u64, sent: usize, parts: &[String]) -> Request {
    let body = Body { number, etag: parts[sent].clone() };
    Request::Part { upload, part: u32::try_from(sent + 1).unwrap_or(u32::MAX), body }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::group::{UNKNOWN_PER_GENERATION, groups};

    #[test]
    fn calls_follow_from_the_seed() {
        let calls = |seed, client| {
            let mut script = Script::new(seed, client, &WORKLOADS, &groups(24));
            (0..500).map(|_| script.call()).collect::<Vec<_>>()
        };
        for client in 0..24 {
            assert_eq!(calls(1, client), calls(1, client));
        }
        assert_ne!(calls(1, 0), calls(2, 0));
        assert_ne!(calls(1, 0), calls(1, 1));
    }

    #[test]
    fn a_group_goes_on_to_new_keys_when_too_much_is_unknown() {
        let groups = groups(CLIENTS_PER_KEY);
        let mut scripts = [0, 1].map(|client| Script::new(1, client, &[Workload::Lock], &groups));
        let mut keys = BTreeSet::new();
        for _ in 0..100 {
            for script in &mut scripts {
                let call = script.call();
                script.record(&call, &End::Info("lost".to_owned()));
                keys.insert(call.key);
            }
        }
        let unknown = u32::try_from(keys.len()).unwrap_or(0) * (UNKNOWN_PER_GENERATION + 1);
        assert!((100..=200).contains(&unknown), "{} keys", keys.len());
        let final_reads: BTreeSet<String> =
            scripts.iter().flat_map(Script::final_reads).map(|call| call.key).collect();
        assert!(final_reads.is_superset(&scripts[0].written) && scripts[0].written.len() > 10);
    }
}
