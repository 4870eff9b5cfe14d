//! Samples of the sources of moves.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, entry, location, version};
use crate::command::placement::{NewCopies, PlacementChange, SetPlacement, TierMove};
use crate::command::{MovedBlob, Operation};
use crate::level::MOVE_SOURCES_LEVEL;
use crate::name::ObjectKey;
use crate::object::Blob;
use crate::row::move_source::MoveSource;

pub fn check(golden: &mut Golden) {
    let source = MoveSource {
        location: location(),
        bucket: BUCKET,
        key: ObjectKey::parse("a/b").unwrap(),
        version: version().id,
        place: 3,
        size_bytes: 10,
        crc64nvme: 7,
        released: NOW,
        corrupt_copies: vec![location()],
    };
    golden.check("move_source", &source);
    check_placement(golden);

    for (name, operation) in [
        ("track_move_sources", Operation::TrackMoveSources),
        (
            "note_copy_condition",
            Operation::NoteCopyCondition { copy: location(), is_corrupt: true },
        ),
        ("postpone_garbage", Operation::PostponeGarbage { blobs: vec![location()], ready_at: NOW }),
    ] {
        assert_eq!(operation.profile().level, MOVE_SOURCES_LEVEL, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}

fn check_placement(golden: &mut Golden) {
    let blob = Blob { size_bytes: 10, crc64nvme: 7, copies: vec![location()], ..Blob::default() };
    let tier_move = TierMove { transition: 5, finished: true, archive: Some("GLACIER".to_owned()) };
    let change = PlacementChange::in_move(vec![MovedBlob::new(&blob, &[], &[])], tier_move);
    let set = |new_copies| {
        Operation::SetPlacement(SetPlacement { changes: vec![change.clone()], new_copies })
    };

    for (name, operation) in [
        ("set_placement.written", set(NewCopies::Written)),
        ("set_placement.packed", set(NewCopies::Packed { bucket: BUCKET, pack: blob.clone() })),
        ("set_placement.found", set(NewCopies::Found { tiers: Vec::new() })),
        ("note_damage", Operation::NoteDamage { copies: vec![location()], is_damaged: true }),
        (
            "set_disk_failing",
            Operation::SetDiskFailing { backend: location().backend, is_failing: true },
        ),
        ("note_disk_damage", Operation::NoteDiskDamage { backend: location().backend }),
        ("release_retained", Operation::ReleaseRetained { until: NOW }),
        ("track_retention", Operation::TrackRetention),
        (
            "copy_garbage",
            Operation::CopyGarbage {
                source: location(),
                copy: location(),
                damaged: vec![location()],
            },
        ),
        ("discard_refused", Operation::DiscardRefused { blob: blob.clone() }),
    ] {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
