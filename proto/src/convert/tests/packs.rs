//! Samples of what came with packs in tiers, and with functions.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, encrypted_blob, entry, location};
use crate::command::changes::BucketChange;
use crate::command::packs::{PackBlobs, PackMember};
use crate::command::{Operation, PutCopy};
use crate::id::form::{BlobForm, Extent};
use crate::object::Blob;
use crate::row::function::{Function, FunctionInput};
use crate::row::pack::{PackUsage, Packing};
use crate::row::{BlobRow, BlobState};

pub fn check(golden: &mut Golden) {
    let usage = PackUsage {
        bucket: BUCKET,
        live_members: 2,
        live_bytes: 300,
        written: NOW,
        shrunk: Some(NOW),
        is_found: true,
        has_only_moves: false,
    };
    golden.check(
        "blob.pack",
        &BlobRow { size_bytes: 900, crc64nvme: 7, state: BlobState::Pack(usage) },
    );
    let extent = Extent { offset: 28, size_bytes: 100 };
    let blob = |form| Blob { copies: vec![location().with_form(form)], ..encrypted_blob() };
    let members = vec![PackMember {
        extent,
        crc64nvme: 7,
        from: vec![location()],
        transition: Some(8192),
        is_corrupt: false,
    }];
    let packed = PackBlobs {
        bucket: BUCKET,
        pack: blob(BlobForm::Pack),
        members,
        archive: Some("GLACIER".to_owned()),
    };
    let found =
        PutCopy { blob: blob(BlobForm::Member(extent)), beside: location(), replaces: true };
    let function = Function {
        name: "thumb".to_owned(),
        module: "functions/42/1/ab".to_owned(),
        sha256: [0xab; 32],
        content_type: "image/jpeg".to_owned(),
        memory_bytes_max: 1 << 28,
        time_ms_max: 5000,
        public_arguments: vec!["320".to_owned()],
        input: FunctionInput::Unspecified,
    };
    let change = |change| Operation::ChangeBucket { bucket: BUCKET, change };
    for (name, operation) in [
        ("pack_blobs", Operation::PackBlobs(packed)),
        ("adopt_member", Operation::AdoptCopy(found)),
        (
            "packing",
            change(BucketChange::Packing(Packing { since: Some(NOW), erase_within_ms: Some(9) })),
        ),
        (
            "set_function",
            change(BucketChange::SetFunction {
                name: function.name.clone(),
                function: Some(function),
            }),
        ),
    ] {
        assert_eq!(operation.profile().level, 20, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
