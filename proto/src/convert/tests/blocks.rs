//! Samples of block checksums.

use super::golden::Golden;
use super::samples::{entry, location, put_version};
use crate::command::Operation;
use crate::level::ENVELOPE_LEVEL;

/// Envelopes are written from then on, so no older release may start on these rows.
#[test]
fn raising_the_level_needs_that_level() {
    assert_eq!(
        Operation::RaiseCommandLevel { command_level: ENVELOPE_LEVEL }.profile().level,
        ENVELOPE_LEVEL
    );
}

pub fn check(golden: &mut Golden) {
    let block_checksums = vec![16, 1, 2, 3, 4, 5, 6, 7, 8];
    let Operation::PutVersion(mut put) = put_version() else { panic!("it is no put") };
    put.blob.block_checksums.clone_from(&block_checksums);

    for (name, operation) in [
        ("put_with_block_checksums", Operation::PutVersion(put)),
        ("set_block_checksums", Operation::SetBlockChecksums { copy: location(), block_checksums }),
    ] {
        assert_eq!(operation.profile().level, ENVELOPE_LEVEL, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
