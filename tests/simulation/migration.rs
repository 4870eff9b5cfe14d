//! A cluster takes over the bucket of a store, moves its objects and sends them home, again and again, in virtual time.
//!
//! **What is real:** the S3 fronts of both, the requests between them, controllers, movers and the state machine.
//! **What is simulated:** the `line` to the store, and the time that commits take. Raft is left out. `clients` write
//! and read all the while and know what they may get; the `operator` gives orders, and workers die and have twins.
//!
//! In every fourth seed nothing is lost on the line and nobody writes at the store. No key may be reported then.

mod clients;
mod line;
mod operator;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use vaultaire_data::data::DataContext;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::garbage::collector::Collector;
use vaultaire_data::tiers::mover::Mover;
use vaultaire_migration::MigrationControllers;
use vaultaire_proto::command::NewBucket;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::source_bucket::{AdoptionMode, SourceBucket};
use vaultaire_proto::row::{ClusterRow, Settings};
use vaultaire_proto::{
    Answer, BucketId, BucketName, Catalog, CatalogError, ClusterId, Command, Consistency, NodeId,
    Operation, Query, Response,
};
use vaultaire_router::service::S3Service;
use vaultaire_runtime::config::settings::TieringSettings;

use self::clients::Expectations;
use self::line::Line;
use super::bootstrap::DRAIN_MS;
use super::dice::Dice;
use super::faults::Counts;
use super::front::{self, BUCKET, OWNER};
use super::machine::WallClock;
use super::run::{Outcome, Plan};
use super::trace::Trace;

const SHARDS: u16 = 2;

/// A way there and back takes longer than an election, for which the time of a plan is meant.
const TIME_FACTOR: u32 = 6;
const END_MAX: Duration = Duration::from_secs(900);

struct World {
    store: S3Service,
    cluster: S3Service,
    context: DataContext,
    rows: Arc<SlowRows>,
    bucket: BucketId,
    expectations: Expectations,
    /// Whether anything is lost on the line and anybody writes at the store, ever and now.
    is_rough: bool,
    is_stormy: AtomicBool,
    trace: Trace,
    counts: Mutex<Counts>,
    failures: Mutex<Vec<String>>,
}

/// A catalog whose commits take time, and go on without their proposers.
#[derive(Debug)]
struct SlowRows {
    local: Arc<LocalCatalog>,
    dice: Dice,
}

pub(super) async fn simulate(seed: u64, plan: Plan) -> Outcome {
    let (dice, began) = (Dice::new(seed), Instant::now());
    let world = World::founded(&dice, !seed.is_multiple_of(4), Trace::new(plan.keep)).await;
    let (mut workers, until) = (JoinSet::new(), began + plan.chaos * TIME_FACTOR);
    for _ in 0..dice.between(1, 2) {
        workers.spawn(work(Arc::clone(&world), dice.fork("worker"), until));
    }
    clients::fill(&world, &dice).await;
    let (operations, ()) = futures::join!(
        clients::run(&world, &dice, until),
        operator::run(&world, dice.fork("operator"), until)
    );
    world.is_stormy.store(false, Ordering::SeqCst);
    sleep(line::LATE_MAX).await;
    if !world.has_failed() {
        match timeout(END_MAX, operator::conclude(&world, &dice)).await {
            Ok(sides) => clients::check_end(&world, &sides).await,
            Err(_) => {
                world.fail(format!("the bucket never arrives: {}", operator::state(&world).await))
            }
        }
    }
    world.rows.local.violations().into_iter().for_each(|violation| world.fail(violation));
    let (failures, faults) = (world.failures.lock().clone(), world.counts.lock().clone());
    Outcome {
        seed,
        failures,
        sum: world.trace.sum(),
        lines: world.trace.count(),
        trace: world.trace.lines(),
        simulated: began.elapsed(),
        operations,
        faults,
        ..Outcome::default()
    }
}

/// Runs the workers of a node, and new ones after each death.
async fn work(world: Arc<World>, dice: Dice, until: Instant) {
    let (context, limits) =
        (&world.context, Arc::new(MoveLimits::new(&TieringSettings::default())));
    let worker = context.worker();
    loop {
        let mut controllers =
            MigrationControllers::new(world.cluster.migrator(), Arc::clone(&limits));
        let mut mover = Mover::new(Arc::clone(&limits)).with_origins(world.cluster.migrator());
        let mut collector = Collector::new(u32::MAX);
        let life = async {
            loop {
                futures::join!(
                    controllers.step(&worker),
                    mover.step(context),
                    collector.step(context)
                );
                sleep(vaultaire_migration::PAUSE).await;
            }
        };
        _ = timeout(if Instant::now() < until { dice.ms(100, 15_000) } else { END_MAX }, life)
            .await;
        world.count("workers die");
    }
}

impl World {
    async fn founded(dice: &Dice, is_rough: bool, trace: Trace) -> Arc<Self> {
        let clock = Arc::new(WallClock::new(Instant::now()));
        let [there, local] = [1, 2].map(|id| {
            Arc::new(LocalCatalog::of_cluster(ClusterId([id; 16]), SHARDS, clock.clone()))
        });
        let (name, region) =
            (BucketName::parse(BUCKET).expect("it is a name"), there.cluster().region.clone());
        let (store, DataContext { proposer, .. }) =
            front::start(there, clock.clone(), front::registry(), NodeId(1));
        let new = NewBucket::plain(name.clone(), front::found(&proposer).await, region.clone());
        front::settled(&proposer, Operation::CreateBucket(new)).await;

        let rows = Arc::new(SlowRows { local, dice: dice.fork("commits") });
        let (cluster, context) = front::start(rows.clone(), clock, front::registry(), NodeId(1));
        let (proposer, owner) = (&context.proposer, front::found(&context.proposer).await);
        for shard in proposer.shards() {
            let settings =
                Operation::PutSettings(Settings { drain_ms: DRAIN_MS, ..Settings::default() });
            proposer.commit(shard, settings).await.expect("a catalog in memory never fails");
        }
        let (url, access_key) = (format!("http://{}", line::HOST), OWNER.to_owned());
        let source_bucket = SourceBucket {
            url,
            region,
            name: BUCKET.to_owned(),
            access_key,
            ..SourceBucket::default()
        };
        let bucket = front::settled(
            proposer,
            Operation::AdoptBucket { name, owner, source_bucket, mode: AdoptionMode::Shared },
        )
        .await;
        Arc::new_cyclic(|world| {
            cluster
                .source_buckets()
                .transport
                .get_or_init(|| Arc::new(Line { world: world.clone(), dice: dice.fork("line") }));
            let (expectations, counts, failures) = Default::default();
            Self {
                store,
                cluster,
                context,
                rows,
                bucket,
                expectations,
                is_rough,
                is_stormy: is_rough.into(),
                trace,
                counts,
                failures,
            }
        })
    }

    fn count(&self, what: &'static str) {
        self.trace.add(format_args!("{what}"));
        *self.counts.lock().entry(what).or_default() += 1;
    }

    fn fail(&self, why: String) {
        self.trace.add(format_args!("FAILED: {why}"));
        self.failures.lock().push(why);
    }

    fn has_failed(&self) -> bool {
        !self.failures.lock().is_empty()
    }
}

#[async_trait]
impl Catalog for SlowRows {
    fn cluster(&self) -> &ClusterRow {
        self.local.cluster()
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        let answer = self.local.query(query, consistency).await;
        sleep(self.dice.ms(0, 3)).await;
        answer
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        let (local, delay) = (
            Arc::clone(&self.local),
            self.dice.ms(1, if self.dice.permille(30) { 600 } else { 10 }),
        );
        let committed = tokio::spawn(async move {
            sleep(delay).await;
            local.commit_within(command, wait).await
        });
        committed.await.expect("apply does not panic")
    }
}
