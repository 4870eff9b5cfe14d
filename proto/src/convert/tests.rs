//! Properties of every codec: values survive a round trip, no bytes cause a panic, a newer format
//! is distinguished from damage, and small values stay small. `golden.rs` tests old bytes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod golden;
mod identity;
mod imports;
mod inventory;
mod blocks;
mod mirror;
mod move_sources;
mod compression;
mod source_buckets;
mod packs;
mod tiers;
mod people;
mod refusals;
mod regions;
mod retries;
mod roles;
mod samples;
mod sites;
mod stored_operation;
mod switchover;

use std::fmt::Debug;

use proptest::collection::vec;
use proptest::prelude::any;
use proptest::test_runner::{Config, TestRunner};

use super::shape::Field;
use super::{FORMAT, values};
use crate::catalog::{Answer, Query};
use crate::command::{Command, Entry, Operation};
use crate::object::{Body, DeleteMarker, Manifest, Version, VersionEntry};
use crate::region::{RegionAnswer, RegionCall};
use crate::response::{CompletedUpload, RememberedAnswer, Response};
use crate::row::{
    AccessKey, BackendRow, BlobRow, Bucket, ClusterRow, ClusterStatus, Epoch, JoinToken, NodeRow,
    Settings, ShardBackend, ShardBucket, Upload, UploadPart, User,
};
use crate::stored::{DecodeError, Stored};

/// Encodings are truncated at every length up to this.
const TRUNCATIONS_MAX: usize = 600;

fn hold<T: Stored + Field + PartialEq + Debug>() {
    let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::default() });
    let noise = (values::<T>(), any::<(usize, u8)>());
    let outcome = runner.run(&noise, |(value, (at, byte))| {
        let bytes = value.encode();
        assert_eq!(T::decode(&bytes).unwrap(), value, "read back");
        assert_eq!(T::decode(&bytes).unwrap().encode(), bytes, "one value has one encoding");

        for end in 0..bytes.len().min(TRUNCATIONS_MAX) {
            is_total::<T>(&bytes[..end]);
        }
        let mut damaged = bytes.clone();
        let position = at % damaged.len();
        damaged[position] = byte;
        is_total::<T>(&damaged);

        let mut newer = bytes;
        newer[0] = FORMAT + 1;
        assert!(matches!(T::decode(&newer), Err(DecodeError::Newer { found: 2, .. })));
        newer[0] = 0;
        assert!(matches!(T::decode(&newer), Err(DecodeError::Malformed { .. })));
        Ok(())
    });
    outcome.unwrap();

    let bytes = vec(any::<u8>(), 0..200);
    let outcome = runner.run(&bytes, |mut bytes| {
        is_total::<T>(&bytes);
        // Random bytes rarely begin with a valid format version, so try them with one, too.
        bytes.insert(0, FORMAT);
        is_total::<T>(&bytes);
        Ok(())
    });
    outcome.unwrap();
}

/// Decoding must not panic, and a value that it accepts can be written and read again.
fn is_total<T: Stored + PartialEq + Debug>(bytes: &[u8]) {
    if let Ok(value) = T::decode(bytes) {
        assert_eq!(T::decode(&value.encode()).unwrap(), value, "accepted from damaged bytes");
    }
}

macro_rules! codecs {
    ($($test:ident: $kind:ty),* $(,)?) => { $(
        #[test]
        fn $test() {
            hold::<$kind>();
        }
    )* };
}

codecs! {
    entries: Entry,
    commands: Command,
    operations: Operation,
    responses: Response,
    lists_of_responses: Vec<Response>,
    versions: Version,
    version_entries: VersionEntry,
    delete_markers: DeleteMarker,
    manifests: Manifest,
    manifest_indexes: crate::object::parts::ManifestIndex,
    latest_retries: crate::command::retries::LatestRetry,
    completed_calls: crate::row::completed_call::CompletedCall,
    buckets: Bucket,
    shard_buckets: ShardBucket,
    backends: BackendRow,
    shard_backends: ShardBackend,
    users: User,
    access_keys: AccessKey,
    nodes: NodeRow,
    join_tokens: JoinToken,
    clusters: ClusterRow,
    settings: Settings,
    cluster_statuses: ClusterStatus,
    epochs: Epoch,
    blob_rows: BlobRow,
    uploads: Upload,
    upload_parts: UploadPart,
    answered: RememberedAnswer,
    completed: CompletedUpload,
    queries: Query,
    answers: Answer,
    site_calls: crate::site::call::SiteCall,
    site_answers: crate::site::call::SiteAnswer,
    region_calls: RegionCall,
    region_answers: RegionAnswer,
}

/// The design counts on rows of 250 to 450 bytes, keys included.
#[test]
fn a_usual_put_is_small() {
    let put = samples::entry(samples::put_version());
    let length = put.encode().len();
    assert!(length < 300, "a log entry with one PutVersion takes {length} bytes");

    let row = Version { body: Body::Whole(samples::blob()), ..samples::version() };
    let length = row.encode().len();
    assert!(length < 250, "a version row takes {length} bytes");
}
