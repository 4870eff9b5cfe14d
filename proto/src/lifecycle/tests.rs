//! AWS's documented examples of lifecycle rules.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::id::VersionId;
use crate::object::guards::{Retention, RetentionMode};
use crate::object::{Attributes, Blob, Body, DeleteMarker};
use crate::row::Upload;
use crate::{ETag, GroupId, UploadId, UserId};

const HOUR_MS: u64 = 3_600_000;
/// A midnight.
const START: TimeMs = TimeMs(20_000 * DAY_MS);

fn days(days: u64) -> TimeMs {
    START.plus_ms(days * DAY_MS)
}

fn id(index: u64) -> VersionId {
    VersionId { generation: 1, index, sub: 0 }
}

fn rule() -> LifecycleRule {
    LifecycleRule { is_enabled: true, ..LifecycleRule::default() }
}

fn version(index: u64, modified: TimeMs) -> Version {
    Version {
        id: id(index),
        null: false,
        owner: UserId(1),
        size_bytes: 100,
        etag: ETag::whole([1; 16]),
        checksum: None,
        modified,
        compression_saved_bytes: 0,
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        tiered: None,
        archived: None,
        attributes: Attributes::default(),
        body: Body::Whole(Blob {
            size_bytes: 100,
            crc64nvme: 0,
            copies: vec![],
            blob_encryption: None,
            compression: None,
            block_checksums: Vec::new(),
        }),
        replication: Default::default(),
    }
}

fn line(key: &str, entry: VersionEntry, latest: bool) -> ListedVersion {
    ListedVersion { key: ObjectKey::parse(key).unwrap(), entry, latest }
}

fn object(key: &str, index: u64, modified: TimeMs, latest: bool) -> ListedVersion {
    line(key, VersionEntry::Object(version(index, modified)), latest)
}

fn marker(key: &str, index: u64, modified: TimeMs, latest: bool) -> ListedVersion {
    let marker = DeleteMarker {
        id: id(index),
        null: false,
        alias: None,
        owner: UserId(1),
        modified,
        replication: Default::default(),
        mirror: Default::default(),
    };
    line(key, VersionEntry::DeleteMarker(marker), latest)
}

fn expired(rules: &[LifecycleRule], now: TimeMs, list: &[ListedVersion]) -> Vec<Expiring> {
    let (mut scan, mut found) = (VersionScan::new(rules, now), Vec::new());
    list.iter().for_each(|listed| scan.add(listed, &mut found));
    scan.finish(&mut found);
    found.into_iter().map(|expired| expired.what).collect()
}

/// An object of 10:30 with a rule of 3 days expires at the fourth midnight after that day began.
#[test]
fn days_end_at_the_next_midnight() {
    let rules = [LifecycleRule { expire_days: Some(3), ..rule() }];
    let list = [object("k", 1, START.plus_ms(10 * HOUR_MS + 30 * 60_000), true)];
    assert_eq!(expired(&rules, TimeMs(days(4).0 - 1), &list), []);
    assert_eq!(expired(&rules, days(4), &list), [Expiring::Current(id(1))]);
    let disabled = [LifecycleRule { is_enabled: false, ..rules[0].clone() }];
    assert_eq!(expired(&disabled, days(9), &list), []);
}

#[test]
fn a_preview_follows_an_expired_object_until_it_is_deleted_as_a_noncurrent_version() {
    let list = [object("k", 2, days(0), true), object("k", 1, days(0), false)];
    let preview = |kept_versions, day| {
        let noncurrent_days = Some(2);
        let rules =
            [LifecycleRule { expire_days: Some(1), noncurrent_days, kept_versions, ..rule() }];

        let mut scan = VersionScan::new(&rules, days(day)).looking_ahead_from(days(10));
        let mut found = Vec::new();
        list.iter().for_each(|listed| scan.add(listed, &mut found));
        Vec::from_iter(found.into_iter().map(|expired| expired.what))
    };

    // The object is overdue, but becomes noncurrent only when the rules start.
    assert_eq!(preview(0, 12), [Expiring::Current(id(2)), Expiring::Noncurrent(id(1))]);
    assert_eq!(preview(0, 13), [Expiring::Noncurrent(id(2)), Expiring::Noncurrent(id(1))]);

    // It then takes the place of the one noncurrent version that is kept.
    assert_eq!(preview(1, 13), [Expiring::Current(id(2)), Expiring::Noncurrent(id(1))]);
}

#[test]
fn the_first_of_several_rules_counts_and_is_named() {
    let of = |id: &str, days| LifecycleRule { id: id.into(), expire_days: Some(days), ..rule() };
    let at = LifecycleRule { id: "date".into(), expire_at: Some(days(2)), ..rule() };
    let rules = [of("slow", 30), at, of("quick", 5)];
    let key = ObjectKey::parse("k").unwrap();
    let (due, named) = expiry(&rules, &key, &version(1, START)).unwrap();
    assert_eq!((due, named.id.as_str()), (days(2), "date"));
}

#[test]
fn filters_are_about_keys_tags_and_sizes_together() {
    let tag = ("project".to_owned(), "x".to_owned());
    let filter = LifecycleFilter {
        prefix: Some("logs/".into()),
        tags: vec![tag.clone()],
        larger_than: Some(99),
        smaller_than: Some(101),
        is_bare: false,
    };
    let rules = [LifecycleRule { filter, expire_days: Some(1), ..rule() }];
    let found = |key: &str, tags: Vec<(String, String)>, size_bytes| {
        let attributes = Attributes { tags, ..Attributes::default() };
        let version = Version { size_bytes, attributes, ..version(1, START) };
        expiry(&rules, &ObjectKey::parse(key).unwrap(), &version).is_some()
    };
    assert!(found("logs/a", vec![tag.clone()], 100));
    assert!(!found("log/a", vec![tag.clone()], 100));
    assert!(!found("logs/a", vec![], 100));
    assert!(!found("logs/a", vec![tag.clone()], 99) && !found("logs/a", vec![tag], 101));
}

#[test]
fn noncurrent_versions_count_from_when_they_were_replaced() {
    let rules = [LifecycleRule { noncurrent_days: Some(2), kept_versions: 1, ..rule() }];
    let list = [
        object("a", 9, days(8), true),
        object("a", 8, days(4), false),
        object("a", 7, days(3), false),
        object("a", 6, days(0), false),
        object("b", 5, days(0), true),
    ];
    // The newest noncurrent version stays. The next two were replaced on days 4 and 3.
    assert_eq!(expired(&rules, days(6), &list), [Expiring::Noncurrent(id(6))]);
    let both = [Expiring::Noncurrent(id(7)), Expiring::Noncurrent(id(6))];
    assert_eq!(expired(&rules, days(7), &list), both);
}

#[test]
fn locked_versions_stay() {
    let rules = [LifecycleRule { noncurrent_days: Some(1), ..rule() }];
    let mut locked = version(1, START);
    let retention = Retention { mode: RetentionMode::Compliance, until: days(9) };
    locked.attributes.guards.retention = Some(retention);
    let list = [object("k", 2, START, true), line("k", VersionEntry::Object(locked), false)];
    assert_eq!(expired(&rules, days(8), &list), []);
    assert_eq!(expired(&rules, days(9), &list), [Expiring::Noncurrent(id(1))]);
}

#[test]
fn a_marker_goes_when_nothing_is_left_below_it() {
    let markers = [LifecycleRule { expires_markers: true, ..rule() }];
    let aged = [LifecycleRule { expire_days: Some(5), ..rule() }];
    let list = [
        marker("alone", 1, days(1), true),
        marker("covers", 3, days(1), true),
        object("covers", 2, days(0), false),
        marker("last", 4, days(3), true),
    ];
    let both = [Expiring::Marker(id(1)), Expiring::Marker(id(4))];
    assert_eq!(expired(&markers, days(4), &list), both);
    assert_eq!(expired(&aged, days(7), &list), [Expiring::Marker(id(1))]);
    assert_eq!(expired(&aged, days(9), &list), both);
}

#[test]
fn the_last_transition_that_is_due_tells_the_tier() {
    let to = |days, storage_class: &str| LifecycleTransition {
        days: Some(days),
        storage_class: storage_class.to_owned(),
        ..LifecycleTransition::default()
    };
    let noncurrent = LifecycleTransition { kept_versions: 1, ..to(1, "cold") };
    let rules = [LifecycleRule {
        transitions: vec![to(30, "cold"), to(2, "warm")],
        noncurrent_transitions: vec![noncurrent],
        ..rule()
    }];
    let of_size = |index, modified, size_bytes, latest| {
        let version = Version { size_bytes, ..version(index, modified) };
        line("k", VersionEntry::Object(version), latest)
    };
    let large = 128 * 1024;
    let list = [
        of_size(4, days(8), large, true),
        of_size(3, days(6), large, false),
        of_size(2, days(4), large, false),
    ];
    let wanted = |now, list: &[ListedVersion]| {
        let mut scan = VersionScan::new(&rules, now);
        let tiers = list.iter().map(|listed| {
            let found =
                scan.destination(listed).map(|found| found.transition.storage_class.as_str());
            scan.add(listed, &mut Vec::new());
            found
        });
        tiers.collect::<Vec<_>>()
    };
    assert_eq!(wanted(days(7), &list), [None, None, None]);
    assert_eq!(wanted(days(8), &list), [None, None, Some("cold")]);
    assert_eq!(wanted(days(11), &list[..1]), [Some("warm")]);
    assert_eq!(wanted(days(60), &list[..1]), [Some("cold")]);
    assert_eq!(wanted(days(60), &[of_size(1, days(0), large - 1, true)]), [None], "too small");
}

#[test]
fn uploads_are_unfinished_for_some_days() {
    let upload = Upload {
        owner: UserId(1),
        created: START.plus_ms(HOUR_MS),
        attributes: Attributes::default(),
        checksum: None,
        policy_facts: String::new(),
    };
    let id = UploadId { shard: GroupId(1), created: id(1) };
    let listed = ListedUpload { key: ObjectKey::parse("k").unwrap(), id, upload };
    let rules = [LifecycleRule { upload_days: Some(7), ..rule() }];
    assert_eq!(expired_upload(&rules, &listed, days(7)), None);
    let found = expired_upload(&rules, &listed, days(8)).unwrap();
    assert_eq!((found.what, found.due), (Expiring::Upload(id), days(8)));
}
