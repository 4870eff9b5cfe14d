//! Records this process's billable activity at cloud backends: each request attempt, the bytes of its
//! response, restores and deletions. It knows no prices and no buckets. The node collects this in-memory
//! journal every few seconds, and attributes the usage by the keys of the blobs.
//!
//! `outbound::traffic` counts the same requests for metrics, by operation instead of by blob.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use http::{Response, StatusCode};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::{BackendKey, BlobKey, ClusterId, TimeMs};

use crate::failure::Failure;
use crate::identity;
use crate::outbound::transport::Chunks;

/// Traffic of further blobs is still counted, but only for its backend.
const BLOBS_MAX: usize = 10_000;

/// Further events are counted as dropped.
const EVENTS_MAX: usize = 100_000;

/// The segments of a blob's backend key.
const KEY_SEGMENTS: usize = 7;

static JOURNAL: Mutex<Journal> = Mutex::new(Journal::new());

/// The name of a backend, and the blob if a request is about one.
pub type Subject = (Arc<str>, Option<BlobKey>);

/// What happened since the journal was last taken.
#[derive(Debug, Default)]
pub struct Journal {
    pub traffic: BTreeMap<Subject, Traffic>,
    pub events: Vec<Event>,
}

/// Requests by the classes in which providers price them, and the bytes of their responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub puts: u64,
    pub copies: u64,
    pub parts: u64,
    pub gets: u64,
    pub lists: u64,
    /// Reads of the bucket's settings and of the backend's identity, which have no storage class.
    pub bucket_gets: u64,
    /// Bytes of blobs.
    pub read_bytes: u64,
    /// Bytes of all other responses.
    pub other_bytes: u64,
    pub dropped_events: u64,
}

/// Something whose price depends on the size or the age of its blob.
#[derive(Clone, Debug)]
pub struct Event {
    pub backend: Arc<str>,
    pub blob: BlobKey,
    pub kind: EventKind,
}

#[derive(Clone, Copy, Debug)]
pub enum EventKind {
    Deletion {
        size_bytes: u64,
    },
    Restore {
        speed: RestoreSpeed,
        days: u32,
    },
    /// A restored copy is kept for `days` from now, instead of until `expires`.
    Renewal {
        expires: TimeMs,
        days: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestClass {
    Put,
    Copy,
    Part,
    Get,
    List,
    BucketGet,
    Free,
}

/// Counts a request when it is dropped, because a store also charges for one that was cancelled.
#[derive(Debug)]
pub(crate) struct Attempt {
    subject: Subject,
    class: RequestClass,
}

/// Returns the journal of this process, and begins a new one.
pub fn take() -> Journal {
    std::mem::take(&mut *JOURNAL.lock())
}

pub fn record(event: Event) {
    JOURNAL.lock().add_event(event);
}

/// The blob that a path or a backend key ends with.
pub(crate) fn blob_of(path: &str) -> Option<BlobKey> {
    let path = percent_decode_str(path).decode_utf8().ok()?;
    let start = path.rmatch_indices('/').nth(KEY_SEGMENTS - 1).map_or(0, |(slash, _)| slash + 1);
    let key = BackendKey::parse(path.get(start..)?).ok()?;

    let cluster = ClusterId::parse(key.as_str().split('/').nth(1)?).ok()?;
    BlobKey::from_backend_key(&key, cluster)
}

impl Journal {
    const fn new() -> Self {
        Self { traffic: BTreeMap::new(), events: Vec::new() }
    }

    fn traffic_of(&mut self, subject: &Subject) -> &mut Traffic {
        let has_room = self.traffic.len() < BLOBS_MAX || self.traffic.contains_key(subject);
        let blob = subject.1.filter(|_| has_room);
        self.traffic.entry((Arc::clone(&subject.0), blob)).or_default()
    }

    fn add_event(&mut self, event: Event) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(event);
        } else {
            self.traffic_of(&(event.backend, None)).dropped_events += 1;
        }
    }
}

impl RequestClass {
    /// `operation` is a name of `outbound::operation`.
    fn of(operation: &str, path: &str) -> Self {
        match operation {
            "CopyObject" => Self::Copy,
            "CreateMultipartUpload" | "UploadPart" | "UploadPartCopy" => Self::Part,
            "HeadBucket" | "GetBucketConfiguration" => Self::BucketGet,
            "GetObject" | "HeadObject" if is_identity(path) => Self::BucketGet,
            // A restore is priced by its event.
            "AbortMultipartUpload" | "RestoreObject" => Self::Free,
            _ if operation.starts_with("Delete") => Self::Free,
            _ if operation.starts_with("List") => Self::List,
            _ if operation.starts_with("Get") || operation.starts_with("Head") => Self::Get,
            _ => Self::Put,
        }
    }
}

impl Attempt {
    pub fn begin(backend: &Arc<str>, operation: &str, path: &str) -> Self {
        let subject = (Arc::clone(backend), blob_of(path));
        Self { subject, class: RequestClass::of(operation, path) }
    }

    /// Passes the result on, and counts the bytes of its body as they arrive.
    pub fn finish(
        mut self,
        result: Result<Response<Chunks>, Failure>,
    ) -> Result<Response<Chunks>, Failure> {
        if !is_billed(&result) {
            self.class = RequestClass::Free;
            return result;
        }

        let response = result?;
        let is_blob = self.class == RequestClass::Get && response.status().is_success();
        let subject = self.subject.clone();
        Ok(response.map(|chunks| {
            chunks.inspect_ok(move |chunk| add_bytes(&subject, is_blob, chunk.len())).boxed()
        }))
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut journal = JOURNAL.lock();
        match self.class {
            RequestClass::Put => journal.traffic_of(&self.subject).puts += 1,
            RequestClass::Copy => journal.traffic_of(&self.subject).copies += 1,
            RequestClass::Part => journal.traffic_of(&self.subject).parts += 1,
            RequestClass::Get => journal.traffic_of(&self.subject).gets += 1,
            RequestClass::List => journal.traffic_of(&self.subject).lists += 1,
            RequestClass::BucketGet => journal.traffic_of(&self.subject).bucket_gets += 1,
            RequestClass::Free => {}
        }
    }
}

fn add_bytes(subject: &Subject, is_blob: bool, bytes: usize) {
    let mut journal = JOURNAL.lock();
    let traffic = journal.traffic_of(subject);
    if is_blob {
        traffic.read_bytes += bytes as u64;
    } else {
        traffic.other_bytes += bytes as u64;
    }
}

/// Providers do not charge for their own errors. A request without a response may have been executed.
fn is_billed(result: &Result<Response<Chunks>, Failure>) -> bool {
    match result {
        Ok(response) => {
            let status = response.status();
            !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS
        }
        Err(Failure::Misconfigured(_) | Failure::NotConnected(_)) => false,
        Err(Failure::TimedOut(_) | Failure::Interrupted(_) | Failure::TooLong) => true,
    }
}

fn is_identity(path: &str) -> bool {
    percent_decode_str(path).decode_utf8_lossy().ends_with(identity::NAME)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures::stream;
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::{EpochId, GroupId, NodeId};

    use super::*;

    fn blob(seq: u64) -> BlobKey {
        BlobKey {
            generation: 1,
            shard: GroupId(2),
            node: NodeId(3),
            epoch: EpochId(4),
            seq,
            form: BlobForm::Pack,
        }
    }

    fn response(status: u16) -> Response<Chunks> {
        let chunk = Bytes::from_static(b"12345");
        let chunks: Chunks = stream::iter([Ok(chunk.clone()), Ok(chunk)]).boxed();
        Response::builder().status(status).body(chunks).unwrap()
    }

    #[test]
    fn a_blob_is_found_behind_any_prefix_and_in_any_encoding() {
        let key = blob(5).backend_key(ClusterId([7; 16])).to_string();
        let encoded = key.replace('/', "%2F").replace('.', "%2E");

        for path in [key.clone(), format!("/bucket/w/Prefix/{key}"), format!("/bucket/{encoded}")] {
            assert_eq!(blob_of(&path), Some(blob(5)), "{path}");
        }
        assert_eq!(blob_of("/bucket/identity.json"), None);
    }

    #[tokio::test]
    async fn only_what_a_provider_bills_is_counted() {
        let backend: Arc<str> = Arc::from("only what a provider bills");
        let begin = |operation: &str| Attempt::begin(&backend, operation, "/bucket/key");

        let mut aborted = begin("GetObject").finish(Ok(response(200))).unwrap().into_body();
        aborted.next().await.unwrap().unwrap();
        let mut missing = begin("GetObject").finish(Ok(response(404))).unwrap().into_body();
        while missing.next().await.is_some() {}

        let timeout = Failure::TimedOut(Duration::from_secs(1));
        assert!(begin("PutObject").finish(Err(timeout)).is_err());
        assert!(begin("PutObject").finish(Ok(response(503))).is_ok());
        drop(begin("UploadPart"));
        drop(begin("ListObjects"));
        drop(begin("DeleteObject"));
        drop(Attempt::begin(&backend, "GetObject", "/bucket/identity.json"));

        let expected = Traffic {
            puts: 1,
            parts: 1,
            gets: 2,
            lists: 1,
            bucket_gets: 1,
            read_bytes: 5,
            other_bytes: 10,
            ..Traffic::default()
        };
        let counted = JOURNAL.lock().traffic[&(Arc::clone(&backend), None)];
        assert_eq!(counted, expected);
    }

    #[test]
    fn a_full_journal_loses_no_request() {
        let backend: Arc<str> = Arc::from("cold");
        let mut journal = Journal::new();
        for seq in 0..BLOBS_MAX as u64 + 7 {
            journal.traffic_of(&(Arc::clone(&backend), Some(blob(seq)))).gets += 1;
        }

        assert_eq!(journal.traffic.len(), BLOBS_MAX + 1);
        assert_eq!(journal.traffic[&(backend, None)].gets, 7);
    }
}
