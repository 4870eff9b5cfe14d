//! The calls between sites, which are clusters that share buckets and identities. An *entry* is the replicated state
//! of one shared identity or bucket. Calls and answers are encrypted with the caller's secret key, so a load balancer
//! that terminates TLS sees no secret.

use crate::id::{ClusterId, GroupId, VersionId};
use crate::name::ObjectKey;
use crate::row::rules::DefaultRetention;
use crate::site::digest::{Agreement, Position, SharedName, VersionDigest, VersionRange};
use crate::site::entry::SiteEntry;
use crate::site::membership::SiteMember;
use crate::site::subject::Subject;
use crate::time::TimeMs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteCall {
    /// The command level of the caller's release, so that a later release can omit what it cannot read.
    pub level: u32,
    pub request: SiteRequest,
}

/// The first three are signed with a site token, `List`, `Deletions`, `Current` and `Unknown` with either, and
/// the others with the key of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteRequest {
    /// A page of all entries.
    Describe {
        after: Option<Subject>,
    },
    /// Checks whether a site could join. Changes nothing.
    Check {
        member: SiteMember,
    },
    Admit {
        member: SiteMember,
    },
    /// A page of the entries that have changed. Unless it is an audit, which reads everything again,
    /// the caller acknowledges all changes up to `after`. `waits`: an empty page is delayed briefly.
    Pull {
        after: u64,
        is_audit: bool,
        waits: bool,
    },
    Status,
    /// It names the key of the site, so that a replayed call cannot remove a site that has joined again.
    Remove {
        access_key: String,
    },
    /// Checks whether the site's bucket of this name could be included in site replication.
    Inspect {
        bucket: String,
    },
    /// The caller has found no conflict, and is about to end the exclusion with this epoch.
    Compared {
        bucket: String,
        epoch: u64,
    },
    /// Asks whether the site could serve the clients of a switchover.
    GetCondition,
    /// Ends the site's write block. It names the switchover that has set the block, so that a replayed call
    /// cannot end a later one.
    AcceptWrites {
        switchover: u64,
    },
    /// A page of a bucket's versions, to check their order before two buckets are merged.
    List {
        bucket: String,
        after: Option<(ObjectKey, VersionId)>,
    },
    /// A page of the deletions that would begin to replicate if the bucket were merged with that of `to`.
    Deletions {
        bucket: String,
        from: DeletionPosition,
        to: String,
    },
    /// The current objects of some keys.
    Current {
        bucket: String,
        keys: Vec<ObjectKey>,
    },
    /// A page of the versions that have replicated so long ago that their deletion may be forgotten.
    OldReplicas {
        bucket: String,
        after: Option<Position>,
    },
    /// Those of some versions that the site neither has nor remembers to have deleted.
    Unknown {
        bucket: String,
        versions: Vec<DatedVersion>,
    },
    /// Asks what mirroring would change in the site's buckets.
    PlanMirroring,
    /// The digests of a range of versions. The site chooses where the range ends.
    Digest {
        range: VersionRange,
    },
    /// The versions in some slots of a range.
    ListSlots {
        range: VersionRange,
        slots: Vec<u32>,
    },
    /// The present hashes of some versions. `repairs`: the site also sends them, or their deletions.
    Recheck {
        bucket: SharedName,
        versions: Vec<VersionDigest>,
        repairs: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteAnswer {
    Done,
    Refused {
        reason: String,
    },
    /// After a pull, the next one continues from `until`.
    Entries {
        entries: Vec<SiteEntry>,
        until: u64,
        has_more: bool,
    },
    Checked {
        cluster: ClusterId,
        conflicts: Vec<String>,
        buckets: Vec<BucketSurvey>,
        obstacles: SiteObstacles,
    },
    /// A bucket that does not exist has no owner.
    Inspected {
        owner: Option<String>,
        obstacle: Option<String>,
        /// The epoch of the bucket's entry.
        epoch: u64,
        /// The site's copy does not replicate, and only a command at that site includes it.
        is_kept: bool,
    },
    Status {
        directions: Vec<SiteDirection>,
        notes: Vec<String>,
    },
    /// A bucket that does not exist has no versions.
    Listed {
        versions: Vec<DatedVersion>,
        has_more: bool,
        has_unordered_versions: bool,
    },
    OldReplicas {
        versions: Vec<DatedVersion>,
        next: Option<Position>,
        /// Whether the site's bucket has ever replicated between sites.
        was_shared: bool,
    },
    Deleted {
        deletions: Vec<Deletion>,
        next: Option<DeletionPosition>,
    },
    Current {
        objects: Vec<DatedVersion>,
        /// Whether the bucket has any current object.
        has_objects: bool,
    },
    Condition {
        condition: SiteCondition,
    },
    Planned {
        buckets: Vec<MirrorSurvey>,
    },
    Digested {
        until: Option<Position>,
        sums: Vec<u64>,
    },
    Versions {
        versions: Vec<VersionDigest>,
    },
}

/// What mirroring would change in one site's copy of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorSurvey {
    pub name: String,
    /// The values that these settings would have in the bucket's entry.
    pub expiration: Vec<u8>,
    pub retention: Vec<u8>,
    /// The versions that a client has deleted in another region.
    pub erased_elsewhere: u64,
}

/// The state of a site that decides how it serves clients, and that no replication queue shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteCondition {
    /// Why it must not take the clients of another site.
    pub obstacle: Option<String>,
    /// Why some requests may fail there.
    pub request_problem: Option<String>,
    /// The completed switchover that blocks its writes.
    pub blocking_switchover: Option<u64>,
    /// The first shared identity or bucket setting that is not in effect.
    pub unapplied_change: Option<String>,
    /// Whether it encrypts new objects whatever their bucket says.
    pub encrypts_all: bool,
    pub buckets: Vec<SharedBucketLock>,
    /// Its named encryption keys.
    pub key_names: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedBucketLock {
    pub name: String,
    pub retention: Option<DefaultRetention>,
}

/// A delete marker or a tombstone of a key that has not been written since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub key: ObjectKey,
    pub id: VersionId,
    /// The data version with this ID was removed. Otherwise the ID is that of a delete marker.
    pub is_erasure: bool,
}

/// Where a listing of deletions continues. The delete markers come first, then each shard's tombstones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletionPosition {
    /// The control group stands for the delete markers.
    pub shard: GroupId,
    pub after: Option<(ObjectKey, VersionId)>,
}

impl Default for DeletionPosition {
    fn default() -> Self {
        Self { shard: GroupId::CONTROL, after: None }
    }
}

/// The local state of a site that can keep buckets from replicating.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteObstacles {
    pub buckets: Vec<BucketObstacle>,
    /// The named keys that the site has.
    pub key_names: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketObstacle {
    pub bucket: String,
    /// The text that follows the bucket's name, with the remedy.
    pub reason: String,
    /// It concerns a rule that keeps working, and stops neither a join nor an inclusion.
    pub is_warning: bool,
}

/// A version or a delete marker, with the time of its write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatedVersion {
    pub key: ObjectKey,
    pub id: VersionId,
    pub modified: TimeMs,
}

/// The effect of a join on a bucket at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketSurvey {
    pub name: String,
    pub objects: u64,
    /// Of all versions.
    pub size_bytes: u64,
    /// The price of sending them to one site. None: the price book has none.
    pub egress_nano_usd: Option<u64>,
    /// The price of reading them from their tiers. None: a tier has no price, or the site runs an earlier release.
    pub reading_nano_usd: Option<u64>,
    pub is_versioned: bool,
    /// It has versions whose IDs do not tell their order at another site.
    pub has_unordered_versions: bool,
    /// A rule replicates it to the bucket of the same name on the other side of the join.
    pub is_linked: bool,
}

/// The backlog from one site to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteDirection {
    pub to: String,
    /// Of identities and bucket settings.
    pub pending_changes: u64,
    pub change_lag_ms: u64,
    pub pending_versions: u64,
    pub version_lag_ms: u64,
    /// Failed and skipped versions, and delete markers that the mass-deletion guard holds.
    pub blocked_versions: u64,
    /// Buckets whose existing objects are being copied.
    pub copying_buckets: u64,
    pub note: String,
    /// Some bucket has no rule for the destination, so its versions are not counted.
    pub has_unsent_buckets: bool,
    /// The destination has no recovery point for some bucket, as while it repairs the data of a lost backend.
    pub lacks_recovery_point: bool,
    pub agreement: Agreement,
}
