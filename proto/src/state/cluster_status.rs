//! Changes cluster-wide state in the control group: paused deletions and transitions, backup settings, the maintenance
//! window and corrections of the cluster's time.

use crate::id::BucketId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::ClusterStatus;
use crate::row::time_gap::TimeGap;
use crate::state::context::{ApplyResult, Context};
use crate::state::{clock, key, rows};
use crate::tables::Reader;
use crate::time::TimeMs;

/// How long other groups may keep using the former time after the new time was confirmed.
const LAGGARDS_MS: u64 = 3_600_000;

/// The most time gaps that are kept. This suffices for a cluster that is switched off every other week.
const GAPS_MAX: usize = 128;

pub fn get(reader: &(impl Reader + ?Sized)) -> ClusterStatus {
    rows::get(reader, &key::cluster_status()).unwrap_or_default()
}

/// Pauses or resumes deletions. A repeated pause keeps the time of the first.
pub(crate) fn pause_deletions(context: &mut Context<'_>, paused: bool) -> ApplyResult {
    let status = get(context.tables);
    if status.unreconciled_since.is_some() && !paused {
        return Err(Rejection::UnknownBytes);
    }
    let since = status.deletions_paused_at.unwrap_or(context.now);
    Ok(put(context, ClusterStatus { deletions_paused_at: paused.then_some(since), ..status }))
}

pub(crate) fn keep_for_backups(context: &mut Context<'_>, kept_ms: u64) -> Response {
    let status = get(context.tables);
    put(context, ClusterStatus { kept_for_backups_ms: kept_ms, ..status })
}

pub(crate) fn set_cloud_backups(context: &mut Context<'_>, enabled: bool) -> Response {
    let status = get(context.tables);
    put(context, ClusterStatus { cloud_backups: Some(enabled), ..status })
}

pub(crate) fn set_maintenance(context: &mut Context<'_>, duration_ms: u64) -> Response {
    let status = get(context.tables);
    let maintenance_until = (duration_ms > 0).then(|| context.now.plus_ms(duration_ms));
    put(context, ClusterStatus { maintenance_until, ..status })
}

pub(crate) fn release_retained(context: &mut Context<'_>, until: TimeMs) -> Response {
    let status = get(context.tables);
    let released_until = status.released_until.max(Some(until.min(context.now)));
    put(context, ClusterStatus { released_until, ..status })
}

pub(crate) fn note_recovery_secret(context: &mut Context<'_>, saved: bool) -> Response {
    let status = get(context.tables);
    put(context, ClusterStatus { recovery_secret_saved: saved, ..status })
}

/// Like [`pause_deletions`], for moves between tiers.
pub(crate) fn pause_transitions(context: &mut Context<'_>, paused: bool) -> Response {
    let status = get(context.tables);
    let since = status.transitions_paused_at.unwrap_or(context.now);
    put(context, ClusterStatus { transitions_paused_at: paused.then_some(since), ..status })
}

/// Advances the cluster's time to a confirmed value, and records the gap: changes that were stamped after `since`
/// were really made later.
pub(crate) fn confirm_time(context: &mut Context<'_>, since: TimeMs, now: TimeMs) -> Response {
    let behind_ms = now.since_ms(context.now);
    // Several nodes may confirm it at once.
    if behind_ms <= LAGGARDS_MS {
        return Response::Done;
    }
    let until = context.now.plus_ms(LAGGARDS_MS);
    let mut status = get(context.tables);
    status.time_gaps.push(TimeGap { since, until, behind_ms });
    let surplus = status.time_gaps.len().saturating_sub(GAPS_MAX);
    status.time_gaps.drain(..surplus);
    clock::advance(context.tables, now);
    put(context, status)
}

pub(crate) fn set_log_bucket(context: &mut Context<'_>, bucket: BucketId) {
    let status = get(context.tables);
    put(context, ClusterStatus { log_bucket: Some(bucket), ..status });
}

pub(crate) fn put(context: &mut Context<'_>, status: ClusterStatus) -> Response {
    rows::put(context.tables, key::cluster_status(), &status);
    Response::Done
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::row::Versioning;
    use crate::row::time_gap::written_at;
    use crate::state::tests::control::Control;
    use crate::state::tests::shard::Shard;

    #[test]
    fn what_every_node_can_apply_only_rises() {
        let mut control = Control::new();
        assert_eq!(get(&control.tables), ClusterStatus::default());
        for (command_level, held) in [(4, 4), (3, 4), (5, 5)] {
            control.run(Operation::RaiseCommandLevel { command_level });
            assert_eq!(get(&control.tables).command_level, held);
        }
    }

    #[test]
    fn a_pause_keeps_the_time_of_its_beginning_and_ends_when_it_is_told_to() {
        let mut control = Control::new();
        control.run(Operation::RaiseCommandLevel { command_level: 4 });
        for (now, paused, since) in [
            (3, true, Some(3)),
            (4, true, Some(3)),
            (5, false, None),
            (6, false, None),
            (7, true, Some(7)),
        ] {
            control.now = now;
            control.run(Operation::PauseDeletions { paused });
            assert_eq!(get(&control.tables).deletions_paused_at, since.map(TimeMs));
        }
        assert_eq!(get(&control.tables).command_level, 4);
    }

    #[test]
    fn what_was_stamped_while_time_was_held_was_written_later() {
        const DAY: u64 = 86_400_000;
        let mut control = Control::new();
        control.now = 10 * DAY;
        let confirm = |now| Operation::ConfirmTime { since: TimeMs(9 * DAY), now: TimeMs(now) };
        control.run(confirm(40 * DAY));
        // Another node comes a moment later.
        control.run(confirm(40 * DAY + 5));
        let gaps = get(&control.tables).time_gaps;
        assert_eq!(gaps.len(), 1);
        for (stamped, written) in [(9, 9), (10, 40), (11, 11), (41, 41)] {
            assert_eq!(written_at(TimeMs(stamped * DAY), &gaps), TimeMs(written * DAY));
        }
        assert_eq!(clock::get(&control.tables).0, TimeMs(40 * DAY));
    }

    #[test]
    fn shards_know_nothing_of_it() {
        let answer = Shard::new(Versioning::Off).apply(Operation::PauseDeletions { paused: true });
        assert_eq!(answer, Response::Rejected(Rejection::Malformed));
    }
}
