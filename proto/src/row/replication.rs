//! Replication as the control group knows it: other regions, the rules of buckets, and how far others
//! have got with what they send here. What a shard has still to send is in `link.rs`.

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
    /// What requests are signed for, if it is any S3 service and no cluster of this kind.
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
    /// Names a tier over there. Empty: replicas lie where new objects do.
    pub storage_class: String,
    pub sends_markers: bool,
    /// Whether versions from before the rule are sent too.
    pub sends_existing: bool,
    /// Whether such versions are restored from archives for that.
    pub restores_archives: bool,
    /// Whether new tags and locks of replicas travel.
    pub sends_replica_changes: bool,
    /// The rule as the client put it, and wants it back. Empty: an operator's command made it.
    pub xml: String,
    /// The key over there for what a named key encrypts here. Empty: the one with the same id.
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

/// The most pairs of a bucket and a destination, since every note names all links to its remote. `apply`
/// uses it, so a change needs a command level.
pub const LINKS_MAX: usize = 1000;

/// What a shard keeps of a bucket whose versions have ids for all regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharedBucket {
    /// Whether it had versions of its own when that began.
    pub had_versions: bool,
    /// The latest time in an id that the clock did not give. After it, no write needs to look at others.
    pub latest: TimeMs,
    /// Replicas that were sorted in below a version of this region: both wrote the key.
    pub crossed: u64,
    /// From level 23 on: sites mirror it, or did so and may do so again.
    pub was_mirrored: bool,
}

/// What one shard of another region has last said of how far it has got.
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
    /// From level 22 on: the last interruption of the notes, by this cluster's clock. 0: there was none.
    /// Only `apply` sets them.
    pub silent_from: TimeMs,
    pub silent_until: TimeMs,
}

/// A sender's notes are interrupted if none arrives for so long.
pub const SILENCE_MIN_MS: u64 = 5_000;
/// A node may first read the notes this long after they have resumed.
const RESUMPTION_MS: u64 = 60_000;

impl RecoveryPointNote {
    /// When the absence began that ends with this note, or is still to end.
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

/// Counts the notes that a region has taken. Its sender shows the last one with the next note. A region
/// that does not know it has lost what it had acknowledged, and begins another history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// 0: there is none yet.
    pub history: u64,
    pub round: u64,
}

/// All that was written for a bucket until a time has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    /// The bucket that receives.
    pub bucket: BucketId,
    /// None: nothing is promised, since older versions are still on their way.
    pub until: Option<TimeMs>,
    /// Versions that are failed, held or skipped, and that the recovery point passes over.
    pub except: u64,
}

impl RecoveryPoint {
    /// What both promise together.
    pub fn and(self, other: Self) -> Self {
        let except = self.except.saturating_add(other.except);
        Self { bucket: self.bucket, until: self.until.min(other.until), except }
    }
}

/// The recovery points of each region that sends here, from the notes of its shards.
pub fn recovery_points(notes: &[RecoveryPointNote]) -> Vec<(&str, RecoveryPoint)> {
    let mut found = Vec::new();
    for of_sender in notes.chunk_by(|one, next| one.sender == next.sender) {
        let Some(last) = of_sender.iter().max_by_key(|note| note.noted_at) else { continue };
        // A region that was founded anew may have fewer shards than the one before.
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

/// What the names of the users begin with that other regions sign as.
pub const USER_PREFIX: &str = "remote@";
