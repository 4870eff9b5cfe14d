//! Samples of the record and the command of `vaultaire migrate`.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, cors_rule, entry, lifecycle_rule, policy, public_access};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::row::BucketExtras;
use crate::row::import::{ImportRecord, ImportedSettings};
use crate::row::quota::Quota;

pub fn check(golden: &mut Golden) {
    let record = ImportRecord {
        source: "https://minio.example.com/photos".into(),
        enabled_rules: vec!["expire".into()],
        compared: Some(NOW),
        has_searched_drives: true,
        is_complete: true,
    };
    let extras = BucketExtras { import: Some(record.clone()), ..BucketExtras::default() };
    golden.check("bucket_extras.import", &extras);

    let settings = ImportedSettings {
        policy: policy(),
        public_access: Some(public_access()),
        tags: vec![("team".into(), "blue".into())],
        cors: vec![cors_rule()],
        lifecycle: vec![lifecycle_rule()],
        encrypts: true,
        quota: Quota { size_bytes: Some(1 << 30), objects: None },
    };
    let change = BucketChange::Import { record, settings };
    golden.check("entry.import_bucket", &entry(Operation::ChangeBucket { bucket: BUCKET, change }));
}
