//! Rules that random sequences rarely reach, one case each.

use crate::catalog::{Answer, Query};
use crate::command::{Command, Operation, shard_of};
use crate::id::{BackendId, GroupId, RequestId};
use crate::name::ObjectKey;
use crate::object::Location;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{
    BackendState, BucketPhase, ClusterRow, Epoch, EpochState, Garbage, ShardBackend, Versioning,
};
use crate::state::context::LogPosition;
use crate::state::tests::shard::{BACKEND, BUCKET, NODE, SHARD, Shard};
use crate::state::{apply, clock, invariants, key, query, rows, shard};
use crate::tables::Tables;
use crate::time::TimeMs;

#[test]
fn a_bucket_that_was_reported_empty_stays_empty() {
    for versioning in [Versioning::Off, Versioning::Enabled, Versioning::Suspended] {
        let mut shard = Shard::new(versioning);
        assert!(shard.configure(BucketPhase::Deleting, versioning), "nothing was put");
        let answer = shard.apply(shard.delete("k", None));
        match versioning {
            Versioning::Off => assert!(matches!(answer, Response::Deleted(_)), "{answer:?}"),
            Versioning::Enabled | Versioning::Suspended => {
                assert_eq!(answer, Response::Rejected(Rejection::OperationAborted));
            }
        }
        assert!(shard::is_empty(&shard.tables, BUCKET), "{versioning:?}");
    }
}

#[test]
fn a_command_of_another_group_or_shard_changes_nothing() {
    let mut shard = Shard::new(Versioning::Off);
    let founded: ClusterRow = rows::get(&shard.tables, &key::cluster()).unwrap();
    rows::put(&mut shard.tables, key::cluster(), &ClusterRow { shards: 2, ..founded });
    let of = |group: GroupId| {
        let mut names = (0..).map(|number| format!("k{number}"));
        let owned = |name: &String| shard_of(BUCKET, &ObjectKey::parse(name).unwrap(), 2) == group;
        names.find(owned).unwrap()
    };
    let foreign = shard.put_of(&of(GroupId(2)));
    let refused = Response::Rejected(Rejection::Malformed);
    assert_eq!(shard.apply(Operation::PutVersion(foreign)), refused);
    shard.put(&of(SHARD));
    let before = shard.tables.clone();
    let command = Command {
        group: GroupId(2),
        request: RequestId([7; 16]),
        not_after: TimeMs(u64::MAX),
        operation: shard.delete(&of(SHARD), None),
    };
    let position = LogPosition { index: 1000, sub: 0, stamped_at: shard.now };
    assert_eq!(apply(&mut shard.tables, SHARD, position, &command), refused);
    assert_eq!(shard.tables, before);
}

#[test]
fn a_completed_upload_answers_for_its_own_key_only() {
    let mut shard = Shard::new(Versioning::Off);
    let upload = shard.upload("k", 1);
    let first = shard.complete("k", upload, 1);
    assert!(matches!(first, Response::Put(_)), "{first:?}");
    assert_eq!(shard.complete("k", upload, 1), first, "a repeat");
    let other = shard.complete("other", upload, 1);
    assert_eq!(other, Response::Rejected(Rejection::NoSuchUpload));
}

#[test]
fn bytes_that_are_known_are_never_answered_with_another_request() {
    let mut shard = Shard::new(Versioning::Off);
    let request = RequestId([7; 16]);
    let one = shard.put_of("one");
    let mut two = shard.put_of("two");
    two.digest = [2; 16];
    let first = shard.apply_as(request, Operation::PutVersion(one.clone()));
    assert_eq!(shard.apply_as(request, Operation::PutVersion(one.clone())), first);
    let second = shard.apply_as(request, Operation::PutVersion(two));
    assert!(matches!(second, Response::Put(_)) && second != first, "{second:?}");
    let again = shard.apply_as(request, Operation::PutVersion(one));
    assert_eq!(again, Response::Rejected(Rejection::Unknown), "its answer is no longer known");
}

#[test]
fn counters_of_a_backend_that_holds_nothing_are_checked() {
    let mut shard = Shard::new(Versioning::Off);
    shard.backend(BackendId(2), BackendState::Active);
    assert_eq!(invariants::counters_are_exact(&shard.tables), Ok(()));
    let row_key = key::shard_backend(BackendId(2));
    let row: ShardBackend = rows::get(&shard.tables, &row_key).unwrap();
    rows::put(&mut shard.tables, row_key, &ShardBackend { live_blobs: 1, ..row });
    assert!(invariants::counters_are_exact(&shard.tables).is_err(), "backend 2 holds nothing");
}

#[test]
fn a_backend_without_a_row_holds_nothing() {
    let mut shard = Shard::new(Versioning::Off);
    shard.put("k");
    shard.tables.delete(&key::shard_backend(BACKEND));
    assert!(invariants::counters_are_exact(&shard.tables).is_err());
}

#[test]
#[should_panic(expected = "is damaged")]
fn a_damaged_clock_is_not_the_beginning_of_time() {
    let mut shard = Shard::new(Versioning::Off);
    shard.tables.put(key::clock(), vec![0; 15]);
    clock::get(&shard.tables);
}

fn swept(shard: &Shard, round: u32, last: bool) -> Operation {
    let (node, epoch, backend) = (NODE, shard.epoch, BACKEND);
    Operation::EpochSwept { generation: 1, node, epoch, backend, round, last }
}

fn close(shard: &Shard) -> Operation {
    Operation::CloseEpoch { generation: 1, node: NODE, epoch: shard.epoch }
}

fn epoch_row(shard: &Shard) -> Option<Epoch> {
    rows::get(&shard.tables, &key::epoch(1, NODE, shard.epoch))
}

#[test]
fn two_leaders_that_sweep_the_same_round_count_once() {
    let mut shard = Shard::new(Versioning::Off);
    shard.done(close(&shard));
    for round in [0, 0, 1, 0, 1, 7] {
        shard.done(swept(&shard, round, false));
    }
    let Some(EpochState::Closed { sweeps, .. }) = epoch_row(&shard).map(|row| row.state) else {
        panic!()
    };
    assert_eq!(sweeps.iter().map(|sweep| sweep.done).collect::<Vec<_>>(), [2]);
}

#[test]
fn an_epoch_of_a_former_generation_is_still_closed_and_swept() {
    let mut shard = Shard::new(Versioning::Off);
    let row: ClusterRow = rows::get(&shard.tables, &key::cluster()).unwrap();
    rows::put(&mut shard.tables, key::cluster(), &ClusterRow { generation: 2, ..row });
    shard.done(close(&shard));
    shard.done(swept(&shard, 0, true));
    assert_eq!(epoch_row(&shard).map(|row| row.state), Some(EpochState::Swept));
}

#[test]
fn a_page_of_a_prune_costs_what_a_page_costs() {
    let mut shard = Shard::new(Versioning::Off);
    let kept: Vec<_> = (0..40).map(|number| shard.put(&format!("kept {number}"))).collect();
    let mut spent: Vec<_> = (0..3).map(|_| shard.put("replaced")).collect();
    spent.truncate(2);
    shard.done(Operation::Collected { blobs: spent.clone() });
    shard.done(close(&shard));
    shard.done(swept(&shard, 0, true));
    let prune = Operation::PruneEpoch { generation: 1, node: NODE, epoch: shard.epoch, limit: 4 };
    let mut pages = 0;
    loop {
        pages += 1;
        let (response, read, _) = shard.counted(prune.clone());
        assert!(read <= 4 + 1, "a page of 4 reads {read} rows, of which one is a backend");
        match response {
            Response::Pruned { more: true } => {}
            Response::Pruned { more: false } => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(pages, 11, "43 rows in pages of 4");
    assert!(kept.iter().all(|location| shard.is_known(*location)));
    assert!(!spent.iter().any(|location| shard.is_known(*location)));
    assert_eq!(epoch_row(&shard), None);
}

#[test]
fn garbage_is_found_by_backend_and_believed_by_its_row() {
    let mut shard = Shard::new(Versioning::Off);
    let second = BackendId(2);
    shard.backend(second, BackendState::Active);
    let mut put = shard.put_of("k");
    let copy = Location { backend: second, ..put.blob.copies[0] };
    put.blob.copies.push(copy);
    assert!(matches!(shard.apply(Operation::PutVersion(put)), Response::Put(_)));
    let live = shard.put("k");
    // An index row that contradicts the blob's own row.
    shard.tables.put(key::garbage(TimeMs(0), live), Vec::new());
    let due = |backend| {
        let query = Query::Garbage { shard: SHARD, backend, until: shard.now, limit: 1 };
        match query::answer(&shard.tables, &query) {
            Answer::Garbage(due) => due,
            other => panic!("{other:?}"),
        }
    };
    let of = |location| Garbage { ready_at: shard.now, location, size_bytes: 10, moved: false };
    assert_eq!(due(second), [of(copy)]);
    assert_eq!(due(BACKEND), [of(Location { backend: BACKEND, ..copy })]);
    assert_eq!(due(BackendId(3)), []);
}
