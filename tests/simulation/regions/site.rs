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
use vaultaire_data::data::DataContext;
use vaultaire_data::region_clients::RegionClients;
use vaultaire_proto::command::NewBucket;
use vaultaire_proto::command::changes::{BucketChange, UserRulesChange};
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::replication::{Remote, Replication, ReplicationRule, USER_PREFIX};
use vaultaire_proto::row::{ClusterRow, Versioning};
use vaultaire_proto::{
    Answer, BucketId, BucketName, Catalog, CatalogError, Clock, ClusterId, Command, Consistency,
    NodeId, Operation, Query, Response, TimeMs, UserId,
};
use vaultaire_replication::regions::rules::new_rule;
use vaultaire_replication::regions::sender::{self, ReplicaSender};
use vaultaire_router::service::S3Service;
use vaultaire_storage::registry::Registry;

use super::client::Written;
use super::far::Far;
use super::{NAMES, World};
use crate::dice::Dice;
use crate::front::{self, BUCKET, control, user};
use crate::line::Receiver;
use crate::machine::WallClock;

pub const SHARDS: u16 = 2;
/// The access key of the other region.
pub const SENDER: &str = "SENDER";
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

/// A region from its start until it is rolled back.
pub struct Life {
    /// Counts from 1.
    pub number: u64,
    pub rows: Arc<Rows>,
    pub service: S3Service,
    /// What its clients were told is stored.
    pub written: Mutex<Vec<Written>>,
    pub is_calm: AtomicBool,
    pub context: DataContext,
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

fn cluster(at: usize) -> ClusterId {
    ClusterId([NAMES[at].as_bytes()[0]; 16])
}

impl Site {
    pub async fn founded(at: usize, dice: &Dice) -> Self {
        let (clock, registry) = (Arc::new(WallClock::new(Instant::now())), front::registry());
        let local = Arc::new(LocalCatalog::of_cluster(cluster(at), SHARDS, clock.clone()));
        let proposer = Proposer::new(local.clone(), clock.clone());
        let owner = found(&proposer, NAMES[1 - at]).await;
        let bucket = create_bucket(&proposer, owner).await;
        set_rules(&proposer, bucket, vec![rule(NAMES[1 - at])]).await;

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

    /// Rows that were rolled back do not know which marks were told, so the clock must not be behind those.
    pub fn rollback(&self) {
        self.pass_all_times();
        let (rows, written) = &*self.copy.lock();
        let next = self.machine.start(self.life().number + 1, rows.copy(), written.clone());
        *self.life.lock() = next;
    }

    /// Starts a new cluster without buckets, and returns the user who is to own them.
    pub async fn rebuild(&self, at: usize) -> UserId {
        let number = self.life().number + 1;
        let mut id = cluster(at);
        id.0[8..].copy_from_slice(&number.to_be_bytes());

        let clock = Arc::clone(&self.machine.clock);
        let local = Arc::new(LocalCatalog::of_cluster(id, SHARDS, clock.clone()));
        let owner = found(&Proposer::new(local.clone(), clock), NAMES[1 - at]).await;

        *self.life.lock() = self.machine.start(number, local.copy(), Vec::new());
        owner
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
        let (service, context) = front::start(rows.clone(), clock, registry, NodeId(number));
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

    pub fn receiver(&self) -> Receiver {
        Receiver { service: self.service.clone(), over: self.over.clone() }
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
        front::ask(&self.service, method, key, query, body).await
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
            sender.step(&life.context.worker()).await;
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

    fn supports(&self, level: u32) -> bool {
        self.local.supports(level)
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

/// Makes a backend, the remote and its user. Returns the user who is to own the bucket.
async fn found(proposer: &Proposer, remote: &str) -> UserId {
    let owner = front::found(proposer).await;
    front::complete_upgrade(proposer).await;

    let user = user(proposer, format!("{USER_PREFIX}{remote}"), SENDER).await;
    let policy = UserRulesChange::UserPolicy { user, policy: POLICY.to_owned() };
    control(proposer, Operation::ChangeUserRules(policy)).await;
    control(
        proposer,
        Operation::PutRemote(Remote { name: remote.to_owned(), ..Remote::default() }),
    )
    .await;
    owner
}

pub async fn create_bucket(proposer: &Proposer, owner: UserId) -> BucketId {
    let settled = async |operation| front::settled(proposer, operation).await;
    let new = NewBucket::plain(bucket_name(), owner, proposer.catalog().cluster().region.clone());

    let bucket = settled(Operation::CreateBucket(new)).await;
    settled(Operation::SetVersioning { bucket, versioning: Versioning::Enabled }).await;
    settled(Operation::ChangeBucket { bucket, change: BucketChange::Compression(true) }).await
}

pub async fn set_rules(proposer: &Proposer, bucket: BucketId, rules: Vec<ReplicationRule>) {
    let change = BucketChange::Replication(Replication { role: String::new(), rules });

    front::settled(proposer, Operation::ChangeBucket { bucket, change }).await;
}

/// A rule that sends all new changes to the remote.
pub fn rule(remote: &str) -> ReplicationRule {
    new_rule(remote.to_owned(), bucket_name())
}

fn bucket_name() -> BucketName {
    BucketName::parse(BUCKET).expect("it is a name")
}
