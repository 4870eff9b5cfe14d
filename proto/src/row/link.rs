//! The rows of a shard's replication queues. A *link* connects one bucket to one bucket of a remote, and has several
//! queues, called *lanes*. Each queued version is a row, so queues have no size limit and drop nothing.
//!
//! A *pass* scans the bucket to queue existing versions. A *refill* is a pass for a destination that has lost data.

use crate::id::{BucketId, ClusterId, GroupId, LinkId, VersionId};
use crate::name::{BucketName, ObjectKey};
use crate::row::replication::Receipt;
use crate::row::tombstone::{RETENTION_MS, Removal, Revival};
use crate::time::TimeMs;

/// One shard's part of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub bucket: BucketId,
    pub id: LinkId,
    pub remote: String,
    pub destination: BucketName,
    /// The ID of the destination bucket; 0 if it did not exist. None: the remote has not answered yet.
    pub destination_id: Option<BucketId>,
    /// No rule uses the link any more. It is deleted with its last row, unless it has skipped versions to report to a
    /// later rule for the same destination.
    pub is_removed: bool,
    /// The number of the next row.
    pub next: u64,
    pub new: Backlog,
    pub existing: Backlog,
    pub failed: Backlog,
    pub held: Backlog,
    /// None: no replication of existing versions was requested.
    pub pass: Option<Pass>,
    pub deletion_guard: MarkerGuard,
    /// Why the destination accepts nothing. Empty: there is no problem.
    pub problem: String,
    /// All its rules are disabled. The backlog stays, and nothing is sent.
    pub is_disabled: bool,
    /// Versions that the rules select, and that have no row: a pass has left them in an archive, they were
    /// written while the link was disabled, their rows were purged, or a pass has found old versions missing.
    /// An upper bound, since some may have been deleted. A pass for existing versions counts them again.
    pub skipped: u64,
    /// When a change was last skipped because the link was disabled. 0: never.
    pub skipped_at: TimeMs,
    /// When the destination turned out to have writes that this shard has lost. 0: never, or it has them back.
    pub lost_at: TimeMs,
}

/// The queues of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Changes, in the order of the log.
    New,
    /// Existing versions that a pass has queued.
    Existing,
    /// Versions that the destination has refused. They are retried periodically.
    Failed,
    /// Delete markers that the mass-deletion guard holds until an operator releases them.
    Held,
}

pub const LANES: [Lane; 4] = [Lane::New, Lane::Existing, Lane::Failed, Lane::Held];

/// The totals of one lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub count: u64,
    pub size_bytes: u64,
    /// The lowest number, if there are rows. A scan from there skips the deleted rows.
    pub first: u64,
}

/// A walk through all versions of a bucket, which queues those that the destination should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// The destination has lost versions that it had received.
    pub is_refill: bool,
    pub has_ended: bool,
    /// The last version that the pass has examined. None: it is at the start.
    pub after: Option<(ObjectKey, VersionId)>,
    /// The size of all versions that the pass has examined.
    pub seen_bytes: u64,
    /// The pass also waits for the rows below this number in the lane `New`, which may hold some of its versions.
    pub awaited: u64,
    /// Whether it has passed all versions, so that `after` is a tombstone.
    pub is_at_tombstones: bool,
    /// Whether it also sends the data versions that the destination has removed.
    pub restores_removed: bool,
    /// Whether it sends versions that the link has stopped counting as skipped.
    pub sends_skipped: bool,
    /// Whether it omits the data of the versions whose tombstones may have expired at the destination.
    pub omits_old: bool,
}

/// How many more existing keys may be deleted at the destination within this hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MarkerGuard {
    pub ends_at: TimeMs,
    pub left: u64,
}

impl Link {
    /// The ID by which the destination knows this link in one shard.
    pub fn source(&self, cluster: ClusterId, shard: GroupId) -> u64 {
        let numbers = [shard.0.into(), self.bucket.0, self.id.0].map(u64::to_be_bytes);
        xxhash_rust::xxh3::xxh3_64(&[&cluster.0[..], numbers.as_flattened()].concat())
    }

    pub fn backlog(&self, lane: Lane) -> Backlog {
        match lane {
            Lane::New => self.new,
            Lane::Existing => self.existing,
            Lane::Failed => self.failed,
            Lane::Held => self.held,
        }
    }

    pub(crate) fn backlog_mut(&mut self, lane: Lane) -> &mut Backlog {
        match lane {
            Lane::New => &mut self.new,
            Lane::Existing => &mut self.existing,
            Lane::Failed => &mut self.failed,
            Lane::Held => &mut self.held,
        }
    }

    /// Whether it leads to this remote, which has answered before.
    pub fn has_reached(&self, remote: &str) -> bool {
        self.remote == remote && !self.is_removed && self.destination_id.is_some()
    }

    /// Whether a pass has more versions to look at.
    pub fn is_passing(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| !pass.has_ended)
    }

    /// Whether versions of a pass are still to arrive.
    pub fn is_copying(&self) -> bool {
        let awaits_new = |pass: &Pass| self.new.count > 0 && self.new.first < pass.awaited;
        self.is_passing() || self.existing.count > 0 || self.pass.as_ref().is_some_and(awaits_new)
    }

    pub fn is_refilling(&self) -> bool {
        self.is_copying() && self.pass.as_ref().is_some_and(|pass| pass.is_refill)
    }

    pub fn is_resynchronizing(&self) -> bool {
        self.is_copying() && self.pass.as_ref().is_some_and(|pass| pass.omits_old)
    }

    /// Whether the destination has lost versions, and refuses to take some of them again.
    pub fn has_failed_refill(&self) -> bool {
        let is_of_refill = |pass: &Pass| pass.is_refill && self.failed.first < pass.awaited;
        self.failed.count > 0 && self.pass.as_ref().is_some_and(is_of_refill)
    }

    /// Whether skipped versions are still to arrive, which [`Self::except`] no longer counts.
    pub fn is_sending_skipped(&self) -> bool {
        self.is_copying() && self.pass.as_ref().is_some_and(|pass| pass.sends_skipped)
    }

    /// The number of versions that are exceptions to the recovery point.
    pub fn except(&self) -> u64 {
        self.failed.count.saturating_add(self.held.count).saturating_add(self.skipped)
    }

    pub fn has_rows(&self) -> bool {
        LANES.into_iter().any(|lane| self.backlog(lane).count > 0)
    }

    /// Whether the destination is told a recovery point. A disabled link has one while it keeps a backlog.
    pub fn is_reported(&self) -> bool {
        !self.is_removed && (!self.is_disabled || self.has_rows() || self.is_passing())
    }

    /// When the link last skipped a change while it was disabled, if the destination may still lack that.
    pub fn last_skipped(&self) -> Option<TimeMs> {
        let has_gap = !self.is_removed && (self.skipped > 0 || self.is_sending_skipped());
        Some(self.skipped_at).filter(|at| has_gap && *at != TimeMs(0))
    }

    /// Whether a removed link has rows to delete, or is to be deleted itself.
    pub fn needs_purge(&self) -> bool {
        self.is_removed && (self.has_rows() || self.skipped == 0)
    }
}

/// A version that a link has still to send. It is written in the same commit as the version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsent {
    pub number: u64,
    pub key: ObjectKey,
    pub version: VersionId,
    /// Whether S3 shows the version id as `null`.
    pub null: bool,
    pub size_bytes: u64,
    pub queued_at: TimeMs,
    /// Otherwise only its tags and locks are sent.
    pub is_whole: bool,
    /// Rises if the version changes while it waits, so that an older copy does not count as sent.
    pub revision: u64,
    /// The storage class that the rule specifies.
    pub storage_class: String,
    pub restores: bool,
    /// Why the destination refused the version.
    pub refusal: String,
    /// Present: the version was removed, and only that is sent.
    pub removal: Option<Removal>,
    pub revival: Revival,
    /// Whether it was queued at command level 22 or later, so that changes of locks have IDs.
    pub has_lock_history: bool,
    /// From level 22 on: whether sending it may leave the key without a current object at the destination.
    pub hides: bool,
    /// From level 22 on: a pass omits the version's data, and counts it as skipped if the destination lacks it.
    pub reports_absence: bool,
    /// The buckets of other regions in which a client has removed the version: see `RemovedElsewhere`.
    pub erased_in: Vec<u64>,
}

/// The highest-numbered queue row that a shard has received from one link of another region. A sender that never had
/// this row was rolled back, and has lost versions that it wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// See [`Link::source`].
    pub source: u64,
    pub number: u64,
    pub version: VersionId,
}

/// The positions of one version in the replication queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnsentPlaces(pub Vec<UnsentPlace>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnsentPlace {
    pub link: LinkId,
    pub lane: Lane,
    pub number: u64,
}

/// The result of a shard's last contact with a remote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    pub remote: String,
    /// None: it has never answered.
    pub heard: Option<Heard>,
    /// Why the last progress report was not delivered. Empty: it was.
    pub problem: String,
    /// `gc.brake_percent` of the node that sends.
    pub guard_percent: u32,
    /// From level 22 on: whether the remote is a plain S3 service.
    pub is_foreign: bool,
    /// When the remote was last found to have rows that this shard has lost. 0: never. Only `apply` sets it.
    pub lost_at: TimeMs,
    /// Only `apply` sets it.
    pub presence: Presence,
}

/// When a shard last tried to reach a remote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Presence {
    /// 0: unknown.
    pub tried_at: TimeMs,
    pub must_rejoin: bool,
}

impl Presence {
    /// Whether the remote may have forgotten removals since the last attempt.
    pub fn was_absent(self, now: TimeMs) -> bool {
        self.must_rejoin || self.tried_at != TimeMs(0) && now.since_ms(self.tried_at) > RETENTION_MS
    }
}

/// The remote's response to a progress report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    pub cluster: ClusterId,
    pub receipt: Receipt,
    /// When the report was sent. At that time the remote still had all versions that it had acknowledged.
    pub at: TimeMs,
    /// Whether it has lost a backend, and not yet replaced all that was there.
    pub is_repairing: bool,
    /// When the remote's own progress reports last showed that it was rolled back. 0: never.
    pub rolled_back_at: TimeMs,
}

/// Links of a shard, from one view of its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// The shard's time. Nothing that is written later has an earlier one.
    pub clock: TimeMs,
    pub contacts: Vec<Contact>,
    pub links: Vec<LinkProgress>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkProgress {
    pub link: Link,
    /// The time of the oldest queued change. Versions that a refill has queued count as changes.
    pub oldest: Option<TimeMs>,
    /// When the newest of the failed changes was made.
    pub newest_failed: Option<TimeMs>,
}

impl LinkProgress {
    pub fn lag_ms(&self, now: TimeMs) -> u64 {
        self.oldest.map_or(0, |oldest| now.since_ms(oldest))
    }
}

impl Links {
    pub fn contact(&self, remote: &str) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.remote == remote)
    }

    pub fn heard(&self, remote: &str) -> Option<Heard> {
        self.contact(remote)?.heard
    }

    /// Why the destination of a link accepts nothing.
    pub fn problem<'a>(&'a self, link: &'a Link) -> Option<&'a str> {
        let of_contact = self.contact(&link.remote).map(|contact| contact.problem.as_str());
        of_contact.into_iter().chain([link.problem.as_str()]).find(|problem| !problem.is_empty())
    }

    /// The recovery point: all changes until then have arrived, except those that [`Link::except`] counts. None: it
    /// is withdrawn.
    pub fn recovery_point(
        &self,
        LinkProgress { link, oldest, .. }: &LinkProgress,
    ) -> Option<TimeMs> {
        let heard = self.heard(&link.remote).filter(|heard| !heard.is_repairing)?;
        link.destination_id
            .filter(|id| id.0 != 0 && !link.is_refilling() && !link.is_sending_skipped())?;
        // Another change may come within the same millisecond.
        let before = oldest.unwrap_or(self.clock).0.checked_sub(1)?;
        Some(TimeMs(before).min(heard.at))
    }
}
