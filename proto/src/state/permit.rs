//! Write permits: the shards' record of the writes that nodes are forwarding to the source bucket of an adopted
//! bucket.
//!
//! In a migration, the rows may become authoritative only when they reflect every write that a client could have
//! seen. A permit outlives its node, so the cutover also learns of unfinished writes.

use std::collections::BTreeSet;

use crate::command::Target;
use crate::command::migration::{PERMIT_MS, PermitChange, PermitMode};
use crate::id::{BucketId, RequestId};
use crate::name::ObjectKey;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::key_rules::KeyRules;
use crate::row::migration::WritePermit;
use crate::row::source_bucket::AdoptionMode;
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::key::Prefix;
use crate::state::{key, rows};

/// Only a migration removes abandoned permits. In other buckets they expire after this time.
const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

pub(crate) fn change(
    context: &mut Context<'_>,
    bucket: BucketId,
    id: RequestId,
    change: &PermitChange,
) -> ApplyResult {
    let former: Option<WritePermit> = rows::get(context.tables, &key::write_permit(bucket, id));
    let began = context.now;
    let due = began.plus_ms(PERMIT_MS);

    let next = match change {
        PermitChange::Grant { generation, keys, mode } => {
            check_open(context, bucket, *generation, keys)?;

            let permit = WritePermit { id, keys: keys.clone(), began, due };
            let conflicting = match mode {
                PermitMode::Shared => key::exclusive_permits(bucket),
                PermitMode::Exclusive => key::rows_of_bucket(Prefix::WritePermit, bucket),
            };
            check_disjoint(context, &permit, &conflicting)?;
            Some(permit)
        }
        PermitChange::Renew => {
            Some(WritePermit { due, ..former.clone().ok_or(Rejection::Superseded)? })
        }
        PermitChange::Release => None,
        PermitChange::Expire(ended) => {
            if former.as_ref().is_some_and(|row| row.due != *ended || context.now < row.due) {
                return Err(Rejection::NotDue);
            }
            None
        }
    };

    let mut row_keys = vec![key::write_permit(bucket, id)];
    let exclusive = [key::exclusive_permits(bucket).as_slice(), &id.0].concat();
    let is_new = matches!(change, PermitChange::Grant { mode: PermitMode::Exclusive, .. });
    if is_new || (former.is_some() && context.tables.get(&exclusive).is_some()) {
        row_keys.push(exclusive);
    }

    for row_key in row_keys {
        if let Some(former) = &former {
            context.tables.delete(&key::expiry(former.due.plus_ms(KEPT_MS), &row_key));
            context.tables.delete(&row_key);
        }
        if let Some(next) = &next {
            context.tables.put(key::expiry(next.due.plus_ms(KEPT_MS), &row_key), Vec::new());
            rows::put(context.tables, row_key, next);
        }
    }

    Ok(Response::Done)
}

/// Fails if another current permit under `prefix` covers one of the keys.
fn check_disjoint(
    context: &Context<'_>,
    permit: &WritePermit,
    prefix: &[u8],
) -> Result<(), Rejection> {
    // The source bucket may take several spellings for the same key.
    let wanted = BTreeSet::from_iter(permit.keys.iter().map(|key| KeyRules::ALL.normalize(key)));
    let others: Vec<WritePermit> = rows::all(context.tables, prefix);
    let current = others.iter().filter(|other| other.id != permit.id && context.now < other.due);

    if current
        .flat_map(|other| &other.keys)
        .any(|key| wanted.contains(&KeyRules::ALL.normalize(key)))
    {
        return Err(Rejection::OperationAborted);
    }
    Ok(())
}

fn check_open(
    context: &Context<'_>,
    bucket: BucketId,
    bucket_generation: u64,
    keys: &[ObjectKey],
) -> Result<(), Rejection> {
    let key = keys.first().ok_or(Rejection::Malformed)?.clone();
    let row = guard::bucket(context, &Target { bucket, bucket_generation, key }, Intent::Add)?;

    if row.adoption.is_some_and(AdoptionMode::is_owned) {
        return Err(Rejection::StaleConfig);
    }
    Ok(())
}
