//! The links between released copies and the blobs that stay live.

use crate::command::Operation;
use crate::id::BackendId;
use crate::id::form::BlobForm;
use crate::object::Location;
use crate::row::{BackendState, Versioning};
use crate::state::key::{self, Prefix};
use crate::state::query::scans;
use crate::state::tests::moved::shard;
use crate::state::tests::packs::unpacked;
use crate::state::tests::shard::{BACKEND, Shard};
use crate::state::{invariants, move_source, version};
use crate::tables::scan;
use crate::time::TimeMs;

const OTHER: BackendId = BackendId(2);
const THIRD: BackendId = BackendId(3);

fn tracking() -> Shard {
    let mut shard = shard(Versioning::Off);
    shard.done(Operation::TrackMoveSources);
    shard
}

fn sources(shard: &Shard, copy: Location) -> Vec<Location> {
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    move_source::of_copy(&shard.tables, copy).iter().map(|source| source.location).collect()
}

fn successor_copies(shard: &Shard, garbage: Location) -> Vec<Location> {
    let successors = move_source::successors(&shard.tables, &[garbage]);
    successors.into_iter().flat_map(|successor| successor.blob.copies).collect()
}

#[test]
fn sources_are_recorded_only_after_the_command_that_every_replica_knows() {
    let mut shard = shard(Versioning::Off);
    let first = shard.put("a");
    let second = shard.moved(first, OTHER);

    assert_eq!(sources(&shard, second), []);
    assert_eq!(scan(&shard.tables, &key::all(Prefix::MoveSource)).count(), 0);
}

#[test]
fn a_source_follows_its_blob_until_it_is_collected_or_the_object_is_replaced() {
    let mut shard = tracking();
    let first = shard.put("a");
    let second = shard.moved(first, OTHER);
    let third = shard.moved(second, THIRD);
    assert_eq!(sources(&shard, third), [first, second]);

    shard.done(Operation::Collected { blobs: vec![second] });
    assert_eq!(sources(&shard, third), [first]);
    assert_eq!(successor_copies(&shard, first), [third]);

    let replacement = shard.put("a");
    assert_eq!(successor_copies(&shard, first), []);
    assert_eq!(sources(&shard, replacement), []);
}

#[test]
fn equal_parts_have_their_own_sources() {
    let mut shard = tracking();
    let upload = shard.upload("a", 300);
    shard.complete("a", upload, 300);
    let blobs = version::blobs(&shard.tables, &shard.head("a"));

    let former = blobs[257].copies[0];
    let new = shard.moved(former, OTHER);
    assert_eq!(successor_copies(&shard, former), [new]);
    assert_eq!(sources(&shard, new), [former]);
    assert_eq!(sources(&shard, blobs[256].copies[0]), []);
}

#[test]
fn a_pack_is_the_source_of_every_member_that_moved_out() {
    let (mut shard, packed, pack) = unpacked();
    shard.backend(OTHER, BackendState::Active);
    shard.done(Operation::PackBlobs(packed.clone()));
    shard.done(Operation::TrackMoveSources);

    let member = pack.with_form(BlobForm::Member(packed.members[0].extent));
    let new = shard.moved(member, OTHER);
    shard.put("b");
    assert_eq!(sources(&shard, new), [member]);
    assert_eq!(successor_copies(&shard, pack), [new]);

    shard.done(Operation::Collected { blobs: vec![pack] });
    assert_eq!(sources(&shard, new), []);
}

#[test]
fn a_corrupt_copy_stays_noted_until_it_is_found_intact() {
    let mut shard = tracking();
    let first = shard.put("a");
    let copy = shard.moved(first, OTHER);

    for (is_corrupt, expected) in [(true, vec![copy]), (true, vec![copy]), (false, vec![])] {
        shard.done(Operation::NoteCopyCondition { copy, is_corrupt });
        assert_eq!(move_source::of_copy(&shard.tables, copy)[0].corrupt_copies, expected);
    }
}

#[test]
fn postponing_never_advances_a_deletion_or_touches_a_live_copy() {
    let mut shard = tracking();
    let first = shard.put("a");
    let live = shard.moved(first, OTHER);
    let later = TimeMs(u64::MAX / 2);

    for ready_at in [later, TimeMs(1)] {
        shard.done(Operation::PostponeGarbage { blobs: vec![first, live], ready_at });
        assert_eq!(sources(&shard, live), [first]);

        let due = scans::garbage(&shard.tables, BACKEND, later, 10);
        assert_eq!(due.iter().map(|row| row.ready_at).collect::<Vec<_>>(), [later]);
    }
}

#[test]
fn corrupt_bytes_that_compaction_carries_over_stay_noted_and_are_no_source() {
    let (mut shard, mut packed, pack) = unpacked();
    shard.backend(OTHER, BackendState::Active);
    shard.done(Operation::TrackMoveSources);
    let intact = packed.members[0].from[0];
    packed.members[0].from[0] = shard.moved(intact, OTHER);
    packed.members[0].is_corrupt = true;
    shard.done(Operation::PackBlobs(packed.clone()));

    let member = pack.with_form(BlobForm::Member(packed.members[0].extent));
    assert_eq!(sources(&shard, member), [intact]);
    assert_eq!(move_source::of_copy(&shard.tables, member)[0].corrupt_copies, [member]);
}
