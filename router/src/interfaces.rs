//! The router's interfaces to other parts of the node, which implements them.

use std::collections::BTreeSet;
use std::fmt::Debug;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::function::Function;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::row::role::TrustedTokens;
use vaultaire_proto::{BucketId, BucketName, LinkId, ObjectKey};

use crate::error::Error;
use crate::host::ClientConnection;
use crate::query::Query;

/// Runs functions. The node has their modules, and calls the *runner*, the process that executes them.
pub trait Functions: Send + Sync + Debug {
    fn run<'call>(
        &'call self,
        function: &'call Function,
        invocation: Invocation,
    ) -> BoxFuture<'call, Result<FunctionOutput, FunctionFailure>>;

    /// Counts a call that did not reach the runner, because its bucket's share of memory was in use.
    fn count_busy(&self, bucket: &BucketName, function: &Function);
}

/// The result of a function.
#[derive(Debug)]
pub struct FunctionOutput {
    pub bytes: Vec<u8>,
    /// Whether every node would compute these bytes. `None`: that was not checked.
    pub is_repeatable: Option<bool>,
}

/// Why a function has no result.
#[derive(Debug)]
pub enum FunctionFailure {
    /// Too many functions are running.
    Busy,
    /// This node cannot run the function.
    Unavailable,
    /// The function itself failed. The client may see the reason.
    Failed { reason: String },
}

pub struct Invocation {
    pub bucket: BucketId,
    pub bucket_name: BucketName,
    pub key: ObjectKey,
    /// The object's content type. Empty: it has none.
    pub content_type: String,
    pub arguments: Vec<String>,
    pub input: Bytes,
    pub checks_repeatability: bool,
}

/// Checks the tokens of OpenID Connect providers.
#[async_trait]
pub trait IdentityProviders: Send + Sync + Debug {
    /// Returns the subject of a token that is valid, and of this issuer for this audience.
    async fn subject(&self, trusted: &TrustedTokens, token: &str) -> Result<String, Error>;
}

/// The interface through which requests reach other regions.
#[async_trait]
pub trait Regions: Send + Sync + Debug {
    /// Asks the destinations of new rules whether they accept the replicas. The destinations in `of_owner` must
    /// also allow the bucket's owner to write there.
    async fn check_rules(
        &self,
        bucket: &Bucket,
        rules: &[ReplicationRule],
        of_owner: &[LinkId],
    ) -> Result<(), Error>;

    /// Refuses to read a bucket that still lacks writes from another region, although clients have failed back.
    fn check_current(&self, bucket: &Bucket) -> Result<(), Error>;

    /// While clients return to this region, waits for what they have written to the bucket in others.
    async fn catch_up(&self, bucket: &Bucket);

    /// The time since the last client request to a replicated bucket, or `u64::MAX` without any.
    fn idle_ms(&self) -> u64;

    /// Whether this region refuses writes or cannot read some objects, whatever the other regions report.
    fn is_degraded(&self) -> bool;
}

/// Reaches the webhooks of the cluster.
#[async_trait]
pub trait Webhooks: Send + Sync + Debug {
    /// Sends S3's test event once. It is not queued: a webhook that refuses it would hold up real ones.
    async fn greet(&self, names: BTreeSet<&str>, bucket: &Bucket, request: &str);
}

#[async_trait]
pub trait Sites: Send + Sync + Debug {
    /// Answers a call that was signed with this key. It decides what the key may ask for.
    async fn answer(&self, access_key: &str, encrypted: &[u8]) -> Result<Vec<u8>, Error>;
}

/// Answers the calls of MinIO's admin API, and decides what their keys may do.
#[async_trait]
pub trait MinioAdmin: Send + Sync + Debug {
    async fn answer(&self, call: MinioAdminCall) -> Result<(StatusCode, Vec<u8>), Error>;
}

/// A call whose signature was verified.
#[derive(Debug)]
pub struct MinioAdminCall {
    /// The path after the version, such as `add-user`.
    pub name: String,
    pub query: Query,
    pub body: Bytes,
    pub access_key: String,
    pub connection: ClientConnection,
    pub headers: HeaderMap,
}
