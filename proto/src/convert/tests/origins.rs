//! Samples of the rows and commands of adopted buckets.

use super::golden::Golden;
use super::samples::{BUCKET, USER, entry};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::name::BucketName;
use crate::row::origin::{AdoptionMode, OriginBucket};
use crate::row::rules::BucketRules;
use crate::row::{Bucket, BucketExtras};

pub fn check(golden: &mut Golden, bucket: Bucket) {
    for (name, operation) in commands() {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
    let rules = BucketRules { adoption: Some(AdoptionMode::Shared), ..BucketRules::default() };
    golden.check("bucket.adopted", &Bucket { rules, ..bucket });
    let extras = BucketExtras { origin: Some(origin()), ..BucketExtras::default() };
    golden.check("bucket_extras.origin", &extras);
    let planned = OriginBucket {
        prices: "builtin/wasabi".into(),
        log: "logs/a/".into(),
        inventory: "lists/".into(),
        sees_all_reads: true,
        copies_up: true,
        nodes_in: "internet".into(),
        azure_account: "company".into(),
        ..origin()
    };
    golden.check("bucket_extras.planned_origin", &BucketExtras { origin: Some(planned), ..extras });
}

#[test]
fn no_older_release_is_sent_these_commands() {
    for (name, operation) in commands() {
        assert_eq!(operation.profile().level, 15, "{name}");
    }
}

fn commands() -> [(&'static str, Operation); 3] {
    let (name, mode) = (BucketName::parse("photos").unwrap(), AdoptionMode::ReadOnly);
    let change = BucketChange::Origin { origin: origin(), mode: AdoptionMode::Shared };
    [
        ("adopt_bucket", Operation::AdoptBucket { name, owner: USER, origin: origin(), mode }),
        ("change_origin", Operation::ChangeBucket { bucket: BUCKET, change }),
        ("forget_origin", Operation::ForgetOrigin { bucket: BUCKET }),
    ]
}

fn origin() -> OriginBucket {
    OriginBucket {
        url: "https://s3.example.com".into(),
        region: "eu-central-1".into(),
        name: "Photos".into(),
        access_key: "AK".into(),
        sealed_secret: vec![1, 2],
        authority: "PEM".into(),
        requester_pays: true,
        ..OriginBucket::default()
    }
}
