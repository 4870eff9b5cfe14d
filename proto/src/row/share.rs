//! Share links, with which anyone who has the link can read an object or a folder. A link's *guards* are the policies
//! and the public access setting that are checked at each use. A *legacy* link predates the action `vaultaire:Share`.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::id::{BucketId, UserId};
use crate::row::BucketExtras;
use crate::time::TimeMs;

/// The lifetime that no link exceeds: ten years.
pub const LIFETIME_MAX_MS: u64 = 3653 * 24 * 60 * 60 * 1000;

/// The admin token stands in for an Allow of `vaultaire:Share`.
pub const ADMIN_EXEMPTION: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    /// Visitors read with the permissions that this user has then.
    pub user: UserId,
    /// A hash of the link's secret, so that the row alone grants no access.
    pub id: String,
    pub bucket: BucketId,
    /// The object's key, or the prefix of a folder.
    pub key: String,
    pub is_folder: bool,
    /// As S3 shows it. Empty: whichever is current.
    pub version: String,
    pub created: TimeMs,
    pub expires: TimeMs,
    pub standing: ShareStanding,
    /// For a restored link, the [`guards_digest`] at its restoration. Otherwise [`ADMIN_EXEMPTION`] or 0.
    pub exemption: u64,
}

impl Share {
    /// Whether a user who is neither owner nor operator needs an Allow of `vaultaire:Share`.
    pub fn needs_allow(&self) -> bool {
        self.standing == ShareStanding::Authorized && self.exemption != ADMIN_EXEMPTION
    }
}

/// Identifies the guards that a restoration waives. It is stored, so the formula must not change.
pub fn guards_digest(extras: &BucketExtras, policies_changed: u64) -> u64 {
    let is_blocked =
        extras.public_access.map(|block| block.block_policies || block.restrict_buckets);
    let mut bytes = vec![is_blocked.map_or(2, u8::from)];
    bytes.extend_from_slice(extras.policy.as_bytes());

    xxh3_64_with_seed(&bytes, policies_changed)
}

/// Which guards a link has to pass at each use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShareStanding {
    /// All but an Allow of `vaultaire:Share`: it predates that action.
    #[default]
    Legacy,
    Authorized,
    /// The bucket's owner has exempted a legacy link until the guards change. Its user still needs read access.
    Restored,
}

/// Limits on the share links of a bucket or of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareSettings {
    /// No link can be created or used.
    pub is_disabled: bool,
    /// Legacy links that exist already keep their expiry.
    pub lifetime_max_ms: Option<u64>,
}

impl ShareSettings {
    /// The stricter value of each setting.
    pub fn combined(self, other: Self) -> Self {
        Self {
            is_disabled: self.is_disabled || other.is_disabled,
            lifetime_max_ms: self.lifetime_max_ms.into_iter().chain(other.lifetime_max_ms).min(),
        }
    }
}
