//! Retention and legal holds.

use crate::command::changes::{Guard, SetGuard};
use crate::command::{DeleteMode, DeleteVersion, Operation, Preconditions};
use crate::id::VersionId;
use crate::object::guards::{Retention, RetentionMode};
use crate::object::selector::VersionSelector;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Versioning;
use crate::state::tests::shard::{Shard, USER};
use crate::time::TimeMs;

const HOUR_MS: u64 = 3_600_000;

fn retention(mode: RetentionMode, until: TimeMs) -> Retention {
    Retention { mode, until }
}

/// Puts a version that is protected like this, and returns its id.
fn put(shard: &mut Shard, retention: Option<Retention>, legal_hold: bool) -> VersionId {
    let mut put = shard.put_of("k");
    put.attributes.guards.retention = retention;
    put.attributes.guards.legal_hold = legal_hold;
    match shard.apply(Operation::PutVersion(put)) {
        Response::Put(put) => put.version,
        other => panic!("{other:?}"),
    }
}

fn delete(shard: &mut Shard, version: VersionId, bypasses: bool) -> Result<(), Rejection> {
    let delete = DeleteVersion {
        target: shard.target("k"),
        owner: USER,
        version: Some(VersionSelector::Id(version)),
        condition: Preconditions::default(),
    };
    let mode = if bypasses { DeleteMode::Governed } else { DeleteMode::Plain };
    match shard.apply(Operation::DeleteVersion { delete, mode }) {
        Response::Deleted(_) => Ok(()),
        Response::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

fn set(shard: &mut Shard, version: VersionId, guard: Guard, bypasses: bool) -> Response {
    shard.apply(Operation::SetGuard(SetGuard {
        target: shard.target("k"),
        version: Some(VersionSelector::Id(version)),
        bypasses_governance: bypasses,
        guard,
    }))
}

#[test]
fn a_retained_version_outlives_every_deletion_until_its_time_has_come() {
    for mode in [RetentionMode::Governance, RetentionMode::Compliance] {
        let mut shard = Shard::new(Versioning::Enabled);
        let until = shard.now.plus_ms(HOUR_MS);
        let version = put(&mut shard, Some(retention(mode, until)), false);
        assert_eq!(delete(&mut shard, version, false), Err(Rejection::ObjectLocked));
        let marker = shard.apply(shard.delete("k", None));
        assert!(matches!(marker, Response::Deleted(_)), "a marker hides it: {marker:?}");
        if mode == RetentionMode::Governance {
            assert_eq!(delete(&mut shard, version, true), Ok(()));
            continue;
        }
        assert_eq!(delete(&mut shard, version, true), Err(Rejection::ObjectLocked));
        shard.now = until;
        assert_eq!(delete(&mut shard, version, false), Ok(()));
    }
}

#[test]
fn a_legal_hold_ends_only_when_it_is_taken_off() {
    let mut shard = Shard::new(Versioning::Enabled);
    let version = put(&mut shard, None, true);
    shard.now = shard.now.plus_ms(1_000_000 * HOUR_MS);
    assert_eq!(delete(&mut shard, version, true), Err(Rejection::ObjectLocked));
    assert_eq!(set(&mut shard, version, Guard::LegalHold(false), false), Response::Done);
    assert_eq!(delete(&mut shard, version, false), Ok(()));
}

#[test]
fn a_retention_gets_stronger_and_never_weaker_without_the_permission_for_it() {
    use RetentionMode::{Compliance, Governance};
    // The mode and hours of the former retention and of the new one, and whether it may be set
    // without and with the permission to bypass the governance mode.
    for (former, new, plain, bypassing) in [
        ((Governance, 2), Some((Governance, 3)), true, true),
        ((Governance, 2), Some((Governance, 1)), false, true),
        ((Governance, 2), Some((Compliance, 2)), false, true),
        ((Governance, 2), None, false, true),
        ((Compliance, 2), Some((Compliance, 2)), true, true),
        ((Compliance, 2), Some((Compliance, 1)), false, false),
        ((Compliance, 2), Some((Governance, 3)), false, false),
        ((Compliance, 2), None, false, false),
    ] {
        for (bypasses, allowed) in [(false, plain), (true, bypassing)] {
            let mut shard = Shard::new(Versioning::Enabled);
            let now = shard.now;
            let of = |(mode, hours)| retention(mode, now.plus_ms(hours * HOUR_MS));
            let version = put(&mut shard, Some(of(former)), false);
            let answer = set(&mut shard, version, Guard::Retention(new.map(of)), bypasses);
            let refused = Response::Rejected(Rejection::ObjectLocked);
            let expected = if allowed { Response::Done } else { refused };
            assert_eq!(answer, expected, "{former:?} to {new:?}, bypassing: {bypasses}");
            shard.now = now.plus_ms(2 * HOUR_MS);
            let answer = set(&mut shard, version, Guard::Retention(None), false);
            let is_over = !allowed || new.is_none_or(|(_, hours)| hours <= 2);
            assert_eq!(answer == Response::Done, is_over, "{former:?} to {new:?}");
        }
    }
}

/// No bucket with locks gets there, but a version that is locked must survive even so.
#[test]
fn nothing_overwrites_a_locked_version_while_versioning_is_suspended_or_off() {
    for versioning in [Versioning::Off, Versioning::Suspended] {
        let mut shard = Shard::new(versioning);
        put(&mut shard, None, true);
        let locked = Response::Rejected(Rejection::ObjectLocked);
        let other = shard.put_of("k");
        assert_eq!(shard.apply(Operation::PutVersion(other)), locked, "{versioning:?}");
        assert_eq!(shard.apply(shard.delete("k", None)), locked, "{versioning:?}");
        let upload = shard.upload("k", 1);
        assert_eq!(shard.complete("k", upload, 1), locked, "{versioning:?}");
    }
}
