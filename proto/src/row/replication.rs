//! The control group's rows for cross-region replication: remotes, the rules of buckets, and the progress reports
//! (*notes*) of the regions that replicate to this cluster. The outgoing queues are in `link.rs`.

use crate::id::{BucketId, ClusterId, GroupId, LinkId};
use crate::level::SITES_LEVEL;
use crate::name::{BucketName, ObjectKey};
use crate::object::guards::Encryption;
use crate::object::{Version, VersionEntry};
use crate::row::ClusterStatus;
use crate::row::endpoint::EndpointOptions;
use crate::row::lifecycle::LifecycleFilter;
use crate::time::TimeMs;

/// Another cluster, which buckets may replicate to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remote {
    pub name: String,
    pub url: String,
    pub access_key: String,
    /// Encrypted with `secrets.key`.
    pub encrypted_secret: Vec<u8>,
    /// Certificates that are trusted for it, as PEM. Empty: those of the system.
    pub authority: String,
    /// Whether nothing is sent to it.
    pub is_paused: bool,
    /// From level 22 on: whether a restore has paused it. Only `apply` sets it.
    pub is_restored: bool,
    /// From level 23 on: whether this cluster has lost data that the remote has not sent again yet.
    pub awaits_refill: bool,
    /// The signing region, if the remote is a plain S3 service and not a Vaultaire cluster.
    pub foreign_region: Option<String>,
    /// For an S3 service, from level 22 on: whether replicas go without encryption headers, and
    /// without tags.
    pub omits_encryption: bool,
    pub omits_tags: bool,
    pub endpoint: EndpointOptions,
}

impl Remote {
    /// The backup of an older release has no flag until the command level rises.
    pub fn is_paused_by_restore(&self, status: &ClusterStatus) -> bool {
        let is_older = status.command_level < SITES_LEVEL && status.unreconciled_since.is_some();
        self.is_restored || self.is_paused && is_older
    }

    /// Whether each node signs with the credentials that AWS's own tools would find.
    pub fn uses_credential_chain(&self) -> bool {
        self.foreign_region.is_some() && self.access_key.is_empty()
    }
}

/// The replication configuration of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replication {
    /// As the client named it.
    pub role: String,
    pub rules: Vec<ReplicationRule>,
}

/// Copies versions to a bucket of a remote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationRule {
    /// Unique in the bucket.
    pub id: String,
    pub is_enabled: bool,
    /// Of several rules for one destination, the highest counts.
    pub priority: u32,
    /// A prefix and tags.
    pub filter: LifecycleFilter,
    pub remote: String,
    pub destination: BucketName,
    /// A tier of the destination. Empty: replicas are stored in the same tier as new objects.
    pub storage_class: String,
    pub sends_markers: bool,
    /// Whether versions from before the rule are sent too.
    pub sends_existing: bool,
    /// Whether such versions are restored from archives for that.
    pub restores_archives: bool,
    /// Whether changes of the tags and locks of replicas are replicated too.
    pub sends_replica_changes: bool,
    /// The rule as the client sent it, which is returned unchanged. Empty: an operator's command created the rule.
    pub xml: String,
    /// The destination's key for objects that a named key encrypts here. Empty: the key with the same ID.
    pub key_id: String,
    /// From level 22 on: whether SSE-KMS objects stay in this region.
    pub skips_kms: bool,
    /// From level 23 on: whether an operator, or a user with `iam:PassRole`, has added it over S3. As AWS's role,
    /// it then does not depend on the owner's access to the destination.
    pub is_delegated: bool,
}

impl ReplicationRule {
    pub fn link(&self) -> LinkId {
        let name = format!("{}/{}", self.remote, self.destination);
        LinkId(xxhash_rust::xxh3::xxh3_64(name.as_bytes()))
    }

    /// Whether site replication maintains the rule.
    pub fn is_of_site(&self) -> bool {
        self.id.starts_with(RULE_PREFIX)
    }

    /// Whether it is about an object. A delete marker has no tags.
    pub fn selects(&self, key: &ObjectKey, tags: &[(String, String)]) -> bool {
        self.is_enabled && self.matches(key, tags)
    }

    /// Whether its filter matches an object, even if the rule is disabled.
    pub fn matches(&self, key: &ObjectKey, tags: &[(String, String)]) -> bool {
        self.filter.prefix.as_ref().is_none_or(|prefix| key.as_str().starts_with(prefix))
            && self.filter.tags.iter().all(|tag| tags.contains(tag))
    }

    /// Whether the rule keeps a version here although its filter selects that version.
    pub fn excludes(&self, entry: &VersionEntry) -> bool {
        matches!(entry, VersionEntry::Object(version) if self.excludes_object(version))
    }

    pub fn excludes_object(&self, version: &Version) -> bool {
        self.skips_kms
            && matches!(version.attributes.guards.encryption, Some(Encryption::Named { .. }))
    }

    /// Whether the destination can get other current objects than the source has, among those selected.
    pub fn withholds(&self) -> bool {
        self.is_enabled && (!self.sends_markers || self.skips_kms)
    }

    /// The length of all texts together.
    pub fn text_bytes(&self) -> usize {
        let tags: usize = self.filter.tags.iter().map(|(key, value)| key.len() + value.len()).sum();
        let prefix = self.filter.prefix.as_ref().map_or(0, String::len);
        let names = self.id.len() + self.remote.len() + self.destination.as_str().len();
        names + self.storage_class.len() + prefix + tags + self.xml.len() + self.key_id.len()
    }
}

/// The rules of a bucket as a shard knows them, by falling priority. Before level 22, only those that
/// are enabled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardReplication {
    pub generation: u64,
    pub rules: Vec<ReplicationRule>,
    /// From level 23 on: see `BucketRules::is_mirrored`.
    pub is_mirrored: bool,
}

impl ShardReplication {
    pub fn has_disabled_rules(&self) -> bool {
        self.rules.iter().any(|rule| !rule.is_enabled)
    }
}

/// The most pairs of a bucket and a destination, since every progress report names all links to its remote. `apply`
/// uses it, so a change needs a command level.
pub const LINKS_MAX: usize = 1000;

/// A shard's state for a bucket whose version IDs are ordered across regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharedBucket {
    /// Whether it had versions of its own when that began.
    pub had_versions: bool,
    /// The latest time in a version ID that was not behind the shard's clock. Once the clock has passed it, a write
    /// can get its ID without reading other versions.
    pub latest: TimeMs,
    /// Replicas that were inserted below a version of this region, because both regions wrote the key.
    pub crossed: u64,
    /// From level 23 on: sites mirror it, or did so and may do so again.
    pub was_mirrored: bool,
}

/// The latest progress report from one shard of another region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPointNote {
    /// The name that this cluster has given to that region.
    pub sender: String,
    pub cluster: ClusterId,
    pub shard: GroupId,
    pub shards: u16,
    pub receipt: Receipt,
    /// By the sender's clock, as the recovery points are.
    pub sent_at: TimeMs,
    /// By this cluster's clock.
    pub noted_at: TimeMs,
    pub recovery_points: Vec<RecoveryPoint>,
    /// As the sender's `Contact` has it.
    pub lost_at: TimeMs,
    /// When that last changed, by this cluster's clock. 0: never. Only `apply` sets it.
    pub rolled_back_at: TimeMs,
    /// From level 22 on: the last interruption of the progress reports, by this cluster's clock. 0: there was none.
    /// Only `apply` sets these fields.
    pub silent_from: TimeMs,
    pub silent_until: TimeMs,
}

/// A sender's progress reports count as interrupted if none arrives for this long.
pub const SILENCE_MIN_MS: u64 = 5_000;
/// A node may first read the progress reports this long after they have resumed.
const RESUMPTION_MS: u64 = 60_000;

impl RecoveryPointNote {
    /// The start of the absence that ends with this report, or is still to end.
    pub fn absent_since(&self) -> TimeMs {
        let has_just_resumed = self.silent_until != TimeMs(0)
            && self.noted_at.since_ms(self.silent_until) < RESUMPTION_MS;
        if has_just_resumed { self.silent_from } else { self.noted_at }
    }
}

/// When a region last turned out to have lost what it had sent here. 0: never.
pub fn rolled_back_at(notes: &[RecoveryPointNote], sender: ClusterId) -> TimeMs {
    let of_sender = notes.iter().filter(|note| note.cluster == sender);
    of_sender.map(|note| note.rolled_back_at).max().unwrap_or_default()
}

/// Counts the progress reports that a region has accepted. The sender presents its last receipt with the next report.
/// A region that does not know the receipt has lost acknowledged data, and begins a new `history`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// 0: there is none yet.
    pub history: u64,
    pub round: u64,
}

/// The time up to which all writes to a bucket have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    /// The bucket that receives.
    pub bucket: BucketId,
    /// None: nothing is promised, since older versions are still on their way.
    pub until: Option<TimeMs>,
    /// The number of failed, held or skipped versions, which are exceptions to the recovery point.
    pub except: u64,
}

impl RecoveryPoint {
    /// Combines two recovery points into one that holds for both.
    pub fn and(self, other: Self) -> Self {
        let except = self.except.saturating_add(other.except);
        Self { bucket: self.bucket, until: self.until.min(other.until), except }
    }
}

/// The recovery points of each region that replicates here, from the progress reports of its shards.
pub fn recovery_points(notes: &[RecoveryPointNote]) -> Vec<(&str, RecoveryPoint)> {
    let mut found = Vec::new();
    for of_sender in notes.chunk_by(|one, next| one.sender == next.sender) {
        let Some(last) = of_sender.iter().max_by_key(|note| note.noted_at) else { continue };
        // A region that was re-created may have fewer shards than before.
        let current = || of_sender.iter().filter(|note| note.cluster == last.cluster);
        let mut joined =
            std::collections::BTreeMap::<BucketId, (RecoveryPoint, Vec<GroupId>)>::new();
        for (shard, recovery_point) in current().flat_map(|note| {
            note.recovery_points.iter().map(|recovery_point| (note.shard, *recovery_point))
        }) {
            let (sum, shards) = joined
                .entry(recovery_point.bucket)
                .or_insert((RecoveryPoint { except: 0, ..recovery_point }, Vec::new()));
            *sum = sum.and(recovery_point);
            shards.push(shard);
        }
        for (recovery_point, mut shards) in joined.into_values() {
            shards.dedup();
            let until = recovery_point.until.filter(|_| shards.len() == usize::from(last.shards));
            found.push((last.sender.as_str(), RecoveryPoint { until, ..recovery_point }));
        }
    }
    found
}

/// The start of the IDs of the replication rules that site replication maintains.
pub const RULE_PREFIX: &str = "vaultaire-site:";

/// The prefix of the user names with which other regions sign.
pub const USER_PREFIX: &str = "remote@";
