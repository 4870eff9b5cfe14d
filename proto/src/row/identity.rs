//! Limits of access keys, SSO accounts, and the records that give changes of access a revision.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::id::{BucketId, UserId};
use crate::row::{AccessKey, Bucket, BucketExtras};
use crate::stored::Stored;
use crate::time::TimeMs;

/// The last use of a key is recorded at most this often.
pub const LAST_USE_RESOLUTION_MS: u64 = 15 * 60 * 1000;

/// The restrictions of an access key and its sessions. Limits change only when the key is replaced, which ends its
/// sessions, so no session can come to exceed them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyLimits {
    pub expires: Option<TimeMs>,
    /// The key may do only what this allows too. Empty: all that its user may.
    pub policy: String,
}

/// An account at an OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SsoAccount {
    pub issuer: String,
    pub subject: String,
}

/// The user that an account signs in as. It may have been deleted, which blocks the account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SsoBinding {
    pub account: SsoAccount,
    pub user: UserId,
}

/// Something that has a revision. Identities go by name, since ids differ between regions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entity {
    /// Its revision also covers its policy and its memberships.
    User(String),
    UserPolicy(String),
    UserGroups(String),
    Group(String),
    Role(String),
    Key(String),
    Bucket(BucketId),
    /// The cluster's settings for share links.
    Sharing,
    /// The policy of the bucket with this name.
    BucketPolicy(String),
}

/// When an entity changed. The record outlives it as a tombstone, so that another region can tell
/// a deletion from something that it has not sent yet. Times from before level 22 are 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeRecord {
    pub entity: Entity,
    /// The position in the log of the last change.
    pub revision: u64,
    pub created: TimeMs,
    pub changed: TimeMs,
    /// When it was last disabled or enabled. 0: never.
    pub status_changed: TimeMs,
    /// The last deletion. It stays when the name is used again.
    pub deleted: Option<TimeMs>,
}

impl KeyLimits {
    /// Whether these limits end no later than the others, and have the same policy if the others have one.
    pub fn is_within(&self, outer: &Self) -> bool {
        let ends_in_time =
            outer.expires.is_none_or(|end| self.expires.is_some_and(|own| own <= end));
        ends_in_time && (outer.policy.is_empty() || outer.policy == self.policy)
    }
}

impl AccessKey {
    /// Whether the long-term key has expired. A session also has an expiry of its own.
    pub fn is_expired(&self, now: TimeMs) -> bool {
        self.limits.expires.is_some_and(|expires| expires <= now)
    }

    /// Whether a use at this time should be recorded.
    pub fn is_use_due(&self, now: TimeMs) -> bool {
        self.session.is_none()
            && self.last_used.is_none_or(|last| now.since_ms(last) >= LAST_USE_RESOLUTION_MS)
    }
}

/// The revision of a bucket's configuration. The generation alone would miss tags and CORS rules.
pub fn bucket_revision(bucket: &Bucket, extras: &BucketExtras) -> u64 {
    let seed = bucket.generation ^ bucket.id.0.rotate_left(32);
    xxh3_64_with_seed(&extras.encode(), seed).max(1)
}
