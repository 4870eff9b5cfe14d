//! Counts the blobs that the repair scan has found degraded or lost, and turns the counts into health problems.

use std::ops::Add;

use super::code::Code;
use super::{CLUSTER, Problem};

/// Numbers of blobs, except for `damaged_copies`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairCounts {
    /// Blobs that need a copy that no backend can accept.
    pub without_backend: u64,
    /// Other blobs with too few reachable copies.
    pub degraded: u64,
    /// Other blobs that are about to get another copy, or one in another failure domain.
    pub in_repair: u64,
    /// Blobs that span fewer disks or failure domains than new objects do, and whose tier offers no more.
    pub exposed: u64,
    /// Blobs whose copies are all damaged or on unreachable backends.
    pub unavailable: u64,
    /// Blobs whose copies were all on lost backends.
    pub lost: u64,
    /// Blobs whose copies are all corrupt or missing.
    pub corrupt: u64,
    /// Blobs whose master key was lost in a restore without the recovery secret.
    pub undecryptable: u64,
    /// Corrupt or missing copies of other blobs.
    pub damaged_copies: u64,
    pub failed: u64,
    /// Deleted blobs that backups retain, and whose last copy could not be copied.
    pub retained_short: u64,
    /// Retained blobs that span fewer disks or nodes than new objects do.
    pub retained_exposed: u64,
    /// Retained blobs without an intact copy on a working disk.
    pub retained_lost: u64,
    /// Retained blobs that the running rebuild is copying.
    pub retained_in_repair: u64,
}

impl RepairCounts {
    pub fn max(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    pub fn describe(self) -> Vec<Problem> {
        let counts = [
            (
                Code::ObjectsUnreadable,
                self.lost,
                "blob(s) had their last copy on a lost backend: `vaultaire backend losses` lists them",
            ),
            (Code::ObjectsUnreadable, self.corrupt, "blob(s) have only corrupt or missing copies"),
            (Code::ObjectsUnreadable, self.undecryptable, "blob(s) have lost their master key"),
            (Code::ObjectsUnavailable, self.unavailable, "blob(s) have no reachable copy"),
            (
                Code::CopiesMissing,
                self.without_backend,
                "blob(s) have fewer copies than their replication factor or share a failure domain, and no backend can store more",
            ),
            (Code::CopiesUnreachable, self.degraded, "blob(s) have copies that cannot be reached"),
            (
                Code::CopiesInRepair,
                self.in_repair,
                "blob(s) have too few copies or failure domains, and are being copied",
            ),
            (
                Code::Configuration,
                self.exposed,
                "blob(s) in a colder tier have fewer copies or failure domains than their bucket asks for: add disks to that tier, in each failure domain that the hot tier has. `vaultaire tier list` shows the tiers",
            ),
            (
                Code::CopiesDamaged,
                self.damaged_copies,
                "corrupt or missing copies of blobs could not be replaced",
            ),
            (
                Code::RepairFailing,
                self.failed,
                "blob(s) could not be copied or moved in the last attempt",
            ),
            (
                Code::CopiesMissing,
                self.retained_short,
                "deleted blob(s) that backups retain could not be given a second copy: `vaultaire backup release` gives them up",
            ),
            (
                Code::Configuration,
                self.retained_exposed,
                "deleted blob(s) that backups retain depend on one node or disk until they expire, because their tier has no other",
            ),
            (
                Code::RetainedDataLost,
                self.retained_lost,
                "deleted blob(s) that backups retain have no intact copy, so earlier backups may not restore them",
            ),
            (
                Code::CopiesInRepair,
                self.retained_in_repair,
                "deleted blob(s) that backups retain are being rebuilt",
            ),
        ];
        counts
            .into_iter()
            .filter_map(|(code, count, things)| Problem::counted(code, CLUSTER, count, things))
            .collect()
    }

    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            without_backend: with(self.without_backend, other.without_backend),
            in_repair: with(self.in_repair, other.in_repair),
            exposed: with(self.exposed, other.exposed),
            degraded: with(self.degraded, other.degraded),
            unavailable: with(self.unavailable, other.unavailable),
            lost: with(self.lost, other.lost),
            corrupt: with(self.corrupt, other.corrupt),
            undecryptable: with(self.undecryptable, other.undecryptable),
            damaged_copies: with(self.damaged_copies, other.damaged_copies),
            failed: with(self.failed, other.failed),
            retained_short: with(self.retained_short, other.retained_short),
            retained_exposed: with(self.retained_exposed, other.retained_exposed),
            retained_lost: with(self.retained_lost, other.retained_lost),
            retained_in_repair: with(self.retained_in_repair, other.retained_in_repair),
        }
    }
}

impl Add for RepairCounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}
