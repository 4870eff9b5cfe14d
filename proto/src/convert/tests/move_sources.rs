//! Samples of the sources of moves.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, entry, location, version};
use crate::command::Operation;
use crate::command::level::MOVE_SOURCES_LEVEL;
use crate::name::ObjectKey;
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
