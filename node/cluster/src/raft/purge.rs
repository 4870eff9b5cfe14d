//! Purges the Raft logs. Entries are removed once their effects are durable in the tables, except for the
//! newest, from which a follower can catch up. Groups take turns, so that their syncs never coincide.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use vaultaire_proto::GroupId;

use super::replica::Replica;
use crate::error::Error;

/// A log is shortened when it has this many entries, since each takes memory, and time at a start.
pub const LOG_ENTRIES_MAX: u64 = 50_000;

/// A log is also shortened when this much was appended since the last time.
pub const LOG_BYTES_MAX: u64 = 32 << 20;

/// With more log than this in all groups, entries are no longer kept for backups: an unreachable backend
/// must not fill the disk. That backend gets a full backup when it returns.
const PINNED_BYTES_MAX: u64 = 1 << 30;

/// One in this many entries is kept.
const KEEP_SHARE: u64 = 4;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Shortens each log that has become long, until stopped.
pub async fn run(groups: Vec<Arc<Replica>>, stop: CancellationToken) {
    let mut appended: BTreeMap<GroupId, u64> = BTreeMap::new();
    let mut every = tokio::time::interval(CHECK_EVERY);
    every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while stop.run_until_cancelled(every.tick()).await.is_some() {
        for group in &groups {
            group.remove_idle_snapshots().await;
            let before = appended.entry(group.id).or_default();
            let now = group.appended_bytes();
            if !is_long(group, now.saturating_sub(*before)) {
                continue;
            }
            // This may wait a minute for a snapshot. If cancelled, it has done no more than sync.
            let Some(shortened) = stop.run_until_cancelled(shorten(group)).await else { return };
            match shortened {
                Ok(_) => *before = now,
                Err(error) => tracing::warn!(
                    group = %group.id, %error,
                    "the Raft log could not be purged and keeps growing; will retry. Check the disk if this repeats"
                ),
            }
        }
    }
}

fn is_long(group: &Replica, appended_bytes: u64) -> bool {
    let metrics = group.metrics();
    let until = needed_after(group, metrics.applied);
    let entries = until.saturating_sub(metrics.purged);
    entries >= LOG_ENTRIES_MAX || (appended_bytes >= LOG_BYTES_MAX && entries >= KEEP_SHARE)
}

/// The index after which entries are kept for a node that is receiving a snapshot, or for a backup.
fn needed_after(group: &Replica, applied: u64) -> u64 {
    let pins = group.table.pins();
    let has_room = group.log.journal_bytes() < PINNED_BYTES_MAX;
    let for_backups = pins.log_pinned_after(applied).filter(|_| has_room);

    [pins.log_kept_after(applied), for_backups].into_iter().flatten().fold(applied, u64::min)
}

/// Syncs the tables and removes all but the newest of their entries. Returns the durable index.
pub async fn shorten(group: &Replica) -> Result<u64, Error> {
    let durable = group.snapshot().await?;
    let purged = group.metrics().purged;
    let keep = durable.saturating_sub(purged) / KEEP_SHARE;
    let held = needed_after(group, durable);
    let upto = durable.saturating_sub(keep).min(held);
    tracing::info!(group = %group.id, durable, purged_before = purged, upto, "purging the Raft log");
    group.purge(upto).await?;
    Ok(durable)
}
