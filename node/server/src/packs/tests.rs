//! Packs on their way and afterwards, over the real state machine in memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::id::form::MEMBERS_MAX;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::books;
use vaultaire_proto::row::pack::{ERASE_WITHIN_MS, Packing};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{GroupId, Operation, Response};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::pack::read_table;

use super::compaction::pays;
use crate::repair::Repairer;
use crate::tiers::mover::PACK_QUIET;
use crate::tiers::mover::tests::{BYTES, Tiers};
use crate::world::START;

async fn packing() -> Tiers {
    let mut tiers = Tiers::new().await;
    let change = BucketChange::Packing(Packing { since: Some(START), erase_within_ms: None });
    let changed =
        control(&tiers, Operation::ChangeBucket { bucket: tiers.world.bucket.id, change }).await;
    let Response::Bucket(row) = changed else { panic!("{changed:?}") };
    tiers.world.bucket = settle_bucket(tiers.world.context.proposer.catalog(), row).await.unwrap();
    tiers
}

async fn control(tiers: &Tiers, operation: Operation) -> Response {
    tiers.world.context.proposer.commit_accepted("", GroupId::CONTROL, operation).await.unwrap()
}

async fn send(tiers: &mut Tiers, numbers: Range<usize>) {
    for key in numbers.map(|number| number.to_string()) {
        tiers.world.put(&key, BYTES).await;
        tiers.send(&key, "cold").await;
    }
    tiers.step().await;
}

async fn rest(tiers: &mut Tiers) {
    tokio::time::advance(PACK_QUIET).await;
    tiers.step().await;
}

/// The packs of these objects, after checking their bytes.
async fn packs(tiers: &Tiers, numbers: Range<usize>) -> BTreeSet<Location> {
    let mut packs = BTreeSet::new();
    for key in numbers.map(|number| number.to_string()) {
        assert_eq!(tiers.place(&key).await, tiers.cold.id());
        packs.insert(tiers.version(&key).await.pack().unwrap());
    }
    packs
}

async fn census(tiers: &Tiers) {
    let mut repairer = Repairer::new(Arc::new(Throttle::new(1 << 30)));
    for _page_and_end in 0..2 {
        repairer.step(&tiers.world.context).await;
    }
}

#[tokio::test(start_paused = true)]
async fn objects_that_are_sent_bit_by_bit_fill_their_packs() {
    let mut tiers = packing().await;
    for first in (0..MEMBERS_MAX + 100).step_by(100) {
        send(&mut tiers, first..first + 100).await;
    }
    assert_eq!((packs(&tiers, 0..MEMBERS_MAX).await.len(), tiers.left().await), (1, 100));
    rest(&mut tiers).await;
    assert_eq!((tiers.cold.list("", None, 10).await.unwrap().len(), tiers.left().await), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn what_is_overwritten_or_unreadable_stays_behind() {
    let mut tiers = packing().await;
    let lost = tiers.world.put("lost", BYTES).await;
    tiers.send("lost", "cold").await;
    send(&mut tiers, 0..3).await;
    tiers.world.put("0", BYTES).await;
    let cluster = tiers.world.context.proposer.catalog().cluster().cluster;
    tiers.world.backend.delete(&lost.key.backend_key(cluster)).await.unwrap();
    rest(&mut tiers).await;
    assert_eq!((packs(&tiers, 1..3).await.len(), tiers.left().await), (1, 1));
    assert_eq!(tiers.place("0").await, tiers.world.backend_id());
    let stored = tiers.cold.list("", None, 1).await.unwrap().remove(0).key;
    assert_eq!(read_table(&*tiers.cold, &stored).await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn packs_are_merged_when_deleted_bytes_must_go_unless_unknown_ones_are_kept() {
    let mut tiers = packing().await;
    for (numbers, deleted) in [(0..20, "0"), (20..40, "39")] {
        send(&mut tiers, numbers).await;
        rest(&mut tiers).await;
        tiers.world.delete(deleted).await;
    }
    census(&tiers).await;
    tiers.world.clock.advance_ms(ERASE_WITHIN_MS);
    control(&tiers, Operation::KeepUnknown).await;
    census(&tiers).await;
    assert_eq!(packs(&tiers, 1..39).await.len(), 2);
    control(&tiers, Operation::LetUnknownGo).await;
    census(&tiers).await;
    let merged = packs(&tiers, 1..39).await;
    assert_eq!(merged.len(), 1);
    // On a disk it is enough that most of a pack is dead.
    for number in 3..39 {
        tiers.world.delete(&number.to_string()).await;
    }
    census(&tiers).await;
    assert_ne!(packs(&tiers, 1..3).await, merged);
}

#[test]
fn in_a_store_a_pack_is_rewritten_only_after_its_stay_and_if_that_pays() {
    let book = books::builtin();
    for (tier, live_mib, days, expected) in [
        ("STANDARD_IA", 4, 30, true),
        ("STANDARD_IA", 4, 29, false),
        ("STANDARD_IA", 7, 30, false),
        ("GLACIER_IR", 1, 90, false),
    ] {
        let priced = &book.tiers[book.tier(tier).unwrap()];
        assert_eq!(
            pays(&book, priced, (8 << 20, live_mib << 20), days * 86_400_000),
            expected,
            "{tier} {live_mib} {days}"
        );
    }
}
