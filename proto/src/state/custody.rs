//! The steps by which the control group takes an adopted bucket over, and gives it back. It cannot see the shards, so
//! whoever proposes a step has asked them under a settled generation, and names that.

use crate::command::custody::CustodyChange;
use crate::id::BucketId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::custody::{Audit, Custody};
use crate::row::key_rules::KeyRules;
use crate::row::origin::AdoptionMode::{
    self, Clearing, Closing, Indexing, Owned, Parted, Parting, ReadOnly, Returning, Shared,
};
use crate::row::{Bucket, Versioning};
use crate::state::bucket;
use crate::state::context::{ApplyResult, Context};

pub(crate) fn change(
    context: &mut Context<'_>,
    id: BucketId,
    change: &CustodyChange,
) -> ApplyResult {
    let row = bucket::open_bucket(context, id)?;
    let former = row.rules.adoption.ok_or(Rejection::NotAdopted)?;
    let mut custody = bucket::extras(context.tables, id).custody;
    let is_versioned = row.versioning != Versioning::Off;

    match change {
        CustodyChange::Mode { generation, mode } => {
            if *generation != row.generation || !leads_to(former, *mode) {
                return Err(Rejection::StaleConfig);
            }
            return Ok(enter(context, row, custody, *mode));
        }
        CustodyChange::BeginIndexing { generation, keys, versions } => {
            // Versions are imported only into a bucket without rows.
            let has_old_rows = former == Clearing && (is_versioned || versions.is_some());
            if *generation != row.generation || !leads_to(former, Some(Indexing)) || has_old_rows {
                return Err(Rejection::StaleConfig);
            }

            let mut row = row;
            row.rules.keys = *keys;
            if let Some(source) = versions {
                row.versioning = source.versioning;
                row.rules.lock = source.lock;
                custody.terms.keeps_originals = true;
            }
            return Ok(enter(context, row, custody, Some(Indexing)));
        }
        CustodyChange::Claimed { checks_writes, checks_deletions } => {
            custody.terms.checks_writes = *checks_writes;
            custody.terms.checks_deletions = *checks_deletions;
            custody.terms.is_store_gone = false;
        }
        CustodyChange::KeepOriginals(keeps) => {
            custody.terms.keeps_originals = *keeps || is_versioned;
        }
        CustodyChange::StoreGone(is_gone) => {
            custody.terms.is_store_gone = *is_gone;
            if *is_gone {
                forget_source_check(context, id);
            }
        }
        CustodyChange::AcceptUnlisted => custody.terms.accepts_unlisted = true,
        CustodyChange::AcceptUnverified(accepts) => custody.terms.accepts_unverified = *accepts,
        CustodyChange::Obstacle(obstacle) => custody.obstacle.clone_from(obstacle),
        CustodyChange::ReleaseBrake(until) => custody.released_until = Some(*until),
        CustodyChange::Fence { audit } => {
            let is_current = custody.audit.is_some_and(|row| row.revision == audit.revision);
            if former != Indexing || !is_current {
                return Err(Rejection::Superseded);
            }

            let revision = context.position_number();
            let fenced = Audit { revision, holds_writes: true, ..audit.clone() };
            bucket::change_extras(context, id, |extras| extras.custody.audit = Some(fenced));
            return Ok(bucket::put_changed(context, row));
        }
        CustodyChange::BeginAudit => {
            let first = custody.audit.filter(|audit| audit.attempt == 0);
            custody.audit = Some(first.unwrap_or_else(|| new_audit(context, 1)));
        }
        CustodyChange::Audited { audit, is_over } => {
            custody
                .audit
                .take_if(|row| row.revision == audit.revision)
                .ok_or(Rejection::Superseded)?;
            let place = if *is_over { &mut custody.last_audit } else { &mut custody.audit };
            *place = Some(Audit { revision: context.position_number(), ..audit.clone() });
            if *is_over && former == Indexing {
                if audit.attempt > 0 && audit.differences == 0 {
                    return Ok(enter(context, row, custody, Some(Owned)));
                }
                custody.audit = Some(new_audit(context, audit.attempt.saturating_add(1)));
            }
        }
    }
    bucket::change_extras(context, id, |extras| extras.custody = custody);
    Ok(Response::Bucket(row))
}

/// Only an audit leads from `Indexing` to `Owned`.
fn leads_to(from: AdoptionMode, to: Option<AdoptionMode>) -> bool {
    match from {
        ReadOnly | Shared => to == Some(Indexing),
        Indexing => to == Some(Clearing),
        Owned => matches!(to, Some(Returning | Parting)),
        Returning => matches!(to, Some(Closing | Owned)),
        Closing => matches!(to, Some(Clearing | Returning | Owned)),
        Clearing => matches!(to, Some(Shared | Indexing)),
        Parting => matches!(to, Some(Parted | Returning | Owned)),
        Parted => to.is_none(),
    }
}

fn enter(
    context: &mut Context<'_>,
    mut row: Bucket,
    former: Custody,
    mode: Option<AdoptionMode>,
) -> Response {
    let former = Custody { audit: None, obstacle: String::new(), ..former };
    let custody = match mode {
        None | Some(ReadOnly | Shared) => Custody::default(),
        Some(Indexing) => {
            Custody { audit: Some(new_audit(context, 0)), last_audit: None, ..former }
        }
        Some(Parting) => Custody { audit: Some(new_audit(context, 1)), ..former },
        Some(Owned | Returning | Closing | Clearing | Parted) => former,
    };
    bucket::change_extras(context, row.id, |extras| {
        extras.custody = custody;
        extras.origin.take_if(|_| mode.is_none());
    });
    if !matches!(mode, None | Some(Parting | Parted)) {
        forget_source_check(context, row.id);
    }
    if mode == Some(Shared) {
        row.rules.keys = KeyRules::default();
        row.rules.lock = None;
        row.versioning = Versioning::Off;
    }
    row.rules.adoption = mode;
    bucket::put_changed(context, row)
}

/// What `vaultaire migrate` has checked holds only for a finish that runs to its end with the source.
fn forget_source_check(context: &mut Context<'_>, id: BucketId) {
    bucket::change_extras(context, id, |extras| {
        if let Some(record) = &mut extras.import {
            record.forget_check();
        }
    });
}

fn new_audit(context: &Context<'_>, attempt: u32) -> Audit {
    Audit { revision: context.position_number(), attempt, began: context.now, ..Audit::default() }
}
