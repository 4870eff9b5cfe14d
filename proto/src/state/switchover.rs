//! Applies the phases of a switchover, a planned move of clients to another region during which writes are blocked.
//! Each phase changes the write block in the same command, so a switchover cannot succeed after its block was ended
//! or replaced.

use crate::id::BucketId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::switchover::{
    BLOCK_MARGIN_MS, Switchover, SwitchoverChange, SwitchoverPhase, SwitchoverPlan,
    SwitchoverProgress,
};
use crate::row::{Bucket, BucketPhase};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{bucket, rows, site_changes};
use crate::tables::Reader;
use crate::time::TimeMs;

/// The result of a bucket's switchover is kept at least this long.
const RESULT_KEPT_MS: u64 = 24 * 60 * 60 * 1000;

pub(crate) fn change(
    context: &mut Context<'_>,
    bucket: Option<BucketId>,
    id: u64,
    change: &SwitchoverChange,
) -> ApplyResult {
    if let SwitchoverChange::Begin { plan } = change {
        return begin(context, bucket, id, plan);
    }

    let mut row = rows::switchover::find(context.tables, bucket)
        .filter(|row| row.id == id)
        .ok_or(Rejection::Superseded)?;
    let was_blocked_until = row.blocked_until();
    match (change, row.phase) {
        (SwitchoverChange::BlockWrites, SwitchoverPhase::CatchingUp) => {
            rows::switchover::enter(context, &mut row, SwitchoverPhase::Confirming);
        }
        (SwitchoverChange::NoteProgress { progress }, SwitchoverPhase::Confirming) => {
            row.progress.clone_from(progress);
        }
        (SwitchoverChange::Succeed { progress }, SwitchoverPhase::Confirming) => {
            // Near the end of the block, a node whose clock is ahead may have accepted writes.
            if context.now > row.deadline().plus_ms(BLOCK_MARGIN_MS / 2) {
                return Err(Rejection::Superseded);
            }

            let hold = (row.plan.hold_ms > 0).then(|| context.now.plus_ms(row.plan.hold_ms));
            row.held_until = row.held_until.max(hold);
            row.progress.clone_from(progress);
            rows::switchover::enter(context, &mut row, SwitchoverPhase::Succeeded);
        }
        (SwitchoverChange::Fail { failure }, _) if row.is_running() => {
            row.failure.clone_from(failure);
            rows::switchover::enter(context, &mut row, SwitchoverPhase::Failed);
        }
        (SwitchoverChange::Cancel, _) => rows::switchover::cancel(context, &mut row),
        _ => return Err(Rejection::Superseded),
    }

    rows::put(context.tables, key::switchover(bucket), &row);
    if row.blocked_until() != was_blocked_until {
        update_block(context, &row);
    }
    Ok(Response::Done)
}

fn begin(
    context: &mut Context<'_>,
    bucket: Option<BucketId>,
    id: u64,
    plan: &SwitchoverPlan,
) -> ApplyResult {
    context.tables.get(&key::remote(&plan.to)).ok_or(Rejection::NoSuchRemote)?;

    let former = rows::switchover::find(context.tables, bucket);
    if former.as_ref().is_some_and(Switchover::is_running) {
        return Err(Rejection::AlreadyExists);
    }

    let held_until = match bucket {
        Some(id) => {
            let row = existing_bucket(context.tables, id).ok_or(Rejection::NoSuchBucket)?;
            row.rules.switchover_until
        }
        None => former.and_then(|former| former.held_until),
    };

    forget_old_results(context);
    let row = Switchover {
        id,
        bucket,
        plan: plan.clone(),
        phase: SwitchoverPhase::CatchingUp,
        phase_began: context.now,
        held_until,
        progress: SwitchoverProgress::default(),
        failure: String::new(),
    };
    rows::put(context.tables, key::switchover(bucket), &row);
    Ok(Response::Done)
}

fn forget_old_results(context: &mut Context<'_>) {
    for row in rows::switchover::all(context.tables) {
        let is_old = context.now.since_ms(row.phase_began) > RESULT_KEPT_MS;
        if row.bucket.is_some() && !row.is_running() && is_old {
            context.tables.delete(&key::switchover(row.bucket));
        }
    }
}

fn existing_bucket(reader: &dyn Reader, id: BucketId) -> Option<Bucket> {
    rows::get::<Bucket>(reader, &key::bucket(id)).filter(|row| row.phase != BucketPhase::Deleted)
}

fn update_block(context: &mut Context<'_>, switchover: &Switchover) {
    let Some(id) = switchover.bucket else {
        // A site that has left the others has no entries, and its buckets are still blocked.
        if switchover.blocked_until().is_none() {
            for row in rows::all::<Bucket>(context.tables, &key::all(Prefix::Bucket)) {
                follow_site_block(context, row, false);
            }
        }
        return site_changes::touch_all_buckets(context);
    };

    if let Some(mut row) = existing_bucket(context.tables, id) {
        row.rules.switchover_until = switchover.blocked_until();
        bucket::put_changed(context, row);
    }
}

/// Gives a bucket the write block of its site. It follows every change of a bucket, so it also covers
/// the buckets that are created during the block.
pub(crate) fn follow_site_block(context: &mut Context<'_>, mut row: Bucket, is_shared: bool) {
    let is_active = |until: &TimeMs| *until > context.now;
    let of_site = rows::switchover::find(context.tables, None)
        .and_then(|switchover| switchover.blocked_until());
    let wanted = of_site.filter(is_active).filter(|_| is_shared);

    if row.phase == BucketPhase::Open && row.rules.site_blocked_until.filter(is_active) != wanted {
        row.rules.site_blocked_until = wanted;
        bucket::put_changed(context, row);
    }
}
