//! Changes in the lifecycle of users, access keys and share links.

use crate::command::Operation;
use crate::command::changes::UserRulesChange;
use crate::id::{BucketId, UserId};
use crate::row::AccessKey;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::share::{Share, ShareSettings};
use crate::time::TimeMs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeIdentity {
    pub change: IdentityChange,
    /// The caller's access key, which must still be valid. Empty: the admin token.
    pub caller: String,
    /// When the change was made in the region that it comes from. None: here and now.
    pub origin_time: Option<TimeMs>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "it is part of `Operation`, which is larger")]
pub enum IdentityChange {
    /// Unlike `Operation::CreateUser`, it may use the name of a deleted user.
    CreateUser {
        name: String,
        policy: String,
        groups: Vec<String>,
        is_restricted: bool,
    },
    /// Creates a user of another region, in one step with all that decides who can act as it.
    ImportUser {
        name: String,
        account: Option<SsoAccount>,
        is_restricted: bool,
        is_disabled: bool,
    },
    /// `Operation::ChangeUserRules`, recorded with its time in another region.
    ImportRules {
        rules: UserRulesChange,
    },
    /// `Operation::SetPolicy`, recorded with its time in another region.
    ImportBucketPolicy {
        bucket: BucketId,
        policy: String,
    },
    /// Disabling blocks the user's keys, and permanently ends its sessions and share links.
    SetUserStatus {
        user: UserId,
        is_disabled: bool,
    },
    DeleteUser {
        user: UserId,
    },
    SetRestricted {
        user: UserId,
        is_restricted: bool,
    },
    /// Replaces the SSO account that signs in as the user.
    LinkAccount {
        user: UserId,
        account: Option<SsoAccount>,
    },
    CreateKey {
        key: AccessKey,
    },
    /// Gives an existing key another user, secret or limits. Its sessions end, and its status stays.
    ReplaceKey {
        key: AccessKey,
    },
    /// Deactivating ends the key's sessions for good.
    SetKeyStatus {
        access_key: String,
        is_inactive: bool,
    },
    CreateShare {
        share: Share,
    },
    RestoreShare {
        user: UserId,
        id: String,
    },
    /// Replaces the cluster's settings for share links.
    SetSharing {
        settings: ShareSettings,
    },
}

impl From<IdentityChange> for Operation {
    fn from(change: IdentityChange) -> Self {
        Self::ChangeIdentity(ChangeIdentity { change, caller: String::new(), origin_time: None })
    }
}

impl Operation {
    pub fn if_revision(self, entity: Entity, revision: u64) -> Self {
        Self::IfRevision { entity, revision, operation: Box::new(self) }
    }

    /// The command as releases without revisions know it.
    pub fn without_revision(self) -> Self {
        match self {
            Self::IfRevision { operation, .. } => *operation,
            Self::Attributed { attribution, operation } => {
                operation.without_revision().attributed(attribution)
            }
            other => other,
        }
    }
}
