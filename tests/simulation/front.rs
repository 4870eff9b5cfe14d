//! A cluster without Raft: the real S3 front over a catalog and one backend in memory.

use std::sync::Arc;

use bytes::Bytes;
use hyper::Response as Answered;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_data::data::DataContext;
use vaultaire_data::data::deletion_guard::DeletionGuard;
use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_proto::row::{AccessKey, BackendState, RingKey};
use vaultaire_proto::settle::{settle_backend, settle_bucket};
use vaultaire_proto::{
    BackendId, BucketId, Catalog, Clock, GroupId, NodeId, Operation, Response, UserId,
};
use vaultaire_router::auth::{Secret, Secrets};
use vaultaire_router::config::Settings;
use vaultaire_router::epochs::Epochs;
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::health::Readiness;
use vaultaire_router::service::{S3Service, ServiceDeps};
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::registry::Registry;

use super::s3::{self, Call, SECRET};
use super::workers;

/// The access key of the bucket's owner.
pub const OWNER: &str = "OWNER";
pub const BUCKET: &str = "photos";
pub const TIER: &str = "memory";
const BACKEND: BackendId = BackendId(1);

pub fn registry() -> Arc<Registry> {
    let registry = Registry::default();
    registry.insert(Arc::new(Memory::new(BACKEND, TIER))).expect("it is the first backend");
    Arc::new(registry)
}

pub fn start(
    rows: Arc<dyn Catalog>,
    clock: Arc<dyn Clock>,
    registry: Arc<Registry>,
    node: NodeId,
) -> (S3Service, DataContext) {
    let context = context(rows, clock, registry, node);
    let settings = Settings::new(Arc::clone(&context.targets));

    (service_of(&context, Arc::new(Open), settings), context)
}

/// The context of the only node, which leads all groups.
pub fn context(
    rows: Arc<dyn Catalog>,
    clock: Arc<dyn Clock>,
    registry: Arc<Registry>,
    node: NodeId,
) -> DataContext {
    let shards = rows.cluster().shards;
    let epochs = Epochs::new(rows.clone(), clock.clone(), node, 1);
    let targets = Arc::new(BackendSelector::of_node(&[BACKEND]));
    targets.name_pools(vec![TIER.to_owned()]);
    let mut metrics = prometheus_client::registry::Registry::default();
    let garbage = workers::settings();

    DataContext {
        proposer: Proposer::new(rows, clock),
        registry,
        leads: Arc::new(|_| true),
        deletion_guard: Arc::new(DeletionGuard::new(&garbage, shards)),
        garbage,
        targets,
        epochs,
        metrics: Arc::new(Metrics::register(&mut metrics)),
        notes: None,
    }
}

pub fn service_of(
    context: &DataContext,
    secrets: Arc<dyn Secrets>,
    settings: Settings,
) -> S3Service {
    let DataContext { proposer, registry, epochs, .. } = context;
    let deps = deps(proposer.shared_catalog(), proposer.shared_clock(), registry, epochs, settings);

    S3Service::new(ServiceDeps { secrets, ..deps })
}

/// The S3 front end of a node.
pub fn service(
    catalog: Arc<dyn Catalog>,
    clock: Arc<dyn Clock>,
    registry: &Arc<Registry>,
    epochs: &Arc<Epochs>,
    settings: Settings,
) -> S3Service {
    S3Service::new(deps(catalog, clock, registry, epochs, settings))
}

fn deps(
    catalog: Arc<dyn Catalog>,
    clock: Arc<dyn Clock>,
    registry: &Arc<Registry>,
    epochs: &Arc<Epochs>,
    settings: Settings,
) -> ServiceDeps {
    let mut metrics = prometheus_client::registry::Registry::default();

    ServiceDeps {
        catalog,
        registry: Arc::clone(registry),
        clock,
        secrets: Arc::new(Open),
        epochs: Arc::clone(epochs),
        readiness: Arc::new(Open),
        metrics: vaultaire_router::metrics::Metrics::register(&mut metrics),
        settings,
    }
}

/// A request of the bucket's owner.
pub async fn ask(
    service: &S3Service,
    method: &str,
    key: &str,
    query: &str,
    body: String,
) -> Answered<Bytes> {
    let path = &format!("/{BUCKET}/{key}");
    Call { user: OWNER, method, path, query, body: body.into() }.send(service).await
}

/// An upload of one part travels as one of many does.
pub async fn in_parts(service: &S3Service, key: &str, content: &str) -> Answered<Bytes> {
    let created = ask(service, "POST", key, "uploads=", String::new()).await;
    let Some(upload) = s3::element(created.body(), "UploadId") else { return created };
    let part =
        ask(service, "PUT", key, &format!("partNumber=1&uploadId={upload}"), content.to_owned())
            .await;
    let Some(etag) = s3::header(&part, "etag") else { return part };
    let listed = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let list = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
    ask(service, "POST", key, &format!("uploadId={upload}"), list).await
}

/// Makes the backend, and the user who is to own the bucket.
pub async fn found(proposer: &Proposer) -> UserId {
    control(proposer, Operation::RaiseCommandLevel { command_level: COMMAND_LEVEL }).await;
    add_backend(proposer).await;

    user(proposer, "ann".to_owned(), OWNER).await
}

pub async fn add_backend(proposer: &Proposer) {
    let (name, kind, state) = (TIER.to_owned(), "memory".to_owned(), BackendState::Active);
    let backend = control(proposer, Operation::PutBackend { name, kind, state, node: None }).await;
    let Response::Backend(backend) = backend else { panic!("{backend:?}") };
    settle_backend(proposer.catalog(), backend).await.expect("a catalog in memory never fails");
}

/// From this entry on, the shards behave as those of the current command level.
pub async fn complete_upgrade(proposer: &Proposer) {
    for shard in proposer.shards() {
        let upgraded = proposer.commit(shard, Operation::TrackMoveSources).await;
        upgraded.expect("a catalog in memory never fails");
    }
}

/// Creates or changes a bucket.
pub async fn settled(proposer: &Proposer, operation: Operation) -> BucketId {
    match control(proposer, operation).await {
        Response::Bucket(row) => {
            settle_bucket(proposer.catalog(), row)
                .await
                .expect("a catalog in memory never fails")
                .id
        }
        other => panic!("{other:?}"),
    }
}

pub async fn user(proposer: &Proposer, name: String, access_key: &str) -> UserId {
    let created = control(proposer, Operation::CreateUser { name }).await;
    let Response::User(user) = created else { panic!("{created:?}") };
    let (access_key, encrypted_secret) = (access_key.to_owned(), SECRET.into());
    control(proposer, Operation::CreateAccessKey { user: user.id, access_key, encrypted_secret })
        .await;
    user.id
}

pub async fn control(proposer: &Proposer, operation: Operation) -> Response {
    let committed = proposer.commit_accepted("the founding", GroupId::CONTROL, operation).await;
    committed.expect("a new cluster takes its founding")
}

/// Always ready, and without encrypted secrets.
#[derive(Debug)]
pub struct Open;

#[async_trait::async_trait]
impl Secrets for Open {
    fn encrypt(&self, _: &str, _: &Secret) -> Vec<u8> {
        Vec::new()
    }

    async fn open_named_key(&self, _: &NamedKey) -> Result<[u8; 32], Error> {
        Err(Error::new(Code::ServiceUnavailable))
    }

    fn decrypt(&self, _: &AccessKey) -> Option<Secret> {
        Some(Secret::new(SECRET.to_owned()))
    }

    fn decrypt_source_secret_key(&self, _: &SourceBucket) -> Result<Option<Secret>, Error> {
        Ok(Some(Secret::new(SECRET.to_owned())))
    }

    fn decrypt_ring_key(&self, _: &RingKey) -> Option<[u8; 32]> {
        None
    }
}

impl Readiness for Open {
    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}
