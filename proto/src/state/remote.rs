//! Cross-region replication in the control group: the remotes that buckets replicate to, and the progress reports
//! (*notes*) of the regions that replicate to this cluster.

use crate::level::{MIRROR_LEVEL, REFILL_LEVEL};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::BucketExtras;
use crate::row::replication::{Receipt, RecoveryPointNote, Remote, SILENCE_MIN_MS, USER_PREFIX};
use crate::state::bucket;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, revision, rows, site_changes};
use crate::tables::Reader;
use crate::time::TimeMs;

pub fn all(reader: &dyn Reader) -> Vec<Remote> {
    rows::all(reader, &key::all(Prefix::Remote))
}

pub fn notes(reader: &dyn Reader) -> Vec<RecoveryPointNote> {
    rows::all(reader, &key::all(Prefix::RecoveryPointNote))
}

pub(crate) fn put(context: &mut Context<'_>, remote: &Remote) -> ApplyResult {
    if remote.name.is_empty() {
        return Err(Rejection::Malformed);
    }
    if context.tables.get(&key::role(&remote.name)).is_some() {
        return Err(Rejection::RoleAndRemote);
    }
    let row_key = key::remote(&remote.name);
    let Remote { is_paused, is_restored, awaits_refill, .. } =
        rows::get(context.tables, &row_key).unwrap_or_default();
    let row = Remote { is_paused, is_restored, awaits_refill, ..remote.clone() };
    rows::put(context.tables, row_key, &row);
    Ok(Response::Done)
}

pub(crate) fn delete(context: &mut Context<'_>, name: &str) -> ApplyResult {
    let row_key = key::remote(name);
    context.tables.get(&row_key).ok_or(Rejection::NoSuchRemote)?;
    let extras: Vec<BucketExtras> = rows::all(context.tables, &key::all(Prefix::BucketExtras));
    if extras.iter().flat_map(|extras| &extras.replication.rules).any(|rule| rule.remote == name) {
        return Err(Rejection::RemoteInUse);
    }
    context.tables.delete(&row_key);
    Ok(Response::Done)
}

pub(crate) fn pause(context: &mut Context<'_>, name: &str, is_paused: bool) -> ApplyResult {
    let row: Remote =
        rows::get(context.tables, &key::remote(name)).ok_or(Rejection::NoSuchRemote)?;
    let is_restored = row.is_restored && is_paused;
    rows::put(context.tables, key::remote(name), &Remote { is_paused, is_restored, ..row });
    if !is_paused {
        site_changes::set_restored(context, false);
    }
    Ok(Response::Done)
}

/// Does nothing if the remote was deleted, since nothing can be awaited from it.
pub(crate) fn await_refill(context: &mut Context<'_>, name: &str, awaits_refill: bool) -> Response {
    if let Some(row) = rows::get::<Remote>(context.tables, &key::remote(name)) {
        if awaits_refill && !row.awaits_refill {
            bucket::end_stale_reads(context);
        }
        rows::put(context.tables, key::remote(name), &Remote { awaits_refill, ..row });
    }
    Response::Done
}

/// Pauses all remotes after a recovery: a backup that is restored as a test must not write to other regions.
pub(crate) fn pause_all(context: &mut Context<'_>) {
    for row in all(context.tables) {
        rows::put(context.tables, key::remote(&row.name), &Remote { is_paused: true, ..row });
        site_changes::set_restored(context, true);
    }
    if revision::is_enabled(context.tables) {
        mark_paused_as_restored(context);
    }
}

pub(crate) fn mark_paused_as_restored(context: &mut Context<'_>) {
    for row in all(context.tables).into_iter().filter(|row| row.is_paused) {
        rows::put(context.tables, key::remote(&row.name), &Remote { is_restored: true, ..row });
    }
}

/// Deletes all progress reports, because the catalog may have lost acknowledged replicas. Each sender detects that
/// from the response to its next report.
pub(crate) fn forget_notes(context: &mut Context<'_>) {
    for note in notes(context.tables) {
        context.tables.delete(&key::recovery_point_note(&note.sender, note.shard));
    }
}

/// Stores the recovery points of a sender that presents a receipt which this cluster knows. Any other sender gets a
/// receipt with a different `history`, and must offer all versions again before its recovery points count.
pub(crate) fn note_recovery_points(
    context: &mut Context<'_>,
    note: &RecoveryPointNote,
) -> ApplyResult {
    if note.sender.is_empty() || note.sender.contains('\0') {
        return Err(Rejection::Malformed);
    }
    if has_lost_access(context.tables, &note.sender) {
        return Err(Rejection::NoSuchRemote);
    }

    let row_key = key::recovery_point_note(&note.sender, note.shard);
    let former = rows::get::<RecoveryPointNote>(context.tables, &row_key);
    let (lost_at, rolled_back_at) = match &former {
        // The sender has lost versions that it wrote and sent here, although it may have all that it received.
        Some(row) if ![TimeMs(0), row.lost_at].contains(&note.lost_at) => {
            (note.lost_at, context.now.max(row.rolled_back_at.plus_ms(1)))
        }
        Some(row) => (row.lost_at, row.rolled_back_at),
        None => (note.lost_at, TimeMs(0)),
    };
    let (silent_from, silent_until) =
        former.as_ref().map(|row| last_silence(context, row)).unwrap_or_default();
    let note = RecoveryPointNote {
        noted_at: context.now,
        lost_at,
        rolled_back_at,
        silent_from,
        silent_until,
        ..note.clone()
    };
    let row = match former {
        Some(row) if row.receipt.history != note.receipt.history => {
            RecoveryPointNote { lost_at, rolled_back_at, ..row }
        }
        Some(row) if row.receipt.round >= note.receipt.round => {
            let receipt = Receipt { round: row.receipt.round.saturating_add(1), ..row.receipt };
            RecoveryPointNote { receipt, ..note }
        }
        Some(_) | None => {
            let has_lost_data = note.receipt.history != 0;
            if has_lost_data && cluster_status::get(context.tables).command_level >= REFILL_LEVEL {
                await_refill(context, &note.sender, true);
            }

            // A log that was rolled back comes to the same position again, but not at the same time.
            let name = context.writer().id_after(None).to_bytes();
            let receipt = Receipt { history: xxhash_rust::xxh3::xxh3_64(&name).max(1), round: 0 };
            let mut row = RecoveryPointNote { receipt, ..note };
            row.recovery_points.iter_mut().for_each(|recovery_point| recovery_point.until = None);
            row
        }
    };
    rows::put(context.tables, row_key, &row);
    Ok(Response::Noted { receipt: row.receipt })
}

/// A report may have been in flight when its site was removed, and must not bring back that site's recovery points.
fn has_lost_access(reader: &dyn Reader, sender: &str) -> bool {
    let user = rows::user::by_name(reader, &format!("{USER_PREFIX}{sender}"));

    cluster_status::get(reader).command_level >= MIRROR_LEVEL
        && user.is_some_and(|user| rows::access_key::of_user(reader, user.id).is_empty())
}

/// The last interruption of a sender's progress reports, if the next one arrives now.
fn last_silence(context: &Context<'_>, former: &RecoveryPointNote) -> (TimeMs, TimeMs) {
    let is_resuming = context.now.since_ms(former.noted_at) >= SILENCE_MIN_MS;
    if is_resuming && revision::is_enabled(context.tables) {
        (former.noted_at, context.now)
    } else {
        (former.silent_from, former.silent_until)
    }
}
