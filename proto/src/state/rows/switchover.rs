//! Rows of switchovers, and the changes of their phase. A switchover is a planned move of clients to another region,
//! during which writes are blocked. A `bucket` of `None` stands for the whole site.

use crate::id::BucketId;
use crate::row::switchover::{Switchover, SwitchoverPhase};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

pub fn all(reader: &dyn Reader) -> Vec<Switchover> {
    rows::all(reader, &key::all(Prefix::Switchover))
}

pub(crate) fn find(reader: &dyn Reader, bucket: Option<BucketId>) -> Option<Switchover> {
    rows::get(reader, &key::switchover(bucket))
}

pub(crate) fn enter(context: &Context<'_>, row: &mut Switchover, phase: SwitchoverPhase) {
    row.phase = phase;
    row.phase_began = context.now;
}

pub(crate) fn cancel(context: &Context<'_>, row: &mut Switchover) {
    row.held_until = None;
    if row.is_running() {
        enter(context, row, SwitchoverPhase::Cancelled);
    }
}

/// Cancels a running switchover and ends its hold, because the caller sets or ends the write block itself.
pub(crate) fn cancel_for_manual_block(context: &mut Context<'_>, bucket: Option<BucketId>) {
    if let Some(mut row) = find(context.tables, bucket) {
        cancel(context, &mut row);
        rows::put(context.tables, key::switchover(bucket), &row);
    }
}

/// Cancels a running switchover of the site. A completed one keeps its write block, because its clients are elsewhere.
pub(crate) fn cancel_on_leaving_sites(context: &mut Context<'_>) {
    if find(context.tables, None).is_some_and(|row| row.is_running()) {
        cancel_for_manual_block(context, None);
    }
}
