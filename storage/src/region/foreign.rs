//! A third-party S3 service ("foreign store") as a replication destination. It does not speak the protocol
//! between Vaultaire clusters, so this module answers that protocol's bucket queries with ordinary S3
//! requests. `objects` has the requests that write. None of them can remove a version.

pub mod objects;
pub mod description;
mod probe;

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Method, StatusCode};
use parking_lot::Mutex;
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteRecoveryPoint};
use vaultaire_proto::row::replication::{Receipt, Remote};
use vaultaire_proto::{BucketName, ClusterId, TimeMs};

use self::objects::OpenUploads;
use self::objects::search::RecentReplicas;
use super::connection::{Connection, Response, Unsigned, refusal, whole};
use super::{Payload, Region, RegionError};
use crate::backend::ByteStream;
use crate::error::Source;
use crate::outbound::escaping::{ESCAPED, query_string};
use crate::provider::{Profile, Provider};

/// The error code for a bucket that cannot accept any replica. Vaultaire remotes use the same code.
pub const UNFIT: &str = "InvalidBucketState";

/// How long a bucket's ID is cached while no request fails. Each lookup is a billed request.
const SAME_BUCKET: Duration = Duration::from_secs(30);
/// How long versioning counts as enabled. Without it a write may replace a version.
const STILL_VERSIONED: Duration = Duration::from_secs(1);
/// After such a pause in writes, the bucket may have been created again without a request failing.
const WRITES_PAUSED: Duration = Duration::from_secs(3);
const LOOKS_AT_ONCE: usize = 16;
/// The ID of a bucket whose creation date the access key may not read.
const UNDATED: u64 = 1;

#[derive(Debug)]
pub struct ForeignStore {
    connection: Connection,
    /// Stands in for a cluster ID. It depends on the address, since another address may have other buckets.
    identity: ClusterId,
    /// The ids of buckets, and when they were read.
    ids: Mutex<BTreeMap<BucketName, (u64, Instant)>>,
    versioned: Mutex<BTreeMap<BucketName, Instant>>,
    uploads: OpenUploads,
    recent: RecentReplicas,
    profile: Profile,
    /// Whether the default encryption of each bucket uses a KMS key, and when that was read.
    kms_defaults: Mutex<BTreeMap<BucketName, (bool, Instant)>>,
    omits_encryption: bool,
    omits_tags: bool,
}

/// A request without its address.
#[derive(Default)]
struct Call<'a> {
    method: Method,
    query: &'a [(&'a str, &'a str)],
    headers: HeaderMap,
    document: Bytes,
    payload: Option<Payload>,
}

impl ForeignStore {
    /// The process must have installed its TLS provider.
    pub fn new(remote: &Remote, region: &str, secret_key: &str) -> Result<Self, Source> {
        Ok(Self {
            connection: Connection::new(remote, region, secret_key)?,
            identity: ClusterId(digest(&remote.url)),
            ids: Mutex::default(),
            versioned: Mutex::default(),
            uploads: OpenUploads::default(),
            recent: RecentReplicas::default(),
            profile: Profile::new(Provider::of_url(&remote.url)),
            kms_defaults: Mutex::default(),
            omits_encryption: remote.omits_encryption,
            omits_tags: remote.omits_tags,
        })
    }

    pub fn profile(&self) -> &Profile {
        &self.profile
    }

    /// `path` is escaped already. Returns an answer of any status.
    async fn send(&self, path: &str, call: Call<'_>) -> Result<Response, RegionError> {
        // Many services and proxies resolve such segments, and would write another key.
        if path.split('/').any(|segment| matches!(segment, "." | "..")) {
            let why = "a key with . or .. between slashes cannot be written in a URL";
            return Err(refused("InvalidArgument", why));
        }
        let Call { method, query, headers, document, payload } = call;
        let target = format!("{path}{}", query_string(query));
        let request = Unsigned { method, target, headers, document, payload };
        let answer = self.connection.send_s3(request).await;
        answer.inspect_err(|_| self.ids.lock().clear())
    }

    /// Returns the headers and the body of a success.
    async fn call(&self, path: &str, call: Call<'_>) -> Result<(HeaderMap, Bytes), RegionError> {
        let answer = self.send(path, call).await?;
        let (status, headers) = (answer.status(), answer.headers().clone());
        self.profile.observe(status, &headers);
        let body = whole(answer).await?;
        match status.is_success() {
            true => Ok((headers, body)),
            false => Err(failure(status, &body)),
        }
    }

    async fn read<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, RegionError> {
        parsed(&self.call(path, Call { query, ..Call::default() }).await?.1)
    }

    async fn document(
        &self,
        bucket: &BucketName,
        query: &[(&str, &str)],
    ) -> Result<Bytes, RegionError> {
        let answer = self.send(&format!("/{bucket}"), Call { query, ..Call::default() }).await?;
        let status = answer.status();
        let body = whole(answer).await?;
        if status.is_success() {
            return Ok(body);
        }

        // A proxy refuses without S3's XML.
        let is_final = status.is_client_error() && ![408, 429].contains(&status.as_u16());
        Err(match failure(status, &body) {
            RegionError::Unreachable(why) if is_final => refused("AccessDenied", why),
            error => error,
        })
    }

    /// Call it before each write. An error from it applies to the whole bucket.
    pub async fn check_versioning(&self, bucket: &BucketName) -> Result<(), RegionError> {
        #[derive(Deserialize)]
        struct Versioning {
            #[serde(default, rename = "Status")]
            status: String,
        }
        let now = Instant::now();
        if self.versioned.lock().get(bucket).is_some_and(|at| now < *at + STILL_VERSIONED) {
            return Ok(());
        }
        let why = match self.read(&format!("/{bucket}"), &[("versioning", "")]).await {
            Ok(Versioning { status }) if status == "Enabled" => {
                let former = self.versioned.lock().insert(bucket.clone(), now);
                if former.is_none_or(|at| at + WRITES_PAUSED < now) {
                    self.ids.lock().remove(bucket);
                }
                return Ok(());
            }
            Ok(_) => "Destination bucket must have versioning enabled.".to_owned(),
            Err(RegionError::Refused { message, .. }) => {
                format!("The versioning of bucket {bucket} cannot be read: {message}")
            }
            Err(error) => return Err(error),
        };
        self.ids.lock().remove(bucket);
        Err(refused(UNFIT, why))
    }

    async fn check_lock(&self, bucket: &BucketName) -> Result<(), RegionError> {
        #[derive(Deserialize)]
        struct Lock {
            #[serde(default, rename = "ObjectLockEnabled")]
            status: String,
        }
        let needed = "Destination bucket must have Object Lock enabled, since the source has.";
        match self.read(&format!("/{bucket}"), &[("object-lock", "")]).await {
            Ok(Lock { status }) if status == "Enabled" => Ok(()),
            Ok(_) => Err(refused(UNFIT, needed)),
            Err(RegionError::Refused { message, .. }) => {
                Err(refused(UNFIT, format!("{needed} {message}")))
            }
            Err(error) => Err(error),
        }
    }

    /// The creation dates of the buckets with a prefix. A valid access key may lack permission to list them.
    async fn creation_dates(&self, prefix: &str) -> Result<BTreeMap<String, String>, RegionError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Listing {
            buckets: Buckets,
        }
        #[derive(Deserialize)]
        struct Buckets {
            #[serde(default, rename = "Bucket")]
            all: Vec<Bucket>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Bucket {
            name: String,
            #[serde(default)]
            creation_date: String,
        }
        let query = [("prefix", prefix)];
        match self.read("/", if prefix.is_empty() { &[] } else { &query }).await {
            Ok(Listing { buckets }) => {
                Ok(buckets.all.into_iter().map(|one| (one.name, one.creation_date)).collect())
            }
            Err(RegionError::Refused { code, .. })
                if ["AccessDenied", "NotImplemented"].contains(&code.as_str()) =>
            {
                Ok(BTreeMap::new())
            }
            Err(error) => Err(error),
        }
    }

    /// An ID derived from the creation date, so that a re-created bucket is replicated again. 0: no such bucket.
    /// Some stores also change the date of an existing bucket: see `keys_older_than_bucket`.
    async fn bucket_id(
        &self,
        RemoteRecoveryPoint { bucket, id: former, .. }: RemoteRecoveryPoint,
    ) -> Result<u64, RegionError> {
        let now = Instant::now();
        if let Some((id, _)) =
            self.ids.lock().get(&bucket).filter(|(_, at)| now < *at + SAME_BUCKET)
        {
            return Ok(*id);
        }
        let id = match self.creation_dates(bucket.as_str()).await?.get(bucket.as_str()) {
            Some(date) => u64::from_be_bytes(digest(date)).max(UNDATED),
            None => {
                let call = Call { method: Method::HEAD, ..Call::default() };
                match self.send(&format!("/{bucket}"), call).await?.status() {
                    StatusCode::NOT_FOUND => return Ok(0),
                    status if status.is_server_error() => return Err(failure(status, b"")),
                    _ => former.map_or(UNDATED, |former| former.0.max(UNDATED)),
                }
            }
        };
        self.ids.lock().insert(bucket, (id, now));
        Ok(id)
    }

    /// Builds the greeting for the store, which replicates nothing back and does not order versions by their IDs.
    fn greeting(&self) -> RegionAnswer {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = TimeMs(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        RegionAnswer::Greeting {
            cluster: self.identity,
            now,
            sends_back: false,
            had_versions: false,
            prices: Vec::new(),
        }
    }
}

#[async_trait]
impl Region for ForeignStore {
    async fn ask(
        &self,
        request: RegionRequest,
        _: Option<Payload>,
    ) -> Result<RegionAnswer, RegionError> {
        match request {
            RegionRequest::Greet => self.creation_dates("").await.map(|_| self.greeting()),
            RegionRequest::Inspect { to, needs_lock, .. } => {
                self.check_versioning(&to.name).await?;
                if needs_lock {
                    self.check_lock(&to.name).await?;
                }
                Ok(self.greeting())
            }
            RegionRequest::Note(note) => {
                let ids = stream::iter(note.recovery_points)
                    .map(|recovery_point| self.bucket_id(recovery_point));
                let buckets = ids.buffered(LOOKS_AT_ONCE).try_collect().await?;
                let history = u64::from_be_bytes(digest(self.identity.0)).max(1);
                let receipt = Receipt { history, round: 0 };
                Ok(RegionAnswer::Noted {
                    cluster: self.identity,
                    receipt,
                    is_repairing: false,
                    buckets,
                    taken: Vec::new(),
                })
            }
            RegionRequest::Offer { .. }
            | RegionRequest::Site { .. }
            | RegionRequest::Put { .. }
            | RegionRequest::Begin { .. }
            | RegionRequest::PutPart { .. }
            | RegionRequest::Complete { .. }
            | RegionRequest::Remove { .. }
            | RegionRequest::CatchUp { .. }
            | RegionRequest::Lag
            | RegionRequest::List { .. }
            | RegionRequest::Fetch { .. } => Err(no_region()),
        }
    }

    async fn fetch(&self, _: RegionRequest) -> Result<ByteStream, RegionError> {
        Err(no_region())
    }

    fn foreign(&self) -> Option<&ForeignStore> {
        Some(self)
    }
}

fn no_region() -> RegionError {
    refused(
        "NotImplemented",
        "it is a plain S3 service, which does not have this cluster's version IDs",
    )
}

fn refused(code: &str, message: impl Into<String>) -> RegionError {
    RegionError::Refused { code: code.to_owned(), message: message.into() }
}

/// After a server error it is unknown whether the request was executed. Messages are often empty or vague,
/// so the error code is included.
fn failure(status: StatusCode, body: &[u8]) -> RegionError {
    let is_definite = status.as_u16() < 500 || [501, 507].contains(&status.as_u16());
    match refusal(status, body) {
        RegionError::Refused { code, message } => {
            let message = format!("{message} ({code})").trim_start().to_owned();
            match is_definite || code == "SlowDown" {
                true => RegionError::Refused { code, message },
                false => RegionError::Unreachable(format!("it answers {status}: {message}")),
            }
        }
        other => other,
    }
}

fn parsed<T: DeserializeOwned>(document: &[u8]) -> Result<T, RegionError> {
    quick_xml::de::from_reader(document)
        .map_err(|_| RegionError::Garbled("it is not valid S3 XML".to_owned()))
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn digest<const BYTES: usize>(of: impl AsRef<[u8]>) -> [u8; BYTES] {
    let hash = Sha256::digest(of);
    std::array::from_fn(|place| hash[place])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_rules_a_write_out_is_a_refusal() {
        for (status, body, shown) in [
            (403, "<Error><Code>QuotaExceeded</Code></Error>", "refuses: (QuotaExceeded)"),
            (
                503,
                "<Error><Code>SlowDown</Code><Message>Wait.</Message></Error>",
                "refuses: Wait. (SlowDown)",
            ),
            (
                500,
                "<Error><Code>InternalError</Code><Message/></Error>",
                "cannot be reached: it answers 500",
            ),
            (502, "<html>Bad Gateway</html>", "cannot be reached: its endpoint returned"),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let error = failure(status, body.as_bytes()).to_string();
            assert!(error.starts_with(shown), "{error}");
        }
    }
}
