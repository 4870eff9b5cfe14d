//! S3 inventory configurations, in the control group. They are deleted with their bucket.

use crate::id::{BucketId, UserId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::inventory::{Inventory, NightlyRun};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// The most inventories of one bucket. Each reads the whole bucket every night.
pub const INVENTORIES_MAX: usize = 20;

/// The inventories of one bucket, or of all buckets.
pub fn of(reader: &dyn Reader, bucket: Option<BucketId>) -> Vec<Inventory> {
    match bucket {
        Some(_) => rows::all(reader, &key::inventory(bucket, "")),
        None => rows::all(reader, &key::all(Prefix::Inventory)),
    }
}

/// A changed configuration is due at once. The same one again changes nothing.
pub(crate) fn put(context: &mut Context<'_>, new: &Inventory) -> ApplyResult {
    if let Some(id) = new.bucket {
        if rows::bucket::get_open(context, id)?.rules.is_forwarded() {
            return Err(Rejection::Adopted);
        }
        if of(context.tables, new.bucket).iter().filter(|other| other.id != new.id).count()
            >= INVENTORIES_MAX
        {
            return Err(Rejection::TooManyInventories);
        }
    }
    let row_key = key::inventory(new.bucket, &new.id);
    let former: Option<Inventory> = rows::get(context.tables, &row_key);
    if former.is_none_or(|former| Inventory { run: new.run.clone(), ..former } != *new) {
        rows::put(
            context.tables,
            row_key,
            &Inventory { run: NightlyRun::since(context.now), ..new.clone() },
        );
    }
    Ok(Response::Done)
}

pub(crate) fn note(
    context: &mut Context<'_>,
    (bucket, id): (Option<BucketId>, &str),
    attempt: &NightlyRun,
) -> Response {
    let row_key = key::inventory(bucket, id);
    if let Some(mut row) = rows::get::<Inventory>(context.tables, &row_key) {
        row.run.note(attempt);
        rows::put(context.tables, row_key, &row);
    }
    Response::Done
}

pub(crate) fn delete(context: &mut Context<'_>, bucket: Option<BucketId>, id: &str) -> ApplyResult {
    let row_key = key::inventory(bucket, id);
    context.tables.get(&row_key).ok_or(Rejection::NoSuchInventory)?;
    context.tables.delete(&row_key);
    Ok(Response::Done)
}

/// After a transfer, the former owner's inventories must not keep listing the bucket for other users.
pub(super) fn disable_for_others(context: &mut Context<'_>, bucket: BucketId, owner: UserId) {
    for row in of(context.tables, Some(bucket)) {
        if row.destination.owner != owner {
            let row_key = key::inventory(row.bucket, &row.id);
            rows::put(context.tables, row_key, &Inventory { is_enabled: false, ..row });
        }
    }
}

pub(super) fn delete_all(context: &mut Context<'_>, bucket: BucketId) {
    for row in of(context.tables, Some(bucket)) {
        context.tables.delete(&key::inventory(row.bucket, &row.id));
    }
}
