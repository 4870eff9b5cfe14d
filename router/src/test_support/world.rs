//! A complete S3 front in this process, and a builder for requests to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use http_body_util::BodyExt;
use s3s::Body;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_proto::row::{AccessKey, BackendState, RingKey};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{
    BackendId, Catalog, Clock, Command, GroupId, NodeId, Operation, Response, TimeMs,
};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::registry::Registry;

use super::sign::{self, Keys, Scope};
use crate::auth::{Secret, Secrets};
use crate::config::Settings;
use crate::epochs::Epochs;
use crate::error::Error;
use crate::error::code::Code;
use crate::health::Readiness;
use crate::metrics::Metrics;
use crate::reply::Reply;
use crate::request_id;
use crate::service::{S3Service, ServiceDeps};
use crate::targets::BackendSelector;

pub const HOST: &str = "localhost:9000";
pub const BASE_DOMAIN: &str = "s3.example.com";
const SHARDS: u16 = 4;

/// The real time, since s3s compares signatures with it.
#[derive(Debug)]
pub struct RealClock;

impl Clock for RealClock {
    fn now(&self) -> TimeMs {
        let ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        TimeMs(u64::try_from(ms).unwrap())
    }
}

/// The clock of a cluster that was off for so many milliseconds, and whose time nobody has confirmed yet.
#[derive(Debug)]
pub struct HeldClock(pub u64);

impl Clock for HeldClock {
    fn now(&self) -> TimeMs {
        RealClock.now()
    }

    fn wall(&self) -> TimeMs {
        self.now().plus_ms(self.0)
    }
}

/// Decrypts secrets by inverting every bit.
#[derive(Debug)]
pub struct InvertedSecrets;

#[async_trait::async_trait]
impl Secrets for InvertedSecrets {
    fn encrypt(&self, _: &str, secret: &Secret) -> Vec<u8> {
        secret.expose().bytes().map(|byte| !byte).collect()
    }

    async fn open_named_key(&self, row: &NamedKey) -> Result<[u8; 32], Error> {
        let bytes: Vec<u8> = row.encrypted_key.iter().map(|byte| !byte).collect();
        bytes.try_into().map_err(|_| Error::new(Code::ServiceUnavailable))
    }

    fn decrypt(&self, row: &AccessKey) -> Option<Secret> {
        let bytes = row.encrypted_secret.iter().map(|byte| !byte).collect();
        String::from_utf8(bytes).ok().map(Secret::new)
    }

    fn decrypt_source_secret_key(&self, _: &SourceBucket) -> Result<Option<Secret>, Error> {
        Ok(Some(Secret::new("secret".to_owned())))
    }

    fn decrypt_ring_key(&self, row: &RingKey) -> Option<[u8; 32]> {
        let bytes: Vec<u8> = row.encrypted_key.iter().map(|byte| !byte).collect();
        bytes.try_into().ok()
    }
}

#[derive(Debug)]
struct Ready;

impl Readiness for Ready {
    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}

/// A front with its catalog and backend, and two users.
pub struct World {
    pub service: S3Service,
    pub catalog: Arc<LocalCatalog>,
    pub registry: Arc<Registry>,
    pub memory: Arc<Memory>,
    pub epochs: Arc<Epochs>,
    pub ann: Keys,
    pub bob: Keys,
}

impl World {
    pub async fn new() -> Self {
        Self::with_memory(Memory::new(BackendId(1), "memory")).await
    }

    pub async fn with_memory(memory: Memory) -> Self {
        Self::of(memory, Arc::new(RealClock)).await
    }

    pub async fn with_clock(clock: Arc<dyn Clock>) -> Self {
        Self::of(Memory::new(BackendId(1), "memory"), clock).await
    }

    async fn of(memory: Memory, clock: Arc<dyn Clock>) -> Self {
        let catalog = Arc::new(LocalCatalog::new(SHARDS, clock.clone()));
        let memory = Arc::new(memory);
        let registry = Arc::new(Registry::default());
        registry.insert(memory.clone()).unwrap();
        let epochs = Epochs::new(catalog.clone(), clock.clone(), NodeId(1), 1);
        let service = service(catalog.clone(), &registry, &epochs, clock);
        assert_eq!(add_backend(&catalog, "memory").await, BackendId(1));
        let ann = user(&catalog, "ann").await;
        let bob = user(&catalog, "bob").await;
        Self { service, catalog, registry, memory, epochs, ann, bob }
    }

    /// A front with a bucket that belongs to Ann.
    pub async fn with_bucket(bucket: &str) -> Self {
        let world = Self::new().await;
        world.put(&format!("/{bucket}")).await.expect(200);
        world
    }

    /// Another node of the cluster, which reaches the catalog in its own way.
    pub fn beside(&self, node: u64, catalog: Arc<dyn Catalog>) -> Self {
        let epochs = Epochs::new(catalog.clone(), Arc::new(RealClock), NodeId(node), 1);
        Self {
            service: service(catalog, &self.registry, &epochs, Arc::new(RealClock)),
            catalog: self.catalog.clone(),
            registry: self.registry.clone(),
            memory: self.memory.clone(),
            epochs,
            ann: self.ann.clone(),
            bob: self.bob.clone(),
        }
    }

    /// Takes the copies that reads have reported.
    pub fn damaged(&self) -> BTreeSet<Location> {
        self.service.context().settings.targets.damaged.take()
    }

    /// Commits a command to the control group.
    pub async fn control(&self, operation: Operation) -> Response {
        commit(&self.catalog, operation).await
    }

    /// Adds the first key that objects are encrypted with.
    pub async fn add_ring_key(&self) {
        let add = Operation::AddRingKey { number: 1, encrypted_key: vec![!9; 32] };
        assert_eq!(self.control(add).await, Response::Done);
    }

    pub fn ask(&self, method: Method, uri: &str) -> TestRequest<'_> {
        let mut headers = HeaderMap::new();
        headers.insert("host", HeaderValue::from_static(HOST));
        TestRequest {
            world: self,
            method,
            uri: uri.to_owned(),
            headers,
            body: Bytes::new(),
            signed_by: Some(self.ann.clone()),
            scope: Scope::default(),
        }
    }

    pub fn get(&self, uri: &str) -> TestRequest<'_> {
        self.ask(Method::GET, uri)
    }

    pub fn head(&self, uri: &str) -> TestRequest<'_> {
        self.ask(Method::HEAD, uri)
    }

    pub fn put(&self, uri: &str) -> TestRequest<'_> {
        self.ask(Method::PUT, uri)
    }

    pub fn post(&self, uri: &str) -> TestRequest<'_> {
        self.ask(Method::POST, uri)
    }

    pub fn delete(&self, uri: &str) -> TestRequest<'_> {
        self.ask(Method::DELETE, uri)
    }
}

fn service(
    catalog: Arc<dyn Catalog>,
    registry: &Arc<Registry>,
    epochs: &Arc<Epochs>,
    clock: Arc<dyn Clock>,
) -> S3Service {
    let settings = Settings {
        base_domain: Some(BASE_DOMAIN.to_owned()),
        ..Settings::new(Arc::new(BackendSelector::of_node(&[BackendId(1)])))
    };
    S3Service::new(ServiceDeps {
        catalog,
        registry: registry.clone(),
        clock,
        secrets: Arc::new(InvertedSecrets),
        epochs: epochs.clone(),
        readiness: Arc::new(Ready),
        metrics: Metrics::register(&mut prometheus_client::registry::Registry::default()),
        settings,
    })
}

async fn commit(catalog: &LocalCatalog, operation: Operation) -> Response {
    let request = request_id::fresh();
    let command =
        Command { group: GroupId::CONTROL, request, not_after: TimeMs(u64::MAX), operation };
    catalog.commit(command).await.unwrap()
}

/// Adds a backend and makes it known to every shard.
pub async fn add_backend(catalog: &LocalCatalog, name: &str) -> BackendId {
    let put = Operation::PutBackend {
        node: None,
        name: name.to_owned(),
        kind: "memory".to_owned(),
        state: BackendState::Active,
    };
    let Response::Backend(row) = commit(catalog, put).await else { panic!("no backend") };
    let id = row.id;
    settle_backend(catalog, row).await.unwrap();
    id
}

/// Adds a user with one key.
pub async fn user(catalog: &LocalCatalog, name: &str) -> Keys {
    let Response::User(user) =
        commit(catalog, Operation::CreateUser { name: name.to_owned() }).await
    else {
        panic!("no user")
    };
    let keys =
        Keys { access: format!("AK{}", name.to_uppercase()), secret: format!("secret of {name}") };
    let encrypted_secret = keys.secret.bytes().map(|byte| !byte).collect();
    let create = Operation::CreateAccessKey {
        user: user.id,
        access_key: keys.access.clone(),
        encrypted_secret,
    };
    assert!(matches!(commit(catalog, create).await, Response::AccessKey(_)));
    keys
}

/// A request, which is sent when it is awaited.
#[derive(Clone)]
pub struct TestRequest<'a> {
    world: &'a World,
    pub method: Method,
    pub uri: String,
    pub headers: HeaderMap,
    body: Bytes,
    signed_by: Option<Keys>,
    pub scope: Scope,
}

impl TestRequest<'_> {
    pub fn header(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        let value = HeaderValue::from_bytes(value.as_ref()).unwrap();
        self.headers.insert(HeaderName::try_from(name).unwrap(), value);
        self
    }

    pub fn with_headers(self, pairs: &[(&str, &str)]) -> Self {
        pairs.iter().fold(self, |ask, (name, value)| ask.header(name, value))
    }

    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    pub fn by(mut self, keys: &Keys) -> Self {
        self.signed_by = Some(keys.clone());
        self
    }

    pub fn by_nobody(mut self) -> Self {
        self.signed_by = None;
        self
    }

    /// Signs the headers so far, once. Returns the signature, which signed chunks begin with.
    pub fn sign(&mut self) -> Option<String> {
        let keys = self.signed_by.take()?;
        if !self.headers.contains_key("x-amz-content-sha256") {
            let hash = sign::hex_sha256(&self.body);
            self.headers.insert("x-amz-content-sha256", HeaderValue::try_from(hash).unwrap());
        }
        Some(sign::in_header(&keys, &self.scope, &self.method, &self.uri, &mut self.headers))
    }

    /// Signs the hash of the body and sends a Content-Length, as boto3 does over HTTP. The body of
    /// the response is not read.
    pub async fn begin(mut self) -> Reply {
        if !self.headers.contains_key("content-length") {
            self.headers.insert("content-length", HeaderValue::from(self.body.len()));
        }
        self.sign();
        let body = std::mem::take(&mut self.body);
        self.begin_with(Body::from(body)).await
    }

    async fn begin_with(mut self, body: Body) -> Reply {
        self.sign();
        let mut request = Request::new(body);
        *request.method_mut() = self.method;
        *request.uri_mut() = self.uri.parse().unwrap();
        *request.headers_mut() = self.headers;
        self.world.service.answer(request).await
    }

    /// Sends another body, whose length and hash are what the headers say.
    pub async fn send_body(self, body: Body) -> TestResponse {
        TestResponse::of(self.begin_with(body).await).await
    }

    /// Sends the body in signed chunks, as restic does.
    pub async fn send_chunks(self, chunk: usize) -> TestResponse {
        let keys = self.signed_by.clone().unwrap();
        let length = self.body.len().to_string();
        let mut ask = self
            .header("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")
            .header("content-encoding", "aws-chunked")
            .header("x-amz-decoded-content-length", length);
        let seed = ask.sign().unwrap();
        let wire = sign::chunks(&keys, &ask.scope, &seed, &ask.body, chunk);
        ask.headers.insert("content-length", HeaderValue::from(wire.len()));
        ask.send_body(Body::from(wire)).await
    }

    /// Sends the body in unsigned chunks with a checksum in the trailer and no Content-Length, as
    /// SDKs do over TLS.
    pub async fn send_trailer(self, chunk: usize, name: &str, value: &str) -> TestResponse {
        let length = self.body.len().to_string();
        let wire = sign::unsigned_chunks(&self.body, chunk, (name, value));
        let ask = self
            .header("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
            .header("content-encoding", "aws-chunked")
            .header("x-amz-decoded-content-length", length)
            .header("x-amz-trailer", name);
        ask.send_body(Body::from(wire)).await
    }
}

impl<'a> IntoFuture for TestRequest<'a> {
    type Output = TestResponse;
    type IntoFuture = LocalBoxFuture<'a, TestResponse>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { TestResponse::of(self.begin().await).await })
    }
}

/// A response.
#[derive(Debug)]
pub struct TestResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Result<Bytes, String>,
}

impl TestResponse {
    pub async fn of(reply: Reply) -> Self {
        let (parts, body) = reply.into_parts();
        let body = body.collect().await.map(|collected| collected.to_bytes());
        Self {
            status: parts.status,
            headers: parts.headers,
            body: body.map_err(|error| error.to_string()),
        }
    }

    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        self
    }

    /// Asserts that this is a complete error with this status and code.
    #[track_caller]
    pub fn refused(self, status: u16, code: &str) -> Self {
        let text = self.text();
        assert_eq!(
            (self.status.as_u16(), self.tag("Code").as_deref()),
            (status, Some(code)),
            "{text}"
        );
        for name in ["Message", "Resource", "RequestId"] {
            assert!(
                self.tag(name).is_some_and(|text| !text.is_empty()),
                "{name} is missing: {text}"
            );
        }
        assert_eq!(self.tag("RequestId").as_deref(), Some(self.header("x-amz-request-id")));
        self
    }

    #[track_caller]
    pub fn bytes(&self) -> Bytes {
        self.body.clone().unwrap()
    }

    pub fn text(&self) -> String {
        match &self.body {
            Ok(body) => String::from_utf8_lossy(body).into_owned(),
            Err(error) => format!("broken off: {error}"),
        }
    }

    #[track_caller]
    pub fn header(&self, name: &str) -> &str {
        match self.headers.get(name) {
            Some(value) => std::str::from_utf8(value.as_bytes()).unwrap(),
            None => panic!("no {name} in {:?}", self.headers),
        }
    }

    /// The first element of this name.
    pub fn tag(&self, name: &str) -> Option<String> {
        self.tags(name).into_iter().next()
    }

    /// Every element of this name.
    pub fn tags(&self, name: &str) -> Vec<String> {
        let text = self.text();
        let (open, close) = (format!("<{name}>"), format!("</{name}>"));
        let pieces = text.split(&open).skip(1);
        let found = pieces.filter_map(|rest| rest.split_once(&close).map(|(inner, _)| inner));
        found.map(|inner| quick_xml::escape::unescape(inner).unwrap().into_owned()).collect()
    }
}
