//! Stores the latest audit records. Each group keeps the records of its own commands, so a change and its record are
//! atomic. A new record overwrites the slot of the oldest, which leaves no tombstones in the tables.

use std::ops::Bound::{Excluded, Included};

use crate::command::Operation;
use crate::command::changes::Guard;
use crate::id::UserId;
use crate::row::audit::{Attribution, AuditRecord};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// How many records one group keeps. Slots follow from it, so it never changes.
pub const RECORDS_MAX: u64 = 100_000;

/// A routine command leaves no record if the last `ROUTINE_LOOKBACK` records have this many of its user
/// and action from the last `ROUTINE_PERIOD_MS`.
const ROUTINE_RECORDS_MAX: usize = 4;
const ROUTINE_LOOKBACK: usize = 64;
const ROUTINE_PERIOD_MS: u64 = 60 * 60 * 1000;

/// Whether a command can only strengthen a lock. Backup tools send one for each object, and their records
/// would displace those of deletions.
pub fn is_routine(operation: &Operation) -> bool {
    let Operation::SetGuard(set) = operation.innermost() else { return false };
    match set.guard {
        Guard::Retention(_) => !set.bypasses_governance,
        Guard::LegalHold(is_on) => is_on,
        Guard::Acl(_) => false,
    }
}

pub(crate) fn record_command(
    context: &mut Context<'_>,
    attribution: &Attribution,
    operation: &Operation,
) {
    // No command below level 23 has details, so older logs replay unchanged.
    let is_limited = !attribution.details.is_empty() && is_routine(operation);
    if !is_limited || !is_at_limit(context, attribution) {
        record(context, attribution);
    }
}

fn is_at_limit(context: &Context<'_>, new: &Attribution) -> bool {
    let is_similar = |AuditRecord { at, attribution: old, .. }: &AuditRecord| {
        (old.user, old.assumed_by, &old.action) == (new.user, new.assumed_by, &new.action)
            && at.plus_ms(ROUTINE_PERIOD_MS) > context.now
    };

    let numbers = (0..count(context.tables)).rev().take(ROUTINE_LOOKBACK);
    let latest = numbers.filter_map(|number| {
        rows::get::<AuditRecord>(context.tables, &key::audit_record(number % RECORDS_MAX))
    });
    latest.filter(is_similar).take(ROUTINE_RECORDS_MAX).count() == ROUTINE_RECORDS_MAX
}

pub(crate) fn record(context: &mut Context<'_>, attribution: &Attribution) {
    let number = count(context.tables);
    let row = AuditRecord { number, at: context.now, attribution: attribution.clone() };
    rows::put(context.tables, key::audit_record(number % RECORDS_MAX), &row);
    context
        .tables
        .put(key::all(Prefix::AuditCount), number.saturating_add(1).to_be_bytes().to_vec());
}

/// The records before a number that are of this user and mention this text, the newest first.
pub fn search(
    reader: &dyn Reader,
    before: u64,
    (user, text): (Option<UserId>, &str),
    limit: usize,
) -> Vec<AuditRecord> {
    let (before, text) = (before.min(count(reader)), text.to_lowercase());
    let [first, split, end] = [0, before % RECORDS_MAX, RECORDS_MAX].map(key::audit_record);
    let newer = (first < split).then(|| reader.range_reverse(Included(&first), Excluded(&split)));
    let older = reader.range_reverse(Included(&split), Excluded(&end));
    let is_wanted = |AuditRecord { attribution, .. }: &AuditRecord| {
        (user.is_none() || attribution.user == user || attribution.assumed_by == user)
            && attribution.texts().iter().any(|own| own.to_lowercase().contains(&text))
    };
    let all = newer.into_iter().flatten().chain(older);
    let all = all.map(|(row_key, value)| rows::decode::<AuditRecord>(&row_key, &value));
    all.take_while(|row| row.number < before).filter(is_wanted).take(limit).collect()
}

fn count(reader: &(impl Reader + ?Sized)) -> u64 {
    let row_key = key::all(Prefix::AuditCount);
    reader.get(&row_key).map_or(0, |value| match value.as_ref().try_into() {
        Ok(bytes) => u64::from_be_bytes(bytes),
        Err(error) => rows::damaged(&row_key, error),
    })
}
