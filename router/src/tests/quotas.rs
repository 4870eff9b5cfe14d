//! Quotas: all free space can be used, by one object too, and nothing beyond.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use vaultaire_proto::command::changes::{BucketChange, UserRulesChange};
use vaultaire_proto::row::quota::Quota;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{
    Answer, BucketName, Catalog, Consistency, Operation, Query, Response, UserId,
};

use crate::test_support::slow_catalog::SlowCatalog;
use crate::test_support::world::World;

async fn limit(world: &World, bucket: &str, quota: Quota) -> UserId {
    let name = BucketName::parse(bucket).unwrap();
    let answer = world.catalog.query(Query::Bucket(name), Consistency::Linearizable).await.unwrap();
    let Answer::Bucket(Some(row)) = answer else { panic!("{answer:?}") };
    let change = Operation::ChangeBucket { bucket: row.id, change: BucketChange::Quota(quota) };
    let Response::Bucket(row) = world.control(change).await else { panic!("the bucket exists") };
    settle_bucket(&*world.catalog, row).await.unwrap().owner
}

fn bytes(size_bytes: u64) -> Quota {
    Quota { size_bytes: Some(size_bytes), objects: None }
}

#[tokio::test]
async fn every_byte_of_a_quota_can_be_used_and_no_more() {
    let world = World::with_bucket("photos").await;
    limit(&world, "photos", bytes(1000)).await;
    for number in 0..10 {
        world.put(&format!("/photos/{number}")).body("x".repeat(100)).await.expect(200);
    }
    world.put("/photos/more").body("x").await.refused(403, "QuotaExceeded");
    // What replaces an object needs room only for what it is larger.
    world.put("/photos/0").body("y".repeat(100)).await.expect(200);
    world.put("/photos/0").body("y".repeat(101)).await.refused(403, "QuotaExceeded");
    world.put("/photos/0").body("y".repeat(90)).await.expect(200);
    world.put("/photos/more").body("x".repeat(10)).await.expect(200);
    for number in 0..10 {
        world.delete(&format!("/photos/{number}")).await.expect(204);
    }
    world.put("/photos/large").body("z".repeat(990)).await.expect(200);
    world.put("/photos/last").body("z").await.refused(403, "QuotaExceeded");
    limit(&world, "photos", Quota::default()).await;
    world.put("/photos/last").body("z".repeat(5000)).await.expect(200);
}

#[tokio::test]
async fn objects_are_counted_too() {
    let world = World::with_bucket("photos").await;
    limit(&world, "photos", Quota { size_bytes: None, objects: Some(3) }).await;
    for key in ["a", "b", "c", "c"] {
        world.put(&format!("/photos/{key}")).body("x").await.expect(200);
    }
    world.put("/photos/d").body("x").await.refused(403, "QuotaExceeded");
    world.delete("/photos/a").await.expect(204);
    world.put("/photos/d").body("x").await.expect(200);
}

#[tokio::test]
async fn the_buckets_of_a_user_share_its_quota() {
    let world = World::with_bucket("photos").await;
    let user = limit(&world, "photos", Quota::default()).await;
    let quota = UserRulesChange::UserQuota { user, quota: bytes(1000) };
    assert_eq!(world.control(Operation::ChangeUserRules(quota)).await, Response::Done);
    // A bucket that comes later is under it too, from its first object on.
    world.put("/videos").await.expect(200);
    world.put("/videos/a").body("x".repeat(1001)).await.refused(403, "QuotaExceeded");
    world.put("/videos/a").body("x".repeat(700)).await.expect(200);
    world.put("/photos/a").body("x".repeat(301)).await.refused(403, "QuotaExceeded");
    world.put("/photos/a").body("x".repeat(300)).await.expect(200);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_use_up_a_quota_together_do_not_hold_each_other_up() {
    let world = World::with_bucket("photos").await;
    limit(&world, "photos", bytes(10_000)).await;
    let slow = || Arc::new(SlowCatalog(world.catalog.clone()));
    let nodes: Vec<World> = (2..5).map(|node| world.beside(node, slow())).collect();
    let began = Instant::now();
    let writers = nodes.iter().enumerate().flat_map(|(at, node)| [(at, node, 0), (at, node, 1)]);
    let stored = writers.map(async |(at, node, writer)| {
        for number in 0.. {
            let put = node.put(&format!("/photos/{at}/{writer}/{number}")).body("x".repeat(100));
            let response = put.await;
            if response.status != 200 {
                assert_eq!(response.tag("Code").unwrap(), "QuotaExceeded", "{at} {writer}");
                return number;
            }
        }
        0
    });
    assert_eq!(join_all(stored).await.into_iter().sum::<usize>(), 100);
    assert!(began.elapsed() < Duration::from_secs(10), "it took {:?}", began.elapsed());
}
