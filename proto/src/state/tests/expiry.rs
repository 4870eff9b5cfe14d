//! What lifecycle rules let go, if nothing has changed since.

use crate::command::{Expire, Expiring, Operation};
use crate::id::VersionId;
use crate::object::selector::VersionSelector;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Versioning;
use crate::state::tests::shard::{Shard, USER};
use crate::state::version;

fn put(shard: &mut Shard) -> VersionId {
    let put = shard.put_of("k");
    match shard.apply(Operation::PutVersion(put)) {
        Response::Put(put) => put.version,
        other => panic!("{other:?}"),
    }
}

fn hide(shard: &mut Shard) -> VersionId {
    match shard.apply(shard.delete("k", None)) {
        Response::Deleted(deleted) => deleted.version.unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Whether something expired, or why not.
fn expire(shard: &mut Shard, what: Expiring) -> Result<(), Rejection> {
    let expire =
        Expire { target: shard.target("k"), owner: USER, due: shard.now, what, tags: Vec::new() };
    match shard.apply(Operation::Expire(expire)) {
        Response::Deleted(_) | Response::Done => Ok(()),
        Response::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

fn has_head(shard: &Shard) -> bool {
    let target = shard.target("k");
    version::head(&shard.tables, target.bucket, &target.key).is_some()
}

const GONE: Result<(), Rejection> = Err(Rejection::NoSuchVersion);

#[test]
fn nothing_expires_before_its_time_has_come_for_the_cluster() {
    let mut shard = Shard::new(Versioning::Off);
    let what = Expiring::Current(put(&mut shard));
    let (target, due) = (shard.target("k"), shard.now.plus_ms(1));
    let early = Operation::Expire(Expire { target, owner: USER, due, what, tags: Vec::new() });
    assert_eq!(shard.apply(early.clone()), Response::Rejected(Rejection::NotDue));
    assert!(has_head(&shard));
    shard.now = due;
    assert!(matches!(shard.apply(early), Response::Deleted(_)));
    assert!(!has_head(&shard));
}

#[test]
fn an_object_that_was_replaced_meanwhile_stays() {
    for versioning in [Versioning::Off, Versioning::Enabled, Versioning::Suspended] {
        let mut shard = Shard::new(versioning);
        let former = put(&mut shard);
        let current = put(&mut shard);
        assert_eq!(expire(&mut shard, Expiring::Current(former)), GONE);
        assert!(has_head(&shard));
        assert_eq!(expire(&mut shard, Expiring::Current(current)), Ok(()));
        assert!(!has_head(&shard), "{versioning:?}");
        assert_eq!(expire(&mut shard, Expiring::Current(current)), GONE, "a repeat does nothing");
    }
}

/// A rule asks for a tag, and somebody takes it off before the worker's command arrives.
#[test]
fn an_object_that_was_retagged_to_be_kept_stays() {
    let tag = |value: &str| vec![("state".to_owned(), value.to_owned())];
    for versioning in [Versioning::Off, Versioning::Enabled] {
        let mut shard = Shard::new(versioning);
        let mut tagged = shard.put_of("k");
        tagged.attributes.tags = tag("tmp");
        let Response::Put(put) = shard.apply(Operation::PutVersion(tagged)) else {
            panic!("no version")
        };
        let expire = |shard: &mut Shard| {
            let (target, due) = (shard.target("k"), shard.now);
            let (what, tags) = (Expiring::Current(put.version), tag("tmp"));
            shard.apply(Operation::Expire(Expire { target, owner: USER, due, what, tags }))
        };
        let set = |shard: &mut Shard, value| {
            let (target, version) = (shard.target("k"), None);
            shard.apply(Operation::SetTags { target, version, tags: tag(value), if_source: None });
        };
        set(&mut shard, "keep");
        assert_eq!(expire(&mut shard), Response::Rejected(Rejection::Superseded));
        assert!(has_head(&shard));
        set(&mut shard, "tmp");
        assert!(matches!(expire(&mut shard), Response::Deleted(_)));
        assert!(!has_head(&shard));
    }
}

#[test]
fn a_version_that_became_current_again_stays() {
    let mut shard = Shard::new(Versioning::Enabled);
    let (old, new) = (put(&mut shard), put(&mut shard));
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(new)), GONE);
    shard.apply(shard.delete("k", Some(VersionSelector::Id(new))));
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(old)), GONE);
    let newest = put(&mut shard);
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(old)), Ok(()));
    assert_eq!(expire(&mut shard, Expiring::Current(newest)), Ok(()));
}

#[test]
fn a_null_version_expires_as_others_do() {
    let mut shard = Shard::new(Versioning::Suspended);
    let null = put(&mut shard);
    shard.configure(crate::row::BucketPhase::Open, Versioning::Enabled);
    put(&mut shard);
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(null)), Ok(()));
    assert!(has_head(&shard));
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(null)), GONE);
}

#[test]
fn a_marker_stays_while_it_hides_something() {
    let mut shard = Shard::new(Versioning::Enabled);
    let old = put(&mut shard);
    let marker = hide(&mut shard);
    assert_eq!(expire(&mut shard, Expiring::Marker(marker)), GONE);
    assert_eq!(expire(&mut shard, Expiring::Noncurrent(old)), Ok(()));
    assert_eq!(expire(&mut shard, Expiring::Marker(marker)), Ok(()));
    assert_eq!(expire(&mut shard, Expiring::Marker(marker)), GONE);
}
