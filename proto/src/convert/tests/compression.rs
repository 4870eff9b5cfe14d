//! Samples of what came with compression and packs.

use super::golden::Golden;
use super::samples::{BUCKET, encrypted_blob, entry, put_version, version};
use crate::command::changes::BucketChange;
use crate::command::{Operation, PutVersion};
use crate::level::PACKS_LEVEL;
use crate::object::{Blob, Body, Compression, Version};

pub fn check(golden: &mut Golden) {
    let compression =
        Some(Compression { size_bytes: 5 << 20, crc64nvme: 7, frame_sizes: vec![1, 2, 3] });
    let blob = Blob { compression, ..encrypted_blob() };
    let (compression_saved_bytes, body) =
        (blob.compression_saved_bytes(), Body::Whole(blob.clone()));
    golden.check("version.compressed", &Version { compression_saved_bytes, body, ..version() });
    let Operation::PutVersion(put) = put_version() else { panic!("it is no put") };
    for (name, operation) in [
        ("put_compressed", Operation::PutVersion(PutVersion { blob, ..put })),
        (
            "compress",
            Operation::ChangeBucket { bucket: BUCKET, change: BucketChange::Compression(true) },
        ),
        ("allow_packs", Operation::RaiseCommandLevel { command_level: PACKS_LEVEL }),
    ] {
        assert_eq!(operation.profile().level, 19, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
