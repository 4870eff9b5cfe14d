//! Rows and parts of rows that say what is allowed: rules of buckets, and policies of users.

use crate::object::guards::RetentionMode;
use crate::row::key_rules::KeyRules;
use crate::row::lifecycle::LifecycleState;
use crate::row::pack::Packing;
use crate::row::quota::Quota;
use crate::row::source_bucket::AdoptionMode;
use crate::time::TimeMs;

/// What a bucket prescribes for its objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketRules {
    /// Whether its owner wants its objects to be encrypted. If not, the cluster decides.
    pub encrypts: bool,
    /// Whether new objects are stored compressed if they shrink.
    pub compresses: bool,
    pub packing: Packing,
    /// None: nobody has said.
    pub ownership: Option<ObjectOwnership>,
    /// None: nothing in the bucket can be locked.
    pub lock: Option<ObjectLock>,
    pub lifecycle: LifecycleState,
    /// Whether it has a quota or its owner has, so that its shards have shares of it.
    pub has_quota: bool,
    /// Whether changes of its objects are or were reported, so that its shards know to whom.
    pub has_reports: bool,
    /// Whether it has or had replication rules, so that its shards know them.
    pub has_replication: bool,
    /// Whether it replicates or has replicated between sites, so that user IDs in its keys and tags may be
    /// those of another site.
    pub has_site_replicas: bool,
    /// Whether deletions by version ID, expirations and its own deletion replicate between sites.
    pub is_mirrored: bool,
    /// Whether some site encrypts all new objects, so that this one has to as well.
    pub encrypts_for_sites: bool,
    /// Until then clients cannot write, since they are to go on in another region.
    pub switchover_until: Option<TimeMs>,
    /// The same, by a switchover of the whole site.
    pub site_blocked_until: Option<TimeMs>,
    /// Until then failback does not wait for what other regions have written to it.
    pub stale_reads_until: Option<TimeMs>,
    /// None: its objects are the cluster's own.
    pub adoption: Option<AdoptionMode>,
    /// Those of the source that it is or was migrated from.
    pub keys: KeyRules,
}

impl BucketRules {
    pub fn writes_blocked_until(&self) -> Option<TimeMs> {
        self.switchover_until.max(self.site_blocked_until)
    }

    /// Whether requests need nothing of adoption: no source bucket, and no rules for keys that came from one.
    pub fn is_ordinary(&self) -> bool {
        self.adoption.is_none() && self.keys.is_exact()
    }

    /// Whether the bucket's source bucket says which objects there are, and not its rows.
    pub fn is_forwarded(&self) -> bool {
        self.adoption.is_some_and(|mode| !mode.is_owned())
    }
}

/// What a bucket says of the encryption of its objects, beyond asking for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionRule {
    /// The named key for objects that ask for none, as the client named it. Empty: `aws:kms` without one.
    pub key_id: Option<String>,
    /// It changes nothing, since no object costs a request to a key manager. Clients want it back.
    pub has_bucket_key: bool,
    /// As the client named them: `SSE-C` or `NONE`.
    pub blocked_types: Vec<String>,
}

/// Who owns the objects that others write, and whether access control lists count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObjectOwnership {
    /// The bucket's owner does, and lists do not count.
    #[default]
    BucketOwnerEnforced,
    /// The bucket's owner does, if the writer gives it full control.
    BucketOwnerPreferred,
    /// The writer does.
    ObjectWriter,
    /// Like `ObjectWriter`: the bucket's owner has deleted the rule.
    Deleted,
}

/// How long new objects of a bucket are retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultRetention {
    pub mode: RetentionMode,
    /// One of the two is 0.
    pub days: u32,
    pub years: u32,
}

/// The bucket's versions can be protected from deletion, and may be so from the beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectLock {
    pub retention: Option<DefaultRetention>,
}

/// What limits a user beside the rules of buckets. A user that never had a policy or group may use
/// its own buckets and create others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserRules {
    /// As it was given. Empty: there is none.
    pub policy: String,
    pub groups: Vec<String>,
    /// The place in the log of the last change of these two.
    pub changed: u64,
    /// Of all its buckets together.
    pub quota: Quota,
    /// How many rows of sessions it has.
    pub sessions: u64,
    /// Sessions from before this place in the log have ended.
    pub sessions_revoked: u64,
    /// It stays set for the id of a deleted user.
    pub is_disabled: bool,
    /// Whether the user needs an Allow for everything, even without a policy or group.
    pub is_restricted: bool,
    /// The SSO account that signs in as the user, from level 22 on. Empty: none.
    pub sso_issuer: String,
    pub sso_subject: String,
}

impl UserRules {
    pub fn has_policies(&self) -> bool {
        !self.policy.is_empty() || !self.groups.is_empty()
    }

    /// Whether the user may do only what policies allow.
    pub fn needs_grants(&self) -> bool {
        self.is_restricted || self.has_policies()
    }

    /// The last change of its policy, its groups or their policies. 0: nothing limits the user.
    pub fn policies_changed(&self, groups: &[UserGroup]) -> u64 {
        if !self.needs_grants() && !self.is_disabled {
            return 0;
        }
        groups.iter().map(|group| group.changed).fold(self.changed.max(1), u64::max)
    }
}

/// Users that share a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserGroup {
    pub name: String,
    pub policy: String,
    /// The place in the log of the last change.
    pub changed: u64,
}
