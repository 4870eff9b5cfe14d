//! Sets the Object Lock retention and the legal hold of a version. `guard.rs` refuses to remove or replace a protected
//! version. Retention ends by the group's time, which follows the clocks of most voters.

use crate::command::Target;
use crate::command::changes::{Guard, SetGuard};
use crate::object::guards::{Retention, RetentionMode};
use crate::object::lock_changes::{self, LockChange};
use crate::object::{Version, VersionEntry};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::state::cause::Happening;
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::{events, migration_changes, unsent, upgrade, version};
use crate::time::TimeMs;

/// Changes the ACL, the retention or the legal hold of a version, and nothing else.
pub(crate) fn set_guard(context: &mut Context<'_>, set: &SetGuard) -> ApplyResult {
    let bucket = guard::bucket(context, &set.target, Intent::Add)?;
    let mut changed = version::selected(context, &set.target, set.version)?;
    if changed.has_unread_locks() {
        return Err(Rejection::ObjectLocked);
    }

    // The end of a migration must not bring back a lock from the source that a client has lifted.
    let overrides_source = bucket.adoption.is_some()
        && changed.id.is_imported()
        && weakens(&changed, &set.guard, context.now);

    let longest = changed.retentions().map(|retention| retention.until).max();
    let guards = &mut changed.attributes.guards;
    match &set.guard {
        Guard::Acl(acl) => guards.acl.clone_from(acl),
        Guard::LegalHold(on) => guards.legal_hold = *on,
        Guard::Retention(new) => {
            let former = guards.retention.filter(|former| former.until > context.now);
            let is_allowed = former.is_none_or(|former| {
                is_stronger(former, *new)
                    || former.mode == RetentionMode::Governance && set.bypasses_governance
            });
            // A replica may have a longer GOVERNANCE retention than the one that clients see.
            let is_shortened = longest > Some(context.now) && longest > new.map(|new| new.until);
            if !is_allowed || is_shortened && !set.bypasses_governance {
                return Err(Rejection::ObjectLocked);
            }
            guards.retention = *new;
        }
    }
    if overrides_source || bucket.shared.is_some() && upgrade::is_complete(context.tables) {
        let was_mirrored = bucket.shared.is_some_and(|shared| shared.was_mirrored);
        note_change(context, &mut changed, set, was_mirrored);
    }
    version::update(context, set.target.bucket, &set.target.key, &changed);
    migration_changes::note_change(context, set.target.bucket, &bucket);
    let Target { bucket, key, .. } = &set.target;
    if !matches!(set.guard, Guard::Acl(_)) {
        unsent::queue_changed(context, *bucket, key, &changed, &[], unsent::ChangedIn::ThisRegion);
    }
    let happening = match set.guard {
        Guard::Acl(_) => Happening::AclChanged,
        Guard::Retention(_) => Happening::Retained,
        Guard::LegalHold(_) => return Ok(Response::Done),
    };
    events::report(context, *bucket, key, happening, &VersionEntry::Object(changed));
    Ok(Response::Done)
}

fn weakens(version: &Version, guard: &Guard, now: TimeMs) -> bool {
    let guards = &version.attributes.guards;
    match guard {
        Guard::Acl(_) => false,
        Guard::LegalHold(on) => guards.legal_hold && !*on,
        Guard::Retention(new) => guards
            .retention
            .is_some_and(|former| former.until > now && new.is_none_or(|new| !new.covers(former))),
    }
}

/// Gives a change of a lock the ID that orders it in all regions. A retention that a client sets
/// replaces this region's default. Changes are recorded also while a bucket is not mirrored,
/// because its copies may be combined again.
fn note_change(context: &Context<'_>, version: &mut Version, set: &SetGuard, was_mirrored: bool) {
    let record = |changes: &mut Vec<LockChange>, id, is_active, retention| {
        if was_mirrored {
            let change = LockChange { id, is_active, retention };
            lock_changes::record(changes, change);
        }
    };

    let mut history = version.lock_history();
    match set.guard {
        Guard::Acl(_) => {}
        Guard::LegalHold(is_on) => {
            let id = context.writer().id_after(history.hold_changed);
            record(&mut history.hold_changes, id, is_on, None);
            history.hold_changed = Some(id);
        }
        Guard::Retention(retention) => {
            let id = context.writer().id_after(history.retention_changed);
            record(&mut history.retention_changes, id, retention.is_some(), retention);
            history.retention_changed = Some(id);
            history.local_retention = None;
            history.shared_retention = None;
        }
    }
    version.set_lock_history(history);
}

/// Whether a version stays protected in the same way, and at least as long.
fn is_stronger(former: Retention, new: Option<Retention>) -> bool {
    new.is_some_and(|new| new.mode == former.mode && new.until >= former.until)
}
