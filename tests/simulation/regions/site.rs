//! One region: its rows, its bytes, its S3 front and its sender.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::Response as Answered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_proto::catalog::local::LocalCatalog;
use vaultaire_proto::command::NewBucket;
use vaultaire_proto::command::changes::{BucketChange, UserRulesChange};
use vaultaire_proto::command::level::COMMAND_LEVEL;
use vaultaire_proto::region::USER_PREFIX;
use vaultaire_proto::row::lifecycle::LifecycleFilter;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::origin::OriginBucket;
use vaultaire_proto::row::replication::{Remote, Replication, ReplicationRule};
use vaultaire_proto::row::{AccessKey, BackendState, ClusterRow, RingKey, Versioning};
use vaultaire_proto::settle::{settle_backend, settle_bucket};
use vaultaire_proto::{
    Answer, BackendId, BucketId, BucketName, Catalog, CatalogError, Clock, ClusterId, Command,
    Consistency, GroupId, NodeId, Operation, Query, Response, TimeMs, UserId,
};
use vaultaire_router::auth::{Secret, Secrets};
use vaultaire_router::config::Settings;
use vaultaire_router::epochs::Epochs;
use vaultaire_router::error::Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::service::{Readiness, S3Service, ServiceDeps};
use vaultaire_router::targets::BackendSelector;
use vaultaire_server::garbage::brake::Brake;
use vaultaire_server::observe::metrics::Metrics;
use vaultaire_server::regions::RegionClients;
use vaultaire_server::regions::sender::{self, ReplicaSender};
use vaultaire_server::workers::WorkerContext;
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::registry::Registry;

use super::client::Written;
use super::line::Far;
use super::s3::{Call, SECRET};
use super::{NAMES, World};
use crate::simulation::dice::Dice;
use crate::simulation::machine::WallClock;
use crate::simulation::workers;

pub const SHARDS: u16 = 2;
/// The access keys of the other region, and of the bucket's owner.
pub const SENDER: &str = "SENDER";
const OWNER: &str = "OWNER";
const BUCKET: &str = "photos";
const BACKEND: BackendId = BackendId(1);
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Resource": "arn:aws:s3:::*/*", "Action": "s3:Replicate*"}]}"#;
const SKEW_MAX_MS: u64 = 120_000;

#[derive(Debug)]
pub struct Site {
    pub bucket: BucketId,
    machine: Machine,
    life: Mutex<Arc<Life>>,
    copy: Mutex<(LocalCatalog, Vec<Written>)>,
    /// How far the clock may be set back, and the most that it has been ahead.
    skews_ms: Mutex<(u64, u64)>,
}

/// What is not put back. Bytes that were written after a copy stay, and nothing refers to them.
#[derive(Debug)]
struct Machine {
    clock: Arc<WallClock>,
    registry: Arc<Registry>,
    dice: Dice,
}

/// A region from its start until it is put back.
pub struct Life {
    /// Counts from 1.
    pub number: u64,
    pub rows: Arc<Rows>,
    pub service: S3Service,
    /// What its clients were told is stored.
    pub written: Mutex<Vec<Written>>,
    pub is_calm: AtomicBool,
    context: WorkerContext,
    over: CancellationToken,
}

/// A catalog whose commits take time, and at which the sender can die.
#[derive(Debug)]
pub struct Rows {
    pub local: Arc<LocalCatalog>,
    dice: Dice,
    dies_before_recording: AtomicBool,
    dies: Notify,
}

pub fn cluster(at: usize) -> ClusterId {
    ClusterId([NAMES[at].as_bytes()[0]; 16])
}

impl Site {
    pub async fn founded(at: usize, dice: &Dice) -> Self {
        let (clock, registry) =
            (Arc::new(WallClock::new(Instant::now())), Arc::new(Registry::default()));
        registry.insert(Arc::new(Memory::new(BACKEND, "memory"))).expect("it is the first backend");
        let local = Arc::new(LocalCatalog::of_cluster(cluster(at), SHARDS, clock.clone()));
        let bucket = found(&Proposer::new(local.clone(), clock.clone()), NAMES[1 - at]).await;
        let machine = Machine { clock, registry, dice: dice.fork("site") };
        let life = Mutex::new(machine.start(1, local.copy(), Vec::new()));
        Self {
            bucket,
            machine,
            life,
            copy: Mutex::new((local.copy(), Vec::new())),
            skews_ms: Mutex::default(),
        }
    }

    pub fn life(&self) -> Arc<Life> {
        Arc::clone(&self.life.lock())
    }

    pub fn now(&self) -> TimeMs {
        self.machine.clock.now()
    }

    pub fn set_clock(&self, dice: &Dice) {
        let (least, most) = &mut *self.skews_ms.lock();
        let skew_ms = dice.between(*least, SKEW_MAX_MS);
        *most = skew_ms.max(*most);
        self.machine.clock.set_skew(skew_ms as i64);
    }

    /// From now on the clock shows no time that it has shown before.
    fn pass_all_times(&self) {
        let (least, most) = &mut *self.skews_ms.lock();
        *least = *most;
        self.machine.clock.set_skew(*most as i64);
    }

    pub fn keep_copy(&self) {
        let life = self.life();
        *self.copy.lock() = (life.rows.local.copy(), life.written.lock().clone());
    }

    /// Rows that were put back do not know which marks were told, so the clock must not be behind those.
    pub fn put_back(&self) {
        self.pass_all_times();
        let (rows, written) = &*self.copy.lock();
        let next = self.machine.start(self.life().number + 1, rows.copy(), written.clone());
        *self.life.lock() = next;
    }

    pub fn calm(&self) {
        self.pass_all_times();
        self.life().is_calm.store(true, Ordering::SeqCst);
    }
}

impl Machine {
    fn start(&self, number: u64, local: LocalCatalog, written: Vec<Written>) -> Arc<Life> {
        let (clock, registry) = (Arc::clone(&self.clock), Arc::clone(&self.registry));
        let rows = Arc::new(Rows {
            local: Arc::new(local),
            dice: self.dice.fork("commits"),
            dies_before_recording: AtomicBool::new(false),
            dies: Notify::new(),
        });
        // As another node, it gives no key again that the backend has from a former life.
        let epochs = Epochs::new(rows.clone(), clock.clone(), NodeId(number), 1);
        let targets = Arc::new(BackendSelector::of_node(&[BACKEND]));
        let mut metrics = prometheus_client::registry::Registry::default();
        let service = S3Service::new(ServiceDeps {
            catalog: rows.clone(),
            registry: Arc::clone(&registry),
            clock: clock.clone(),
            secrets: Arc::new(Open),
            epochs: Arc::clone(&epochs),
            readiness: Arc::new(Open),
            metrics: vaultaire_router::metrics::Metrics::register(&mut metrics),
            settings: Settings::new(Arc::clone(&targets)),
        });
        let garbage = workers::settings();
        let context = WorkerContext {
            proposer: Proposer::new(rows.clone(), clock),
            registry,
            leads: Arc::new(|_| true),
            brake: Arc::new(Brake::new(&garbage, SHARDS)),
            garbage,
            targets,
            epochs,
            metrics: Arc::new(Metrics::register(&mut metrics)),
            notes: None,
        };
        let (written, is_calm, over) =
            (Mutex::new(written), AtomicBool::new(false), CancellationToken::new());
        Arc::new(Life { number, rows, service, written, is_calm, context, over })
    }
}

impl std::fmt::Debug for Life {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "life {}", self.number)
    }
}

impl Life {
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        let over = self.over.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = over.cancelled() => None,
                value = task => Some(value),
            }
        })
    }

    pub fn end(&self) {
        self.over.cancel();
    }

    pub fn crash(&self) {
        self.rows.dies.notify_one();
    }

    pub fn crash_before_recording(&self) {
        self.rows.dies_before_recording.store(true, Ordering::SeqCst);
    }

    /// A request of the bucket's owner.
    pub async fn ask(&self, method: &str, key: &str, query: &str, body: String) -> Answered<Bytes> {
        let path = &format!("/{BUCKET}/{key}");
        Call { user: OWNER, method, path, query, body: body.into() }.send(&self.service).await
    }
}

/// Runs a sender, and a new one a while after each has died.
pub async fn send(world: Arc<World>, from: usize, life: Arc<Life>, dice: Dice) {
    loop {
        let far = Arc::new(Far { world: Arc::clone(&world), from });
        let clients =
            RegionClients::new(life.rows.clone(), Box::new(move |_| Ok(far.clone() as _)));
        let mut sender = ReplicaSender::new(Arc::new(clients), life.service.reader());
        loop {
            sender.step(&life.context).await;
            tokio::select! {
                biased;
                () = life.rows.dies.notified() => break,
                () = sleep(sender::PAUSE) => {}
            }
        }
        drop(sender);
        world.trace.add(format_args!("the sender of {} has died", NAMES[from]));
        sleep(dice.ms(100, 2000)).await;
    }
}

#[async_trait]
impl Catalog for Rows {
    fn cluster(&self) -> &ClusterRow {
        self.local.cluster()
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        self.local.query(query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        if let Operation::ReplicasSent(sent) = &command.operation
            && sent.links.iter().any(|news| !news.deliveries.is_empty())
            && self.dies_before_recording.swap(false, Ordering::SeqCst)
        {
            // Its command may still be committed, among those of the next sender.
            if self.dice.permille(500) {
                let (local, delay) = (Arc::clone(&self.local), self.dice.ms(0, 5000));
                tokio::spawn(async move {
                    sleep(delay).await;
                    local.commit(command).await
                });
            }
            self.dies.notify_one();
            return pending().await;
        }
        sleep(self.dice.ms(1, 8)).await;
        let response = self.local.commit_within(command, wait).await;
        sleep(self.dice.ms(0, 4)).await;
        response
    }
}

/// Always ready, and without sealed secrets.
#[derive(Debug)]
struct Open;

#[async_trait::async_trait]
impl Secrets for Open {
    fn seal(&self, _: &str, _: &Secret) -> Vec<u8> {
        Vec::new()
    }

    async fn open_named_key(&self, _: &NamedKey) -> Result<[u8; 32], Error> {
        Err(Error::new(Code::ServiceUnavailable))
    }

    fn unseal(&self, _: &AccessKey) -> Option<Secret> {
        Some(Secret::new(SECRET.to_owned()))
    }

    fn unseal_origin(&self, _: &OriginBucket) -> Result<Option<Secret>, Error> {
        Err(Error::new(Code::ServiceUnavailable))
    }

    fn unseal_ring_key(&self, _: &RingKey) -> Option<[u8; 32]> {
        None
    }
}

impl Readiness for Open {
    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}

/// Makes a backend, the two users, and a bucket that sends all it can to the remote.
async fn found(proposer: &Proposer, remote: &str) -> BucketId {
    let catalog = proposer.catalog();
    control(proposer, Operation::RaiseKinds { kinds: COMMAND_LEVEL }).await;
    let (name, kind, state) = ("memory".to_owned(), "memory".to_owned(), BackendState::Active);
    let backend = control(proposer, Operation::PutBackend { name, kind, state, node: None }).await;
    let Response::Backend(backend) = backend else { panic!("{backend:?}") };
    settle_backend(catalog, backend).await.expect("a catalog in memory never fails");

    let owner = user(proposer, "ann".to_owned(), OWNER).await;
    let user = user(proposer, format!("{USER_PREFIX}{remote}"), SENDER).await;
    let policy = UserRulesChange::UserPolicy { user, policy: POLICY.to_owned() };
    control(proposer, Operation::ChangeUserRules(policy)).await;
    control(
        proposer,
        Operation::PutRemote(Remote { name: remote.to_owned(), ..Remote::default() }),
    )
    .await;

    let settled = async |operation| match control(proposer, operation).await {
        Response::Bucket(row) => {
            settle_bucket(catalog, row).await.expect("a catalog in memory never fails").id
        }
        other => panic!("{other:?}"),
    };
    let name = BucketName::parse(BUCKET).expect("it is a name");
    let new = NewBucket::plain(name.clone(), owner, catalog.cluster().region.clone());
    let bucket = settled(Operation::CreateBucket(new)).await;
    settled(Operation::SetVersioning { bucket, versioning: Versioning::Enabled }).await;
    let rule = ReplicationRule {
        id: remote.to_owned(),
        is_enabled: true,
        priority: 0,
        filter: LifecycleFilter::default(),
        remote: remote.to_owned(),
        destination: name,
        storage_class: String::new(),
        sends_markers: true,
        sends_existing: false,
        restores_archives: false,
        sends_replica_changes: true,
        xml: String::new(),
        key_id: String::new(),
    };
    let change = BucketChange::Replication(Replication { role: String::new(), rules: vec![rule] });
    settled(Operation::ChangeBucket { bucket, change }).await
}

async fn user(proposer: &Proposer, name: String, access_key: &str) -> UserId {
    let created = control(proposer, Operation::CreateUser { name }).await;
    let Response::User(user) = created else { panic!("{created:?}") };
    let (access_key, sealed_secret) = (access_key.to_owned(), SECRET.into());
    control(proposer, Operation::CreateAccessKey { user: user.id, access_key, sealed_secret })
        .await;
    user.id
}

async fn control(proposer: &Proposer, operation: Operation) -> Response {
    let committed = proposer.commit_accepted("the founding", GroupId::CONTROL, operation).await;
    committed.expect("a new cluster takes its founding")
}
