//! Counts the changes that wait to be written back to a source bucket.

use crate::id::BucketId;
use crate::row::migration::SourceTotals;
use crate::state::context::Context;
use crate::state::{key, rows};
use crate::tables::Reader;

pub fn totals(reader: &dyn Reader, bucket: BucketId) -> SourceTotals {
    rows::get(reader, &key::source_totals(bucket)).unwrap_or_default()
}

pub(crate) fn count(
    context: &mut Context<'_>,
    bucket: BucketId,
    change: impl FnOnce(&mut SourceTotals),
) {
    let mut all = totals(context.tables, bucket);
    change(&mut all);
    rows::put(context.tables, key::source_totals(bucket), &all);
}
