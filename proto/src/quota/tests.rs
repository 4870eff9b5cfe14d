//! Shares never add up to more than the quotas, and all of the free space can be used.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::command::NewBucket;
use crate::command::changes::{BucketChange, UserRulesChange};
use crate::local_catalog::LocalCatalog;
use crate::name::BucketName;
use crate::row::quota::Quota;
use crate::settle::settle_bucket;
use crate::time::ManualClock;
use crate::{Answer, Consistency, Query, TimeMs, UserId};

const SHARDS: u16 = 3;

fn sum(shares: &BTreeMap<Place, u64>, bucket: Option<u64>) -> u128 {
    let of_bucket = shares.iter().filter(|((of, _), _)| bucket.is_none_or(|id| of.0 == id));
    of_bucket.map(|(_, share)| u128::from(*share)).sum()
}

proptest! {
    #[test]
    fn shares_fit_into_every_limit_and_hold_what_is_needed(
        used in vec(vec(0_u64..1000, 3), 1..5),
        user in 0_u64..20_000,
        limits in vec(0_u64..6000, 5),
        needed in 0_u64..3000,
    ) {
        let bucket = |at: usize| BucketId(at as u64);
        let limits =
            Limits { user, buckets: (0..used.len()).map(|at| (bucket(at), limits[at])).collect() };
        let places = used.iter().enumerate().flat_map(|(at, shards)| {
            (1..).zip(shards).map(move |(shard, used)| ((bucket(at), GroupId(shard)), *used))
        });
        let used: BTreeMap<Place, u64> = places.collect();
        let place = (bucket(0), GroupId(2));
        let mut free = limits.clone();
        used.iter().for_each(|((bucket, _), amount)| free.take(*bucket, *amount));
        let divided = limits.divide(&used, Some((place, needed)));
        prop_assert_eq!(divided.is_some(), needed <= free.room(place.0));
        let Some(divided) = divided else { return Ok(()) };
        prop_assert!(divided[&place] >= used[&place] + needed);
        // What is over a limit already stays so, and nobody may add to it.
        prop_assert!(sum(&divided, None) <= u128::from(user).max(sum(&used, None)));
        for (id, limit) in &limits.buckets {
            let (all, before) = (sum(&divided, Some(id.0)), sum(&used, Some(id.0)));
            prop_assert!(all <= u128::from(*limit).max(before), "{all} in bucket {id}");
        }
    }
}

/// The local catalog never waits, so that one poll is enough.
fn now<T>(future: impl Future<Output = T>) -> T {
    let mut context = Context::from_waker(Waker::noop());
    match pin!(future).poll(&mut context) {
        Poll::Ready(done) => done,
        Poll::Pending => panic!("the local catalog waits"),
    }
}

/// Two buckets of one user.
async fn buckets(catalog: &LocalCatalog) -> [BucketId; 2] {
    let commit = |operation| catalog.commit(repeatable(GroupId::CONTROL, operation));
    commit(Operation::CreateUser { name: "ann".to_owned() }).await.unwrap();
    let mut ids = [BucketId(0); 2];
    for (id, name) in ids.iter_mut().zip(["one", "two"]) {
        let name = BucketName::parse(name).unwrap();
        let Answer::Users(users) = catalog
            .query(Query::Users { after: None, limit: 1 }, Consistency::Linearizable)
            .await
            .unwrap()
        else {
            panic!("users were asked for")
        };
        let create = Operation::CreateBucket(NewBucket::plain(name, users[0].id, String::new()));
        let mut command = repeatable(GroupId::CONTROL, create);
        command.request.0[0] = 1;
        let Response::Bucket(row) = catalog.commit(command).await.unwrap() else {
            panic!("the bucket is new")
        };
        *id = settle_bucket(catalog, row).await.unwrap().id;
    }
    ids
}

async fn limits(catalog: &LocalCatalog, bucket: BucketId) -> Vec<[u64; 2]> {
    let mut found = Vec::new();
    for shard in shards(catalog) {
        let query = Query::ShardBucket { shard, bucket };
        let answer = catalog.query(query, Consistency::Linearizable).await.unwrap();
        let Answer::ShardBucket(Some(row)) = answer else { panic!("{answer:?}") };
        let share = row.share.unwrap();
        found.push([share.size_bytes, share.objects]);
    }
    found
}

#[test]
fn one_shard_gets_what_it_needs_from_the_others() {
    now(needs_and_gets());
}

async fn needs_and_gets() {
    let catalog = LocalCatalog::new(SHARDS, Arc::new(ManualClock::new(TimeMs(1))));
    let [one, two] = buckets(&catalog).await;
    let quota = Quota { size_bytes: Some(600), objects: None };
    let change = Operation::ChangeBucket { bucket: one, change: BucketChange::Quota(quota) };
    let changed = catalog.commit(repeatable(GroupId::CONTROL, change)).await.unwrap();
    let Response::Bucket(row) = changed else { panic!("{changed:?}") };
    settle_bucket(&catalog, row).await.unwrap();
    let sizes = |limits: Vec<[u64; 2]>| limits.iter().map(|limit| limit[0]).collect::<Vec<_>>();
    assert_eq!(sizes(limits(&catalog, one).await), [200, 200, 200]);
    let need = |size_bytes| NeededRoom { shard: GroupId(2), size_bytes, objects: 1 };
    assert_eq!(make_room(&catalog, one, need(601)).await, Ok(Room::Exhausted));
    assert_eq!(sizes(limits(&catalog, one).await), [200, 200, 200], "nothing has changed");
    assert_eq!(make_room(&catalog, one, need(600)).await, Ok(Room::Made));
    assert_eq!(sizes(limits(&catalog, one).await), [0, 600, 0]);

    let quota = Quota { size_bytes: None, objects: Some(60) };
    let change = UserRulesChange::UserQuota { user: UserId(row_owner(&catalog, one).await), quota };
    let change = repeatable(GroupId::CONTROL, Operation::ChangeUserRules(change));
    assert_eq!(catalog.commit(change).await, Ok(Response::Done));
    share_out(&catalog, two).await.unwrap();
    let objects = [limits(&catalog, one).await, limits(&catalog, two).await].concat();
    assert_eq!(objects.iter().map(|limit| limit[1]).collect::<Vec<_>>(), [10; 6]);
}

async fn row_owner(catalog: &LocalCatalog, bucket: BucketId) -> u64 {
    let answer = catalog.query(Query::BucketById(bucket), Consistency::Linearizable).await.unwrap();
    let Answer::Bucket(Some(row)) = answer else { panic!("{answer:?}") };
    row.owner.0
}

#[test]
fn a_late_command_of_a_former_round_is_refused() {
    now(comes_late());
}

async fn comes_late() {
    let catalog = LocalCatalog::new(SHARDS, Arc::new(ManualClock::new(TimeMs(1))));
    let [one, _] = buckets(&catalog).await;
    let shares = |amount| Shares::from([((one, GroupId(1)), [amount; 2])]);
    assert!(push(&catalog, 7, false, &shares(10)).await.unwrap().is_some());
    assert_eq!(push(&catalog, 6, true, &shares(99)).await.unwrap(), None);
    assert!(push(&catalog, 7, true, &shares(20)).await.unwrap().is_some());
    let lowered = push(&catalog, 8, false, &shares(50)).await.unwrap().unwrap();
    assert_eq!(lowered[&(one, GroupId(1))].most(), [20, 20]);
}
