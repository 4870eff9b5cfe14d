//! Estimates when a blob was written, which determines its early deletion fee. The catalog does not record that time,
//! and asking the provider can cost more than the fee. But a blob's key contains a position in its shard's Raft log, so
//! a table of log positions by time gives the time to within `INTERVAL_S`.

use serde::{Deserialize, Serialize};
use vaultaire_proto::BlobKey;
use vaultaire_proto::prices::Tier;
use vaultaire_proto::prices::calendar::DAY_S;

/// A blob is dated in the middle of its interval. Two hours are 0.3% of 30 days, the shortest minimum
/// storage duration of the built-in price books.
const INTERVAL_S: u64 = 4 * 60 * 60;

/// 400 days. The longest minimum storage duration that is sold is one year.
const CHECKPOINTS_MAX: usize = 2400;

/// Oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteTimes {
    checkpoints: Vec<Checkpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub at_s: u64,
    pub generation: u32,
    /// The last applied log index of each Raft group, by the group's number.
    pub applied: Vec<u64>,
}

impl WriteTimes {
    /// A checkpoint from a clock that was ahead does not hold up later ones.
    pub fn is_due(&self, now_s: u64) -> bool {
        self.checkpoints.last().is_none_or(|last| last.at_s.abs_diff(now_s) >= INTERVAL_S)
    }

    pub fn add(&mut self, checkpoint: Checkpoint) {
        if self.checkpoints.len() >= CHECKPOINTS_MAX {
            self.checkpoints.remove(0);
        }
        self.checkpoints.push(checkpoint);
    }

    /// The remainder of a blob's minimum storage duration. None: the blob is older than the table, which is too short
    /// to rule out a fee.
    pub fn remaining_s(&self, class: &Tier, blob: BlobKey, now_s: u64) -> Option<u64> {
        let minimum_s = u64::from(class.min_duration_days) * DAY_S;
        if let Some(written_s) = self.written_s(blob, now_s) {
            return Some(minimum_s.saturating_sub(now_s.saturating_sub(written_s)));
        }

        let covered_s =
            self.checkpoints.first().map_or(0, |first| now_s.saturating_sub(first.at_s));
        (covered_s >= minimum_s).then_some(0)
    }

    fn written_s(&self, blob: BlobKey, now_s: u64) -> Option<u64> {
        let position = (blob.generation, blob.epoch.0.max(blob.acknowledged()));
        let later = self.checkpoints.partition_point(|checkpoint| {
            let applied = checkpoint.applied.get(usize::from(blob.shard.0));
            (checkpoint.generation, applied.copied().unwrap_or(0)) <= position
        });

        let from_s = self.checkpoints.get(later.checked_sub(1)?)?.at_s;
        let until_s = self.checkpoints.get(later).map_or(now_s, |next| next.at_s);

        // In a longer interval the cluster was stopped, and wrote nothing.
        Some(from_s + until_s.saturating_sub(from_s).min(INTERVAL_S) / 2)
    }
}
