//! Cases between regions that random sequences do not reach, or that should be told by their names.

use crate::command::changes::{Guard, SetGuard};
use crate::command::replication::{LinkChange, ReplicasSent};
use crate::command::{
    ConfigureBucket, Expiring, MoveBlobs, MovedBlob, Operation, RuleCondition, SendToTier, Target,
};
use crate::id::order::TIME_MAX;
use crate::id::{BackendId, BucketId, VersionId};
use crate::name::BucketName;
use crate::object::replication_status::ReplicationStatus;
use crate::object::selector::VersionSelector;
use crate::object::{Blob, INLINE_PARTS_MAX, Version};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::events::{EventRule, ShardEvents};
use crate::row::link::{Contact, Lane};
use crate::row::{BackendState, BucketPhase, Versioning};
use crate::state::key::{self, Prefix};
use crate::state::tests::regions::site::{NAMES, Site, rule, with_existing};
use crate::state::tests::shard::{BUCKET, USER};
use crate::state::{events, link, rows, unsent, version};
use crate::tables::scan;
use crate::time::TimeMs;

const K: &str = "k";
const MINUTE_MS: u64 = 60_000;
/// Each of the two has the greater tag once.
const BOTH_ORDERS: [[&str; 2]; 2] = [["eu", "us"], ["us", "eu"]];

/// Two regions that replicate to each other, and have spoken.
fn pair([first, second]: [&'static str; 2]) -> (Site, Site) {
    let mut one = Site::with_rules(first, vec![rule(second)]);
    let mut other = Site::with_rules(second, vec![rule(first)]);
    one.send_all(&mut other);
    other.send_all(&mut one);
    (one, other)
}

fn eu_and_us() -> (Site, Site) {
    pair(["eu", "us"])
}

fn count_rows(site: &Site, prefix: Prefix) -> usize {
    scan(&site.shard.tables, &key::all(prefix)).count()
}

/// What clients see of the newest version.
fn status(site: &Site, key: &str) -> ReplicationStatus {
    let newest = site.versions(key).remove(0);
    unsent::with_status(&site.shard.tables, BUCKET, &site.shard.target(key).key, newest)
        .replication()
}

fn head(site: &Site, bucket: BucketId) -> Version {
    version::head(&site.shard.tables, bucket, &site.shard.target(K).key).unwrap()
}

fn to_cold(target: Target, version: VersionId) -> SendToTier {
    SendToTier { target, version, tier: "cold".to_owned(), after: None, risk_nano_usd: None }
}

#[test]
fn one_version_with_a_manifest_arrives_in_two_buckets_and_moves_in_one() {
    let (second, cold, parts) = (BucketId(2), BackendId(2), INLINE_PARTS_MAX as u16 + 1);
    let (mut eu, mut us) = eu_and_us();
    let (generation, phase, versioning) =
        (us.shard.generation, BucketPhase::Open, Versioning::Enabled);
    us.shard.apply(Operation::ConfigureBucket(ConfigureBucket {
        bucket: second,
        generation,
        phase,
        versioning,
        adoption: None,
    }));
    us.shard.backend(cold, BackendState::Active);
    let upload = eu.shard.upload(K, parts);
    eu.shard.complete(K, upload, parts);
    let parcel = eu.parcels("us", Lane::New).remove(0);
    // The last one is a repeat, whose parts are let go.
    for bucket in [BUCKET, second, BUCKET] {
        assert!(matches!(us.take_into(bucket, &parcel), Response::Replicated { .. }));
        us.check();
    }
    let blobs = |us: &Site, bucket| version::blobs(&us.shard.tables, &head(us, bucket));
    let (first_blobs, second_blobs) = (blobs(&us, BUCKET), blobs(&us, second));
    assert_eq!((first_blobs.len(), second_blobs.len()), (parts.into(), parts.into()));
    assert!(first_blobs.iter().all(|blob| !second_blobs.contains(blob)));
    assert_eq!(
        (head(&us, BUCKET).etag, count_rows(&us, Prefix::Upload)),
        (head(&eu, BUCKET).etag, 0)
    );

    let id = parcel.entry.id();
    let send = to_cold(Target { bucket: second, ..us.shard.target(K) }, id);
    let sent = us.shard.apply(Operation::SendToTier { send, rule: None });
    let Response::SentToTier { transition } = sent else { panic!("{sent:?}") };
    let mut moved = Vec::new();
    for (place, blob) in (0..).zip(second_blobs) {
        let mut copies = us.shard.blob().copies;
        copies[0].backend = cold;
        moved.push(MovedBlob { from: blob.copies.clone(), blob: Blob { copies, ..blob }, place });
    }
    let expected: Vec<Blob> = moved.iter().map(|one| one.blob.clone()).collect();
    let moved = MoveBlobs { transition, blobs: moved, finished: true };
    us.shard.done(Operation::MoveBlobs { moved, archive: None });
    assert_eq!((blobs(&us, BUCKET), blobs(&us, second)), (first_blobs, expected.clone()));

    us.delete(K, Some(VersionSelector::Id(id)));
    assert_eq!(blobs(&us, second), expected);
    us.check();
}

#[test]
fn a_null_version_stays_one_and_sorts_in_below_later_ones() {
    let (mut eu, mut us) = (Site::new("eu", Versioning::Off), Site::new("us", Versioning::Enabled));
    let null = eu.put(K);
    eu.shard.configure(BucketPhase::Open, Versioning::Enabled);
    eu.set_rules(vec![with_existing("us")]);
    let newer = eu.put(K);
    us.accept(&eu.parcels("us", Lane::New)[0]);
    eu.send_all(&mut us);
    assert_eq!((us.ids(K), us.head(K)), (vec![newer, null], Some(newer)));
    assert!(us.versions(K)[1].null());
    us.delete(K, Some(VersionSelector::Id(newer)));
    assert_eq!(us.head(K), Some(null));
}

#[test]
fn a_null_version_never_replaces_another() {
    let [mut eu, mut us] = ["eu", "us"].map(|name| Site::new(name, Versioning::Off));
    us.wait_ms(1);
    // Their logs are alike, so the two have one id too.
    let (sent, own) = (eu.put(K), us.put(K));
    assert_eq!(sent, own);
    eu.shard.configure(BucketPhase::Open, Versioning::Enabled);
    us.shard.configure(BucketPhase::Open, Versioning::Enabled);
    eu.set_rules(vec![with_existing("us")]);
    eu.change("us", LinkChange::ContinuePass);
    let (before, parcel) = (us.versions(K), eu.parcels("us", Lane::Existing).remove(0));
    assert_eq!(us.take(&parcel), Response::Rejected(Rejection::OtherVersion));
    assert_eq!(us.versions(K), before);
    us.delete(K, Some(VersionSelector::Null));
    us.accept(&parcel);
    assert_eq!(us.versions(K)[0].modified(), parcel.entry.modified());
    us.check();
}

/// The newer write follows at once, or in a region whose clock stands, or much later.
#[test]
fn the_marker_of_a_rule_hides_no_newer_write_that_is_on_its_way() {
    for names in BOTH_ORDERS {
        for later_ms in [0, 1, MINUTE_MS] {
            let (mut writer, mut reader) = pair(names);
            let old = writer.put(K);
            reader.accept(&writer.parcels(reader.name, Lane::New)[0]);
            writer.wait_ms(later_ms);
            let newer = writer.put(K);
            reader.wait_ms(60 * MINUTE_MS);
            let marker = reader.expire(K, Expiring::Current(old)).unwrap();
            writer.send_all(&mut reader);
            assert_eq!(reader.ids(K), [newer, marker, old], "{names:?}, {later_ms} ms");
            assert_eq!(reader.send_all(&mut writer), 0, "the marker stays at home");
        }
    }
}

#[test]
fn the_marker_of_a_rule_hides_no_newer_version_from_before_the_rules() {
    let [mut eu, mut us] = ["eu", "us"].map(|name| Site::new(name, Versioning::Enabled));
    let (old, newer) = (eu.put(K), eu.put(K));
    eu.set_rules(vec![with_existing("us")]);
    eu.change("us", LinkChange::ContinuePass);
    us.accept(&eu.parcels("us", Lane::Existing)[1]);
    us.expire(K, Expiring::Current(old)).unwrap();
    eu.send_all(&mut us);
    assert_eq!(us.head(K), Some(newer));
}

#[test]
fn a_write_follows_a_removed_version_whose_clock_was_ahead() {
    let (mut eu, mut us) = eu_and_us();
    us.wait_ms(5 * MINUTE_MS);
    let ahead = us.put(K);
    us.send_all(&mut eu);
    eu.delete(K, Some(VersionSelector::Id(ahead)));
    let later = eu.put(K);
    eu.send_all(&mut us);
    assert_eq!(us.ids(K), [later, ahead]);
    assert_eq!(count_rows(&eu, Prefix::RemovedAhead), 1);
    eu.wait_ms(6 * MINUTE_MS);
    eu.put("other");
    assert_eq!(count_rows(&eu, Prefix::RemovedAhead), 0, "the clock has passed it");
}

#[test]
fn a_clock_beyond_all_ids_does_not_end_the_replication_of_a_key() {
    for names in BOTH_ORDERS {
        let (mut wrong, mut right) = pair(names);
        wrong.shard.now = TIME_MAX.plus_ms(MINUTE_MS);
        for _ in 0..2 {
            let first = wrong.put(K);
            wrong.send_all(&mut right);
            assert_eq!(right.head(K), Some(first));
            let second = right.put(K);
            right.send_all(&mut wrong);
            assert_eq!(wrong.head(K), Some(second));
        }
    }
}

#[test]
fn a_version_that_changes_during_its_transfer_still_waits() {
    let (mut eu, mut us) = eu_and_us();
    eu.put(K);
    let (written, parcel) = (eu.shard.now, eu.parcels("us", Lane::New).remove(0));
    eu.wait_ms(10);
    eu.tag(K, None, "new");
    let delivery = us.accept(&parcel);
    eu.note(&mut us, vec![delivery]);
    assert_eq!(
        (status(&eu, K), eu.recovery_point("us")),
        (ReplicationStatus::Pending, Some(TimeMs(written.0 - 1)))
    );
    assert_eq!(eu.send_all(&mut us), 1);
    us.accept(&parcel);
    assert_eq!(
        us.versions(K)[0].tags(),
        eu.versions(K)[0].tags(),
        "a late repeat has the older tags"
    );
    assert_eq!(status(&eu, K), ReplicationStatus::Completed);
}

#[test]
fn a_hold_that_overtakes_its_version_reaches_the_third_region() {
    let others = |own| NAMES.into_iter().filter(|name| *name != own).map(rule).collect();
    let [mut eu, mut us, mut ap] = NAMES.map(|name| Site::with_rules(name, others(name)));
    eu.put(K);
    let slow = eu.parcels("ap", Lane::New).remove(0);
    eu.send_all(&mut us);
    let hold = SetGuard {
        target: us.shard.target(K),
        version: None,
        guard: Guard::LegalHold(true),
        bypasses_governance: false,
    };
    us.shard.done(Operation::SetGuard(hold));
    us.send_all(&mut ap);
    us.send_all(&mut eu);
    let delivery = ap.accept(&slow);
    eu.note(&mut ap, vec![delivery]);
    eu.send_all(&mut ap);
    assert!(head(&ap, BUCKET).attributes.guards.legal_hold);
}

/// Deletes objects until a marker is held, and returns its key.
fn deletion_guard(site: &mut Site, remote: &str) -> String {
    let mut keys = (0..2000).map(|number| format!("many/{number}"));
    let held = keys.find(|key| {
        site.put(key);
        site.hide(key);
        site.link(remote).held.count > 0
    });
    held.unwrap()
}

#[test]
fn the_guard_holds_markers_until_they_are_released() {
    let (mut eu, mut us) = eu_and_us();
    let (held, deleted_at) = (deletion_guard(&mut eu, "us"), eu.shard.now);
    assert!(eu.link("us").new.count > 2 * 1000, "1,000 objects may always go");
    // Neither a second marker gets past it, nor one of a key that is gone here.
    eu.hide(&held);
    let id = eu.put(K);
    eu.send_all(&mut us);
    eu.delete(K, Some(VersionSelector::Id(id)));
    eu.hide(K);
    eu.wait_ms(2 * 60 * MINUTE_MS);
    eu.send_all(&mut us);
    assert!(us.head(&held).is_some() && us.head(K).is_some());
    let recovery_point = us.recovery_point_from("eu").unwrap();
    assert!(
        recovery_point.until > Some(deleted_at) && recovery_point.except == 3,
        "{recovery_point:?}"
    );

    assert!(!eu.change("us", LinkChange::Release));
    assert!(eu.recovery_point("us") < Some(deleted_at), "the mark goes back to them");
    eu.send_all(&mut us);
    assert_eq!((us.head(&held), us.ids(&held), us.head(K)), (None, eu.ids(&held), None));
    assert_eq!(us.recovery_point_from("eu").unwrap().except, 0);
}

#[test]
fn a_marker_before_the_first_contact_does_not_tighten_the_guard() {
    let mut eu = Site::with_rules("eu", vec![rule("us")]);
    eu.hide(K);
    let contact = Contact { remote: "us".to_owned(), guard_percent: 100, ..Contact::default() };
    eu.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));
    for number in 0..2000 {
        eu.hide(&format!("many/{number}"));
    }
    let link = eu.link("us");
    assert_eq!((link.new.count, link.held.count), (2001, 0));
}

#[test]
fn each_refused_version_gets_an_event_notification() {
    let (mut eu, mut us) = eu_and_us();
    let rule = EventRule {
        webhook: "hook".to_owned(),
        events: vec!["s3:Replication:*".to_owned()],
        ..EventRule::default()
    };
    let bucket = BucketName::parse("photos").unwrap();
    let events = ShardEvents { generation: 1, bucket, owner: USER, rules: vec![rule] };
    eu.shard.done(Operation::ConfigureEvents { bucket: BUCKET, events });
    for key in ["a", "b", "c"] {
        eu.put(key);
    }

    let refusals = eu.parcels("us", Lane::New).iter().map(|parcel| parcel.refused()).collect();
    let Operation::ReplicasSent(mut first) = eu.exchange(&mut us, refusals) else {
        panic!("no progress report")
    };
    let others = first.split_off_refusals();
    for sent in [first].into_iter().chain(others) {
        eu.shard.done(Operation::ReplicasSent(sent));
    }

    let pending = events::pending(&eu.shard.tables, "hook", 10);
    assert_eq!(
        Vec::from_iter(pending.iter().map(|(_, event)| event.key.as_str())),
        ["a", "b", "c"]
    );
    assert_eq!(eu.link("us").except(), 3);
}

#[test]
fn a_refused_version_is_failed_and_counted_until_it_is_tried_again() {
    let (mut eu, mut us) = eu_and_us();
    let id = eu.put(K);
    let written = Some(eu.shard.now);
    let refused = eu.parcels("us", Lane::New)[0].refused();
    eu.note(&mut us, vec![refused]);
    assert_eq!(eu.send_all(&mut us), 0);
    assert_eq!(
        (status(&eu, K), eu.recovery_point("us"), eu.link("us").except()),
        (ReplicationStatus::Failed, written, 1)
    );
    eu.change("us", LinkChange::Retry);
    assert!(eu.recovery_point("us") < written);
    eu.send_all(&mut us);
    assert_eq!((status(&eu, K), us.head(K)), (ReplicationStatus::Completed, Some(id)));
}

#[test]
fn the_rows_of_a_removed_rule_go_in_pages_and_their_versions_have_failed() {
    let (mut eu, mut us) = eu_and_us();
    eu.put("sent");
    eu.send_all(&mut us);
    (0..600).for_each(|_| _ = eu.put(K));
    eu.change("us", LinkChange::Purge);
    assert_eq!(eu.link("us").new.count, 600, "a rule names the link");
    let late = eu.parcels("us", Lane::New)[0].arrived();
    let late = eu.exchange(&mut us, vec![late]);
    eu.set_rules(Vec::new());
    assert_eq!([(); 3].map(|()| eu.change("us", LinkChange::Purge)), [true, true, false]);
    assert_eq!(
        (rows::link::of_bucket(&eu.shard.tables, None), count_rows(&eu, Prefix::Unsent)),
        (vec![], 0)
    );
    assert_eq!(
        (status(&eu, K), status(&eu, "sent")),
        (ReplicationStatus::Failed, ReplicationStatus::Completed)
    );
    eu.check();

    eu.set_rules(vec![rule("us")]);
    eu.put("new");
    eu.shard.done(late);
    assert_eq!(eu.link("us").new.count, 1, "news of the former link is about no row of this one");
}

#[test]
fn rules_leave_alone_what_waits() {
    let (mut eu, mut us) = eu_and_us();
    let (old, current, marker) = (eu.put(K), eu.put(K), eu.hide("lone"));
    let expiries = [
        (K, Expiring::Noncurrent(old)),
        (K, Expiring::Current(current)),
        ("lone", Expiring::Marker(marker)),
    ];
    let rule = Some(RuleCondition { due: TimeMs(0), tags: Vec::new() });
    let transition = Operation::SendToTier { send: to_cold(eu.shard.target(K), current), rule };
    for (key, what) in expiries {
        assert_eq!(eu.expire(key, what), Err(Rejection::Superseded));
    }
    assert_eq!(eu.shard.apply(transition.clone()), Response::Rejected(Rejection::Superseded));
    eu.send_all(&mut us);
    assert!(matches!(eu.shard.apply(transition), Response::SentToTier { .. }));
    for (key, what) in expiries {
        eu.expire(key, what).unwrap();
    }
    assert_eq!((eu.send_all(&mut us), us.ids(K)), (0, vec![current, old]));
}

#[test]
fn lost_answers_and_late_news_begin_no_refill() {
    let (mut eu, mut us) = eu_and_us();
    let late = eu.exchange(&mut us, Vec::new());
    eu.exchange(&mut us, Vec::new());
    eu.wait_ms(10);
    eu.note(&mut us, Vec::new());
    let recovery_point = eu.recovery_point("us");
    eu.shard.done(late);
    assert_eq!((eu.recovery_point("us"), eu.link("us").pass), (recovery_point, None));
}

#[test]
fn a_region_that_was_rollback_is_refilled_with_its_own_versions_too() {
    let (mut eu, mut us) = eu_and_us();
    let copy = us.clone();
    let (own, _) = (us.put(K), us.send_all(&mut eu));
    let (other, _) = (eu.put(K), eu.send_all(&mut us));
    us.rollback(&copy);
    // The first answer that tells of it is lost.
    eu.exchange(&mut us, Vec::new());
    assert_eq!(us.recovery_point_from("eu").unwrap().until, None);
    eu.note(&mut us, Vec::new());
    assert!(eu.link("us").is_refilling() && eu.recovery_point("us").is_none());
    eu.send_all(&mut us);
    assert_eq!(us.ids(K), [other, own]);
    assert!(us.recovery_point_from("eu").unwrap().until >= Some(us.versions(K)[0].modified()));
}

/// No note follows the transfer. Writes after the return may have taken the number of the lost row.
#[test]
fn a_region_that_has_only_sent_since_its_copy_gets_its_own_versions_back() {
    for later_writes in 0..4 {
        let (mut eu, mut us) = eu_and_us();
        let copy = us.clone();
        let own = [us.put(K), us.put(K)];
        us.parcels("eu", Lane::New).iter().rev().for_each(|parcel| _ = eu.accept(parcel));
        us.rollback(&copy);
        us.wait_ms(MINUTE_MS);
        (0..later_writes).for_each(|_| _ = us.put("later"));
        us.send_all(&mut eu);
        eu.note(&mut us, Vec::new());
        assert!(eu.link("us").is_refilling(), "{later_writes}");
        eu.send_all(&mut us);
        assert_eq!(us.ids(K), [own[1], own[0]]);
        us.send_all(&mut eu);
        eu.note(&mut us, Vec::new());
        assert!(!eu.link("us").is_refilling(), "one loss is mended once");
    }
}

#[test]
fn a_lost_change_of_a_waiting_version_comes_back() {
    for later_writes in 0..3 {
        let (mut eu, mut us) = eu_and_us();
        us.put(K);
        let copy = us.clone();
        us.tag(K, None, "lost");

        let mut parcel = us.parcels("eu", Lane::New).remove(0);
        let reserve = Operation::ReserveLinkNumber { bucket: BUCKET, link: us.link("eu").id };
        let Response::NumberReserved { number } = us.shard.apply(reserve) else {
            panic!("no number")
        };
        parcel.row.number = number;
        eu.accept(&parcel);

        let mut intact = us.clone();
        intact.put("later");
        intact.make_contact(&mut eu);
        assert_eq!(link::progress(&intact.shard.tables, None).contacts[0].lost_at, TimeMs(0));

        us.rollback(&copy);
        us.wait_ms(MINUTE_MS);
        (0..later_writes).for_each(|_| _ = us.put("later"));
        us.send_all(&mut eu);
        eu.send_all(&mut us);

        assert_eq!(us.versions(K)[0].tags(), parcel.entry.tags(), "{later_writes}");
    }
}

/// A refill would bring back what was removed.
#[test]
fn a_region_that_was_only_cut_off_is_not_refilled() {
    for removes in [false, true] {
        let (mut eu, mut us) = eu_and_us();
        let id = us.put(K);
        eu.accept(&us.parcels("eu", Lane::New)[0]);
        if removes {
            us.delete(K, Some(VersionSelector::Id(id)));
        }
        us.put(K);
        us.send_all(&mut eu);
        eu.note(&mut us, Vec::new());
        assert!(!eu.link("us").is_refilling());
    }
}

#[test]
fn a_region_that_was_rollback_gives_no_id_twice() {
    for names in BOTH_ORDERS {
        let (mut ahead, mut behind) = pair(names);
        ahead.wait_ms(5 * MINUTE_MS);
        ahead.put(K);
        ahead.send_all(&mut behind);
        let copy = behind.clone();
        let lost = behind.put(K);
        behind.send_all(&mut ahead);
        behind.rollback(&copy);
        behind.wait_ms(MINUTE_MS);
        assert_ne!(behind.put(K), lost);
    }
}

/// New tags make a version of a refill wait with the new ones, before or after the pass finds it.
#[test]
fn the_recovery_point_stays_withdrawn_while_a_version_of_a_refill_waits_with_new_ones() {
    for is_found_first in [true, false] {
        let (mut eu, mut us) = eu_and_us();
        let copy = us.clone();
        eu.put(K);
        let written = Some(eu.shard.now);
        eu.send_all(&mut us);
        us.rollback(&copy);
        eu.note(&mut us, Vec::new());
        if is_found_first {
            eu.change("us", LinkChange::ContinuePass);
        }
        eu.tag(K, None, "new");
        eu.change("us", LinkChange::ContinuePass);
        assert!(eu.recovery_point("us") < written, "{:?}", eu.link("us"));
        eu.send_all(&mut us);
        assert!(us.head(K).is_some() && eu.recovery_point("us") >= written);
    }
}

#[test]
fn a_failed_version_of_a_refill_withdraws_the_mark_again_despite_a_later_pass() {
    let (mut eu, mut us) = eu_and_us();
    let copy = us.clone();
    eu.put(K);
    let written = Some(eu.shard.now);
    eu.send_all(&mut us);
    us.rollback(&copy);
    eu.note(&mut us, Vec::new());
    eu.change("us", LinkChange::ContinuePass);
    let refused = eu.parcels("us", Lane::Existing)[0].refused();
    eu.note(&mut us, vec![refused]);
    eu.change("us", LinkChange::BeginPass);
    eu.change("us", LinkChange::Retry);
    assert!(eu.recovery_point("us") < written, "{:?}", eu.link("us"));
    eu.send_all(&mut us);
    assert!(us.head(K).is_some() && eu.recovery_point("us") >= written);
}

#[test]
fn a_bucket_that_was_made_again_is_refilled() {
    let (mut eu, mut us) = eu_and_us();
    let id = eu.put(K);
    eu.send_all(&mut us);
    (us.shard, us.bucket) = (Site::new("us", Versioning::Enabled).shard, BucketId(2));
    assert_eq!(us.recovery_point_from("eu"), None);
    eu.note(&mut us, Vec::new());
    assert_eq!(
        (eu.recovery_point("us"), us.recovery_point_from("eu").unwrap().until),
        (None, None)
    );
    eu.send_all(&mut us);
    assert_eq!(us.head(K), Some(id));
    assert!(us.recovery_point_from("eu").unwrap().until >= Some(us.versions(K)[0].modified()));
}
