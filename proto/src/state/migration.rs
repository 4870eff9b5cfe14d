//! Applies the steps of a bucket migration and its rollback in the control group. The control group cannot read the
//! shards, so the proposer checks them first, and names the bucket generation that all shards had applied. An *audit*
//! is a pass that compares the source bucket with the rows.

use crate::command::migration::MigrationChange;
use crate::id::BucketId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::key_rules::KeyRules;
use crate::row::migration::{Audit, Migration};
use crate::row::source_bucket::AdoptionMode::{
    self, Clearing, Closing, Finished, Finishing, Indexing, Owned, ReadOnly, Returning, Shared,
};
use crate::row::{Bucket, Versioning};
use crate::state::context::{ApplyResult, Context};
use crate::state::{bucket, rows};

pub(crate) fn change(
    context: &mut Context<'_>,
    id: BucketId,
    change: &MigrationChange,
) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    let former = row.rules.adoption.ok_or(Rejection::NotAdopted)?;
    let mut migration = rows::bucket::extras(context.tables, id).migration;
    let is_versioned = row.versioning != Versioning::Off;

    match change {
        MigrationChange::Mode { generation, mode } => {
            if *generation != row.generation || !leads_to(former, *mode) {
                return Err(Rejection::StaleConfig);
            }
            return Ok(enter(context, row, migration, *mode));
        }
        MigrationChange::BeginIndexing { generation, keys, versions } => {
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
                migration.terms.keeps_originals = true;
            }
            return Ok(enter(context, row, migration, Some(Indexing)));
        }
        MigrationChange::Claimed { checks_writes, checks_deletions } => {
            migration.terms.checks_writes = *checks_writes;
            migration.terms.checks_deletions = *checks_deletions;
            migration.terms.is_store_gone = false;
        }
        MigrationChange::KeepOriginals(keeps) => {
            migration.terms.keeps_originals = *keeps || is_versioned;
        }
        MigrationChange::StoreGone(is_gone) => {
            migration.terms.is_store_gone = *is_gone;
            if *is_gone {
                forget_source_check(context, id);
            }
        }
        MigrationChange::AcceptUnlisted => migration.terms.accepts_unlisted = true,
        MigrationChange::AcceptUnverified(accepts) => migration.terms.accepts_unverified = *accepts,
        MigrationChange::Obstacle(obstacle) => migration.obstacle.clone_from(obstacle),
        MigrationChange::ReleaseDeletionGuard(until) => migration.released_until = Some(*until),
        MigrationChange::Fence { audit } => {
            let is_current = migration.audit.is_some_and(|row| row.revision == audit.revision);
            if former != Indexing || !is_current {
                return Err(Rejection::Superseded);
            }

            let revision = context.position_number();
            let fenced = Audit { revision, holds_writes: true, ..audit.clone() };
            bucket::change_extras(context, id, |extras| extras.migration.audit = Some(fenced));
            return Ok(bucket::put_changed(context, row));
        }
        MigrationChange::BeginAudit => {
            let first = migration.audit.filter(|audit| audit.attempt == 0);
            migration.audit = Some(first.unwrap_or_else(|| new_audit(context, 1)));
        }
        MigrationChange::Audited { audit, is_over } => {
            migration
                .audit
                .take_if(|row| row.revision == audit.revision)
                .ok_or(Rejection::Superseded)?;
            let place = if *is_over { &mut migration.last_audit } else { &mut migration.audit };
            *place = Some(Audit { revision: context.position_number(), ..audit.clone() });
            if *is_over && former == Indexing {
                if audit.attempt > 0 && audit.differences == 0 {
                    return Ok(enter(context, row, migration, Some(Owned)));
                }
                migration.audit = Some(new_audit(context, audit.attempt.saturating_add(1)));
            }
        }
    }
    bucket::change_extras(context, id, |extras| extras.migration = migration);
    Ok(Response::Bucket(row))
}

/// Only an audit leads from `Indexing` to `Owned`.
fn leads_to(from: AdoptionMode, to: Option<AdoptionMode>) -> bool {
    match from {
        ReadOnly | Shared => to == Some(Indexing),
        Indexing => to == Some(Clearing),
        Owned => matches!(to, Some(Returning | Finishing)),
        Returning => matches!(to, Some(Closing | Owned)),
        Closing => matches!(to, Some(Clearing | Returning | Owned)),
        Clearing => matches!(to, Some(Shared | Indexing)),
        Finishing => matches!(to, Some(Finished | Returning | Owned)),
        Finished => to.is_none(),
    }
}

fn enter(
    context: &mut Context<'_>,
    mut row: Bucket,
    former: Migration,
    mode: Option<AdoptionMode>,
) -> Response {
    let former = Migration { audit: None, obstacle: String::new(), ..former };
    let migration = match mode {
        None | Some(ReadOnly | Shared) => Migration::default(),
        Some(Indexing) => {
            Migration { audit: Some(new_audit(context, 0)), last_audit: None, ..former }
        }
        Some(Finishing) => Migration { audit: Some(new_audit(context, 1)), ..former },
        Some(Owned | Returning | Closing | Clearing | Finished) => former,
    };
    bucket::change_extras(context, row.id, |extras| {
        extras.migration = migration;
        extras.source_bucket.take_if(|_| mode.is_none());
    });
    if !matches!(mode, None | Some(Finishing | Finished)) {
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

/// The source check of `vaultaire migrate` is valid only if the migration then finishes with the source available.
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
