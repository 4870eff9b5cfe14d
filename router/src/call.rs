//! `Call` is one authenticated request as the operations see it. `Context` is the state that all requests share.

pub mod attempt;
pub mod signing_time;

use std::sync::Arc;

use http::HeaderMap;
use s3s::Body;
use tokio::sync::Semaphore;
use vaultaire_proto::object::Version;
use vaultaire_proto::policy::Facts;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, Catalog, Clock, GroupId, ObjectKey};
use vaultaire_storage::pipeline::decode::FrameTables;
use vaultaire_storage::registry::Registry;

use crate::access_cache::AccessCache;
use crate::accesses::{Access, AccessKind};
use crate::auth::{Identity, Secrets};
use crate::config::{Defaults, Settings};
use crate::epochs::Epochs;
use crate::error::Error;
use crate::error::code::Code;
use crate::function_memory::FunctionMemory;
use crate::host::ClientAddress;
use crate::key_ring::KeyRing;
use crate::key_usage::KeyUsage;
use crate::known_objects::KnownObjects;
use crate::limits;
use crate::lost_copies::LostCopies;
use crate::operation::S3Operation;
use crate::promotion::ReadAccount;
use crate::query::Query;
use crate::quota_turn::SharingTurn;
use crate::read_shares::ReadShares;
use crate::request_id::ScopedRequestId;
use crate::source_connections::{SourceConnection, SourceConnections};
use crate::trailers::Trailers;

/// The state that all requests share.
#[derive(Debug)]
pub struct Context {
    pub catalog: Arc<dyn Catalog>,
    pub registry: Arc<Registry>,
    pub clock: Arc<dyn Clock>,
    pub epochs: Arc<Epochs>,
    pub settings: Settings,
    /// Policies and names that were read before.
    pub access: AccessCache,
    pub key_usage: KeyUsage,
    pub secrets: Arc<dyn Secrets>,
    /// The keys that objects are encrypted with.
    pub keys: KeyRing,
    /// Limits the memory for bodies of requests, in bytes.
    pub budget_in: Arc<Semaphore>,
    /// Limits the memory for bodies of responses, which slow readers may hold for long.
    pub budget_out: Arc<Semaphore>,
    /// Limits the share of `budget_out` that small reads of one backend hold.
    pub read_shares: ReadShares,
    pub frame_tables: FrameTables,
    /// Limits the memory for XML bodies. They are kept whole while they wait for `budget_in`, so
    /// they cannot share it.
    pub xml_budget: Semaphore,
    pub(crate) function_memory: Arc<FunctionMemory>,
    pub sharing: SharingTurn,
    /// Limits how many requests wait for archives.
    pub archive_readers: Semaphore,
    pub lost_copies: LostCopies,
    pub source_buckets: Arc<SourceConnections>,
    /// The objects of adopted buckets that the read cache may have.
    pub known_objects: Arc<KnownObjects>,
}

impl Context {
    pub fn new(
        catalog: Arc<dyn Catalog>,
        registry: Arc<Registry>,
        clock: Arc<dyn Clock>,
        epochs: Arc<Epochs>,
        secrets: Arc<dyn Secrets>,
        settings: Settings,
    ) -> Self {
        let half = settings.in_flight_bytes_max.max(limits::IN_FLIGHT_BYTES_MIN) / 2;
        let budget = || Arc::new(Semaphore::new(half.min(Semaphore::MAX_PERMITS)));
        let xml_budget = Semaphore::new(limits::XML_IN_FLIGHT_BYTES_MAX);
        let (budget_in, budget_out) = (budget(), budget());
        let access = AccessCache::default();
        let keys = KeyRing::new(Arc::clone(&catalog), Arc::clone(&secrets));
        let known_objects = Arc::new(KnownObjects::new(settings.cache.as_deref()));
        Self {
            catalog,
            registry,
            clock,
            epochs,
            settings,
            access,
            key_usage: KeyUsage::default(),
            secrets,
            keys,
            budget_in,
            budget_out,
            read_shares: ReadShares::new(half / 2),
            frame_tables: FrameTables::default(),
            xml_budget,
            function_memory: Arc::default(),
            sharing: SharingTurn::default(),
            archive_readers: Semaphore::new(limits::ARCHIVE_READERS_MAX),
            lost_copies: LostCopies::default(),
            source_buckets: Arc::default(),
            known_objects,
        }
    }

    /// The cluster's defaults for the settings that a bucket does not have.
    pub fn defaults(&self) -> Arc<Defaults> {
        self.settings.defaults.get()
    }

    /// Reports an access to an object, if an access log is kept.
    pub fn log_access(&self, bucket: &BucketName, key: &ObjectKey, kind: AccessKind) {
        if let Some(accesses) = &self.settings.accesses {
            accesses.note(Access { at: self.clock.now(), bucket, key, kind });
        }
    }

    /// The account to which a client's read of this version is charged, to decide its promotion to the hot tier.
    /// None: promotion does not apply to it.
    pub fn read_account(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        version: &Version,
    ) -> Option<Arc<dyn ReadAccount>> {
        self.settings.promotions.as_ref()?.account(bucket, key, version)
    }

    /// The connection to the source bucket of an adopted bucket.
    pub async fn source_connection(&self, bucket: &Bucket) -> Result<Arc<SourceConnection>, Error> {
        self.source_buckets.of(&*self.catalog, &*self.secrets, bucket).await
    }

    /// The shard that owns an object.
    pub fn shard(&self, bucket: &Bucket, key: &ObjectKey) -> GroupId {
        vaultaire_proto::command::shard_of(bucket.id, key, self.catalog.cluster().shards)
    }
}

/// One authenticated request.
#[derive(Debug)]
pub struct Call {
    /// The request ID in the response and the log.
    pub id: String,
    pub operation: S3Operation,
    pub bucket: Option<BucketName>,
    pub key: Option<ObjectKey>,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: Body,
    /// Filled when the body has been read to its end.
    pub trailers: Option<Trailers>,
    pub identity: Identity,
    /// The bucket's row, read while the signature was checked.
    pub row: Option<Bucket>,
    /// The generation of the bucket under which the request was authorized. None: it has not been yet.
    pub authorized_generation: Option<u64>,
    pub address: ClientAddress,
    /// Selects the condition keys that count in the sender's favor in its own policies. A replication rule has no client or headers.
    pub ignored_keys: Option<fn(&str) -> bool>,
    /// Whether the node makes this request to read or write the tags that a copy inherits. Those need
    /// no permission beyond the copy's own.
    pub inherits_tags: bool,
    /// For the PUT that carries out a copy: the headers of that copy, which policies can ask about.
    pub copy_headers: Option<Box<HeaderMap>>,
    /// The condition keys of the new object, once its upload or the source of its tags has been read.
    pub object_facts: Option<Arc<Facts>>,
    /// For the PUT of a copy onto itself: the digest of the version that must still be current.
    pub copied_source: Option<u64>,
}

impl Call {
    /// The bucket that the request names. The gate refuses bucket operations without one.
    pub fn bucket_name(&self) -> Result<&BucketName, Error> {
        self.bucket.as_ref().ok_or_else(|| Error::new(Code::InvalidBucketName))
    }

    /// The key that the request names. The gate refuses object operations without one.
    pub fn object_key(&self) -> Result<&ObjectKey, Error> {
        self.key.as_ref().ok_or_else(|| Error::new(Code::InvalidURI))
    }

    /// A header as text. A value that is not visible ASCII becomes U+FFFD, not `None`: an
    /// unreadable copy range must not copy the whole object.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or("\u{fffd}"))
    }

    /// A number in the query. Without one, or if it is larger, the result is `max`.
    pub fn count(&self, name: &'static str, max: usize) -> Result<usize, Error> {
        match self.query.get(name) {
            None | Some("") => Ok(max),
            Some(text) => match text.parse::<u64>() {
                Ok(count) if i32::try_from(count).is_ok() => {
                    Ok(usize::try_from(count).map_or(max, |count| count.min(max)))
                }
                _ => Err(Error::argument(name, "must be an integer between 0 and 2147483647")
                    .detail("ArgumentValue", text)),
            },
        }
    }

    /// A new ID for one of this request's commands.
    pub fn request_id(&self) -> ScopedRequestId {
        attempt::request_id(self)
    }

    pub fn take_body(&mut self) -> Body {
        std::mem::take(&mut self.body)
    }
}
