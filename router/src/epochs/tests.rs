//! Epochs against the real state machine: keys are unique, and closing waits for uploads.

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::{ClusterRow, Epoch, EpochState};
use vaultaire_proto::time::ManualClock;
use vaultaire_proto::{Answer, Consistency, Query};

use super::*;
use crate::error::code::Code;

const SHARD: GroupId = GroupId(1);

/// Executes commands at once but returns their responses later.
#[derive(Debug)]
struct Late {
    catalog: Arc<LocalCatalog>,
    /// A shard that has no leader.
    leaderless: Option<GroupId>,
}

#[async_trait]
impl Catalog for Late {
    fn cluster(&self) -> &ClusterRow {
        self.catalog.cluster()
    }

    async fn query(&self, query: Query, how: Consistency) -> Result<Answer, CatalogError> {
        self.catalog.query(query, how).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        if Some(command.group) == self.leaderless {
            tokio::time::sleep(wait).await;
            return Err(CatalogError::NoLeader { group: command.group });
        }
        let response = self.catalog.commit_within(command, wait).await;
        tokio::task::yield_now().await;
        response
    }
}

fn world(leaderless: Option<GroupId>) -> (Arc<LocalCatalog>, Arc<ManualClock>, Arc<Epochs>) {
    let clock = Arc::new(ManualClock::new(TimeMs(1_000_000)));
    let catalog = Arc::new(LocalCatalog::new(2, clock.clone()));
    let late = Arc::new(Late { catalog: catalog.clone(), leaderless });
    let epochs = Epochs::new(late, clock.clone(), NodeId(1), 1);
    (catalog, clock, epochs)
}

async fn rows(catalog: &LocalCatalog) -> Vec<Epoch> {
    match catalog.query(Query::Epochs { shard: SHARD }, Consistency::Linearizable).await.unwrap() {
        Answer::Epochs(epochs) => epochs,
        other => panic!("{other:?}"),
    }
}

async fn open_rows(catalog: &LocalCatalog) -> usize {
    rows(catalog).await.iter().filter(|epoch| epoch.state == EpochState::Open).count()
}

#[tokio::test]
async fn concurrent_writers_share_one_epoch_and_no_key() {
    let (catalog, _, epochs) = world(None);
    let leases =
        futures::future::try_join_all((0..50).map(|_| epochs.allocate(SHARD))).await.unwrap();
    let mut keys: Vec<_> = leases.iter().map(|lease| lease.key).collect();
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len(), 50);
    assert_eq!(rows(&catalog).await.len(), 1);
}

#[tokio::test]
async fn an_old_epoch_closes_when_its_last_upload_ends() {
    let (catalog, clock, epochs) = world(None);
    let held = epochs.allocate(SHARD).await.unwrap();
    epochs.rotate(clock.now()).await;
    assert_eq!(
        epochs.allocate(SHARD).await.unwrap().key.epoch,
        held.key.epoch,
        "too young to rotate"
    );
    clock.advance_ms(11 * 60 * 1000);
    epochs.rotate(clock.now()).await;
    assert_eq!(open_rows(&catalog).await, 1, "an upload holds it");
    let next = epochs.allocate(SHARD).await.unwrap();
    assert_ne!(next.key.epoch, held.key.epoch);
    drop(held);
    epochs.rotate(clock.now()).await;
    let states: Vec<_> = rows(&catalog).await.into_iter().map(|epoch| epoch.state).collect();
    assert_eq!(states.len(), 2);
    assert_eq!(states.iter().filter(|state| **state == EpochState::Open).count(), 1);
}

#[tokio::test]
async fn a_held_epoch_is_closed_after_a_day() {
    let (catalog, clock, epochs) = world(None);
    let _held = epochs.allocate(SHARD).await.unwrap();
    clock.advance_ms(25 * 60 * 60 * 1000);
    epochs.rotate(clock.now()).await;
    assert_eq!(open_rows(&catalog).await, 0);
}

#[tokio::test]
async fn a_full_epoch_is_replaced() {
    let (_, _, epochs) = world(None);
    let first = epochs.allocate(SHARD).await.unwrap();
    first.open.next.store(limits::EPOCH_PUTS_MAX, Ordering::Relaxed);
    assert_ne!(epochs.allocate(SHARD).await.unwrap().key.epoch, first.key.epoch);
}

#[tokio::test]
async fn keys_tell_of_no_entry_that_their_node_lacks() {
    #[derive(Debug)]
    struct Behind;

    impl OwnLog for Behind {
        fn applied(&self, _shard: GroupId) -> u64 {
            32
        }
    }

    let (_, _, epochs) = world(None);
    let told = async || epochs.allocate(SHARD).await.unwrap().key.acknowledged();
    assert_eq!(told().await, 0);
    epochs.acknowledge(SHARD, 39);
    assert_eq!(told().await, 39);
    epochs.set_own_log(Behind);
    assert_eq!(told().await, 32);

    let (_, _, idle) = world(None);
    idle.set_own_log(Behind);
    assert_eq!(idle.allocate(SHARD).await.unwrap().key.acknowledged(), 32, "without any PUT");
}

#[tokio::test]
async fn an_epoch_that_the_shard_closed_is_forgotten() {
    let (catalog, _, epochs) = world(None);
    let lease = epochs.allocate(SHARD).await.unwrap();
    let epoch = lease.key.epoch;
    let close = Operation::CloseEpoch { generation: 1, node: NodeId(1), epoch };
    epochs.commit(SHARD, close).await.unwrap();
    epochs.forget(&lease.key);
    assert_ne!(epochs.allocate(SHARD).await.unwrap().key.epoch, lease.key.epoch);
    assert_eq!(open_rows(&catalog).await, 1);
}

#[tokio::test]
async fn stopping_closes_everything() {
    let (catalog, _, epochs) = world(None);
    drop(epochs.allocate(SHARD).await.unwrap());
    epochs.close_all().await;
    assert_eq!(open_rows(&catalog).await, 0);
}

#[tokio::test]
async fn an_epoch_whose_opener_went_away_is_closed_too() {
    let (catalog, _, epochs) = world(None);
    let mut gone = Box::pin(epochs.allocate(SHARD));
    while open_rows(&catalog).await == 0 {
        assert!(futures::poll!(&mut gone).is_pending());
        tokio::task::yield_now().await;
    }
    drop(gone);
    let lease = epochs.allocate(SHARD).await.unwrap();
    assert_eq!(open_rows(&catalog).await, 1, "the epoch is there for the next one");
    drop(lease);
    epochs.close_all().await;
    assert_eq!(open_rows(&catalog).await, 0);
}

#[tokio::test(start_paused = true)]
async fn those_who_need_an_epoch_of_a_shard_without_a_leader_wait_together() {
    let (_, _, epochs) = world(Some(SHARD));
    let began = Instant::now();
    let first = async {
        let outcomes = futures::future::join_all((0..3).map(|_| epochs.allocate(SHARD))).await;
        assert!(
            outcomes.iter().all(|outcome| outcome.as_ref().is_err_and(|e| e.is(Code::SlowDown)))
        );
        began.elapsed()
    };
    let other = async {
        epochs.allocate(GroupId(2)).await.unwrap();
        began.elapsed()
    };
    let (first, other) = tokio::join!(first, other);
    assert!(first <= WAIT_MAX, "it took {first:?}");
    assert_eq!(other, Duration::ZERO, "another shard has a leader");
}
