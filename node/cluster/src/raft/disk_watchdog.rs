//! Notices when the disk of the log hangs. Followers cannot: such a leader still sends heartbeats,
//! but commits nothing. So it stops its own heartbeats and elections, and hands its leadership
//! over, until the disk answers again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tokio_util::sync::CancellationToken;

use super::replica::Replica;
use crate::journal::Stats;
use crate::journal::handle::Journal;

/// The disk hangs if this many checks in a row find waiting data and no new sync: 5 s, where a busy
/// disk takes 1 s at worst. Time does not count, since the process may have been suspended.
const STALLED_CHECKS_MAX: u32 = 20;

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// How long another node may take to take over. After that, missing heartbeats cause an election.
const TRANSFER_LEADERSHIP_WAIT: Duration = Duration::from_secs(2);

/// Whether this node's log waits for its disk.
#[derive(Debug, Default)]
pub struct DiskStall(AtomicBool);

impl DiskStall {
    pub fn is_stalled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

pub async fn run(
    groups: Vec<Arc<Replica>>,
    journal: Arc<Journal>,
    stall: Arc<DiskStall>,
    stop: CancellationToken,
) {
    let mut progress = SyncProgress::default();
    while stop.run_until_cancelled(tokio::time::sleep(CHECK_EVERY)).await.is_some() {
        let stalled = progress.is_stalled(&journal.stats());
        if stalled == stall.0.swap(stalled, Ordering::Relaxed) {
            continue;
        }
        groups.iter().for_each(|group| group.allow_leadership(!stalled));
        if stalled {
            tracing::error!(
                "the disk of the Raft log has not responded for {} s: this node acknowledges no writes until the disk responds, and another voter takes over leadership if there is one. Check the \
                 disk's health and load",
                (CHECK_EVERY * STALLED_CHECKS_MAX).as_secs()
            );
            let handed = groups
                .iter()
                .map(|group| group.transfer_leadership_to_any(TRANSFER_LEADERSHIP_WAIT));
            stop.run_until_cancelled(join_all(handed)).await;
        } else {
            tracing::info!("the disk of the Raft log responds again");
        }
    }
}

/// Counts the checks in a row that found no progress.
#[derive(Default)]
struct SyncProgress {
    syncs: u64,
    stalled_checks: u32,
}

impl SyncProgress {
    fn is_stalled(&mut self, stats: &Stats) -> bool {
        let is_stuck = stats.is_waiting && stats.syncs == self.syncs;
        self.stalled_checks = if is_stuck { self.stalled_checks.saturating_add(1) } else { 0 };
        self.syncs = stats.syncs;
        self.stalled_checks >= STALLED_CHECKS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_waits_and_does_not_move_is_stalled() {
        let mut progress = SyncProgress::default();
        let mut look = |is_waiting, syncs, times: u32| {
            let stats = Stats { is_waiting, syncs, ..Stats::default() };
            (0..times).map(|_| progress.is_stalled(&stats)).last()
        };
        assert_eq!(look(false, 0, 10 * STALLED_CHECKS_MAX), Some(false), "nothing to do");
        assert_eq!(look(true, 0, STALLED_CHECKS_MAX - 1), Some(false));
        assert_eq!(look(true, 0, 1), Some(true));
        assert_eq!(look(true, 1, STALLED_CHECKS_MAX), Some(false), "one sync is over");
        assert_eq!(look(true, 1, 1), Some(true));
        assert_eq!(look(false, 1, 1), Some(false), "all is written");
    }
}
