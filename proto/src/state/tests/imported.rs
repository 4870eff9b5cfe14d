//! Versions that a migration imports: their order, aliases, locks and moves.

use crate::catalog::{ListItem, ListVersions, ListedVersion};
use crate::command::changes::{Guard, SetGuard};
use crate::command::migration::{Occasion, OriginalChange, VersionsChange};
use crate::command::{ConfigureBucket, Operation, SendToTier};
use crate::etag::ETag;
use crate::name::ObjectKey;
use crate::object::guards::{Guards, Retention, RetentionMode};
use crate::object::{Attributes, Part, Version, VersionEntry};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::history::{self, History, SourceVersion};
use crate::row::source_bucket::AdoptionMode;
use crate::row::{BucketPhase, Versioning};
use crate::state::key::{self, Prefix};
use crate::state::listing::merge::Listing;
use crate::state::tests::shard::{BUCKET, Shard, USER};
use crate::state::{invariants, rows, version};
use crate::tables::scan;
use crate::time::TimeMs;

const KEY: &str = "photo";

/// Far ahead of the shard's clock, and the same for all versions.
const MODIFIED: TimeMs = TimeMs(9_000_000);

fn key() -> ObjectKey {
    ObjectKey::parse(KEY).unwrap()
}

/// A capital letter is a delete marker, and `n` is the null version.
fn listed(letter: char) -> SourceVersion {
    let id = (letter != 'n').then(|| letter.to_string().repeat(36));
    let marker = SourceVersion::marker(id, MODIFIED);
    if letter.is_uppercase() {
        return marker;
    }
    SourceVersion { etag: Some(ETag::whole([1; 16])), size_bytes: 10, ..marker }
}

fn history(letters: &str) -> Vec<SourceVersion> {
    letters.chars().map(listed).collect()
}

fn enter(shard: &mut Shard, mode: AdoptionMode) {
    shard.generation += 1;
    shard.apply(Operation::ConfigureBucket(ConfigureBucket {
        bucket: BUCKET,
        generation: shard.generation,
        phase: BucketPhase::Open,
        versioning: Versioning::Enabled,
        adoption: Some(mode),
    }));
}

fn indexed(letters: &str, has_locks: bool) -> Shard {
    let mut shard = Shard::new(Versioning::Enabled);
    shard.done(Operation::TrackMoveSources);
    enter(&mut shard, AdoptionMode::Indexing);

    let histories = vec![History { key: key(), versions: history(letters) }];
    shard.done(Operation::AddHistories { bucket: BUCKET, owner: USER, has_locks, histories });
    shard
}

fn owned(letters: &str, has_locks: bool) -> Shard {
    let mut shard = indexed(letters, has_locks);
    enter(&mut shard, AdoptionMode::Owned);
    shard
}

fn change(shard: &mut Shard, change: OriginalChange) -> Response {
    let response =
        shard.apply(Operation::ChangeOriginal { bucket: BUCKET, owner: USER, key: key(), change });
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    response
}

fn compare(shard: &mut Shard, letters: &str, occasion: Occasion) -> Response {
    let found = history(letters);
    let compare = VersionsChange::Compare { found, has_locks: false, occasion };
    change(shard, OriginalChange::Versions(compare))
}

/// The letters of the listed versions. One that was written here is `+`.
fn shown_after(shard: &Shard, marker: Option<char>) -> String {
    let list = ListVersions {
        bucket: BUCKET,
        key_marker: marker.map_or_else(String::new, |_| KEY.to_owned()),
        version_marker: marker.map(|letter| listed(letter).selector()),
        limit: 100,
        ..ListVersions::default()
    };
    let letter = |item: ListItem<ListedVersion>| match item {
        ListItem::Entry(row) if row.entry.id().is_imported() => row.entry.shown_id().remove(0),
        _ => '+',
    };
    list.page(&shard.tables).items.into_iter().map(letter).collect()
}

fn shown(shard: &Shard) -> String {
    shown_after(shard, None)
}

fn entry(shard: &Shard, letter: char) -> Option<VersionEntry> {
    version::find(&shard.tables, BUCKET, &key(), listed(letter).selector())
}

fn object(shard: &Shard, letter: char) -> Version {
    entry(shard, letter).and_then(VersionEntry::object).unwrap()
}

fn delete(shard: &mut Shard, letter: char) -> Response {
    shard.apply(shard.delete(KEY, Some(listed(letter).selector())))
}

fn move_with(shard: &mut Shard, letter: char, attributes: Attributes) {
    let send = SendToTier {
        target: shard.target(KEY),
        version: object(shard, letter).id,
        tier: "hot".to_owned(),
        after: None,
        risk_nano_usd: None,
    };
    let sent = shard.apply(Operation::SendToTier { send, rule: None });
    let Response::SentToTier { transition } = sent else { panic!("{sent:?}") };

    let whole = Some(Part { number: 1, md5: [1; 16], checksum: None, blob: shard.blob() });
    let moved = OriginalChange::Move {
        transition,
        attributes,
        checksum: None,
        whole,
        archive: None,
        marks_version: true,
    };
    assert_eq!(change(shard, moved), Response::Done);
}

fn out_of_band_writes(shard: &Shard) -> u64 {
    rows::pending_write_back::totals(&shard.tables, BUCKET).out_of_band_writes
}

#[test]
fn equal_dates_keep_their_order_below_new_writes() {
    let mut shard = owned("zMnay", false);
    shard.put(KEY);

    assert_eq!(shown(&shard), "+zMnay");
    assert_eq!(shown_after(&shard, Some('M')), "nay");
    assert_eq!(object(&shard, 'a').modified, MODIFIED);
}

#[test]
fn the_rows_follow_the_source_only_from_what_was_read() {
    let mut shard = indexed("cnba", false);
    let replace = |from: &str, to: &str| {
        let digest = history::digest(&history(from));
        let found = history(to);
        OriginalChange::Versions(VersionsChange::Replace { digest, found, has_locks: false })
    };

    assert_eq!(change(&mut shard, replace("cnba", "nMca")), Response::Done);
    assert_eq!(change(&mut shard, replace("cnba", "nMca")), Response::Done, "a repeat");
    let stale = change(&mut shard, replace("cnba", "dcnba"));
    assert_eq!(stale, Response::Rejected(Rejection::Superseded));

    assert_eq!((shown(&shard).as_str(), entry(&shard, 'b')), ("nMca", None));
    let totals = rows::pending_write_back::totals(&shard.tables, BUCKET);
    assert_eq!((totals.versions, totals.delete_markers, totals.first_change), (3, 1, None));
}

#[test]
fn a_deleted_version_is_no_out_of_band_write_and_does_not_return() {
    let mut shard = owned("Mba", false);
    delete(&mut shard, 'M');
    delete(&mut shard, 'b');
    assert_eq!(version::head(&shard.tables, BUCKET, &key()), Some(object(&shard, 'a')));

    compare(&mut shard, "Mba", Occasion::Doubt);
    compare(&mut shard, "Mba", Occasion::Unlisted);
    assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), ("a", 0));
}

#[test]
fn an_unlisted_version_sorts_below_what_clients_wrote() {
    let mut shard = indexed("", false);
    shard.now = MODIFIED.plus_ms(1000);
    enter(&mut shard, AdoptionMode::Owned);
    shard.put(KEY);
    shard.now = shard.now.plus_ms(5);

    compare(&mut shard, "b", Occasion::Unlisted);
    compare(&mut shard, "ba", Occasion::Unlisted);
    assert_eq!(shown(&shard), "+ba");
}

#[test]
fn an_unlisted_version_that_is_newer_than_the_cutover_is_an_out_of_band_write() {
    for (decision, expected) in [(Occasion::StoreWins, "ba"), (Occasion::ClusterWins, "")] {
        let mut shard = owned("", false);
        shard.now = shard.now.plus_ms(5);
        compare(&mut shard, "b", Occasion::Unlisted);
        assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), ("", 1));

        compare(&mut shard, "b", decision);
        compare(&mut shard, "ba", Occasion::Unlisted);
        assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), (expected, 0));
    }
}

#[test]
fn a_new_delete_marker_of_an_unlisted_key_is_an_out_of_band_write() {
    let mut shard = owned("a", false);
    compare(&mut shard, "Ma", Occasion::Unlisted);
    assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), ("a", 1));
}

#[test]
fn an_unknown_marker_lists_its_key_again_only_where_it_can_be_a_deleted_alias() {
    let mut migrated = owned("cba", false);
    delete(&mut migrated, 'c');
    assert_eq!(shown_after(&migrated, Some('c')), "ba");

    let mut ordinary = Shard::new(Versioning::Enabled);
    ordinary.done(Operation::TrackMoveSources);
    ordinary.put(KEY);
    assert_eq!(shown_after(&ordinary, Some('c')), "");
}

#[test]
fn a_direct_change_is_an_out_of_band_write_until_a_side_is_kept() {
    for (decision, expected) in [(Occasion::StoreWins, "dca"), (Occasion::ClusterWins, "a")] {
        let mut shard = owned("ba", false);
        shard.now = shard.now.plus_ms(5);
        compare(&mut shard, "dca", Occasion::Doubt);
        assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), ("ba", 1));

        compare(&mut shard, "dca", decision);
        compare(&mut shard, "dca", Occasion::Doubt);
        assert_eq!((shown(&shard).as_str(), out_of_band_writes(&shard)), (expected, 0));
    }
}

#[test]
fn a_moved_version_takes_only_stricter_locks_from_its_source() {
    let mut shard = owned("a", true);
    move_with(&mut shard, 'a', Attributes::default());
    let version = object(&shard, 'a').id;

    let until = |mode, ms| Some(Retention { mode, until: MODIFIED.plus_ms(ms) });
    let governance = |ms| until(RetentionMode::Governance, ms);
    let compliance = |ms| until(RetentionMode::Compliance, ms);
    let report = |shard: &mut Shard, retention, legal_hold| {
        let locks = VersionsChange::SetLocks { version, retention, legal_hold };
        change(shard, OriginalChange::Versions(locks));
        let guards = object(shard, 'a').attributes.guards;
        (guards.retention, guards.legal_hold)
    };

    assert_eq!(report(&mut shard, governance(2), true), (governance(2), true));
    assert_eq!(report(&mut shard, None, false), (governance(2), true));
    assert_eq!(report(&mut shard, compliance(1), false), (governance(2), true));

    for guard in [Guard::LegalHold(false), Guard::Retention(None)] {
        let target = shard.target(KEY);
        let version = Some(listed('a').selector());
        let lift = SetGuard { target, version, bypasses_governance: true, guard };
        shard.done(Operation::SetGuard(lift));
    }
    assert_eq!(report(&mut shard, governance(2), true), (None, false));
    assert_eq!(report(&mut shard, compliance(1), true), (compliance(1), false));
}

#[test]
fn unread_locks_protect_and_a_move_keeps_later_changes() {
    let mut shard = owned("ba", true);
    let locked = Response::Rejected(Rejection::ObjectLocked);
    let release = |shard: &mut Shard| {
        shard.apply(Operation::SetGuard(SetGuard {
            target: shard.target(KEY),
            version: Some(listed('a').selector()),
            bypasses_governance: true,
            guard: Guard::LegalHold(false),
        }))
    };
    assert_eq!(delete(&mut shard, 'a'), locked);
    assert_eq!(release(&mut shard), locked);

    let version = object(&shard, 'a').id;
    let locks = VersionsChange::SetLocks { version, retention: None, legal_hold: true };
    change(&mut shard, OriginalChange::Versions(locks.clone()));
    assert_eq!(delete(&mut shard, 'a'), locked);
    assert_eq!(release(&mut shard), Response::Done);
    change(&mut shard, OriginalChange::Versions(locks));

    let tags = vec![("set".to_owned(), "here".to_owned())];
    let selected = Some(listed('a').selector());
    shard.done(Operation::SetTags {
        target: shard.target(KEY),
        version: selected,
        tags: tags.clone(),
        if_source: None,
    });

    let retention = Some(Retention { mode: RetentionMode::Compliance, until: MODIFIED });
    let guards = Guards { retention, legal_hold: true, ..Guards::default() };
    let at_source = Attributes { guards, ..Attributes::default() };
    move_with(&mut shard, 'a', at_source.clone());
    move_with(&mut shard, 'b', at_source.clone());

    assert_eq!(object(&shard, 'a').attributes, Attributes { tags, ..Attributes::default() });
    assert_eq!(object(&shard, 'b').attributes, at_source);
    assert_eq!(rows::pending_write_back::totals(&shard.tables, BUCKET).originals, 0);
}

#[test]
fn a_rollback_drops_moved_versions_but_no_change() {
    let mut shard = owned("Mba", false);
    move_with(&mut shard, 'a', Attributes::default());
    let purge = Operation::PurgeSource { bucket: BUCKET };

    let mut changed = shard.clone();
    delete(&mut changed, 'M');
    enter(&mut changed, AdoptionMode::Clearing);
    assert_eq!(changed.apply(purge.clone()), Response::Rejected(Rejection::Superseded));

    enter(&mut shard, AdoptionMode::Clearing);
    assert_eq!(shard.apply(purge), Response::Pruned { more: false });
    assert_eq!(shown(&shard), "");
    assert_eq!(scan(&shard.tables, &key::all(Prefix::VersionAlias)).count(), 0);
    assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
}

#[test]
fn a_damaged_version_becomes_an_original_again() {
    let mut shard = owned("ba", false);
    move_with(&mut shard, 'a', Attributes::default());

    let revert = VersionsChange::Revert { version: object(&shard, 'a').id };
    assert_eq!(change(&mut shard, OriginalChange::Versions(revert)), Response::Done);
    assert!(object(&shard, 'a').is_original());
    assert_eq!(shown(&shard), "ba");
}
