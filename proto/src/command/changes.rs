//! The payloads of the commands that change a bucket's settings, the policies and groups of users, and the ACL or the
//! locks of one version.

use crate::command::Target;
use crate::id::UserId;
use crate::object::guards::{Acl, Retention};
use crate::object::selector::VersionSelector;
use crate::row::archive::ArchiveRules;
use crate::row::events::EventRule;
use crate::row::function::{Function, FunctionInput};
use crate::row::import::{ImportRecord, ImportedSettings};
use crate::row::lifecycle::{LifecycleRule, LifecycleState};
use crate::row::pack::Packing;
use crate::row::quota::Quota;
use crate::row::replication::Replication;
use crate::row::rules::{EncryptionRule, ObjectLock, ObjectOwnership};
use crate::row::share::ShareSettings;
use crate::row::source_bucket::{AdoptionMode, SourceBucket};
use crate::row::website::Website;
use crate::time::TimeMs;

/// A change of one bucket setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketChange {
    /// Whether its owner wants its objects to be encrypted.
    Encryption(bool),
    /// Whether new objects are stored compressed if they shrink.
    Compression(bool),
    Packing(Packing),
    /// Adds, replaces or deletes the function of this name.
    SetFunction {
        name: String,
        function: Option<Function>,
    },
    SetFunctionInput {
        name: String,
        input: FunctionInput,
    },
    /// Transfers the bucket to another user.
    Owner(UserId),
    Sharing(ShareSettings),
    Ownership(ObjectOwnership),
    /// Sets the Object Lock configuration. Object Lock can never be disabled.
    Lock(ObjectLock),
    Acl(Option<Acl>),
    /// New lifecycle rules take effect only after a check of how much they would delete.
    Lifecycle(Vec<LifecycleRule>),
    /// The same for rules that send objects to tiers, which older releases do not know.
    TieringLifecycle(Vec<LifecycleRule>),
    /// Records whether the lifecycle rules that the bucket had at this generation may take effect.
    CheckLifecycle {
        generation: u64,
        state: LifecycleState,
    },
    Quota(Quota),
    /// Replaces the event notification rules.
    Events(Vec<EventRule>),
    /// Replaces only the event notification rules for one webhook.
    Subscribe {
        webhook: String,
        rule: Option<EventRule>,
    },
    /// Whether objects may go to archives, and how they come back.
    Archive(Option<ArchiveRules>),
    Replication(Replication),
    /// Refuses the writes of clients until this time. None: ends the block.
    BlockWrites(Option<TimeMs>),
    /// Until this time, failback does not wait for the bucket's replicas. None: failback waits again.
    AllowStaleReads(Option<TimeMs>),
    /// Enables default encryption with these settings.
    EncryptionRule(EncryptionRule),
    Website(Option<Website>),
    /// Adds to [`crate::row::BucketExtras::switched_off`].
    SwitchedOff(String),
    /// Records the progress of `vaultaire migrate`, and imports the settings that are due.
    Import {
        record: ImportRecord,
        settings: ImportedSettings,
    },
    /// Changes the connection settings or the mode of an adopted bucket.
    SourceBucket {
        source_bucket: SourceBucket,
        mode: AdoptionMode,
    },
}

impl BucketChange {
    /// Builds the variant that these lifecycle rules require.
    pub fn to_lifecycle(rules: Vec<LifecycleRule>) -> Self {
        match rules.iter().all(|rule| rule.all_transitions().next().is_none()) {
            true => Self::Lifecycle(rules),
            false => Self::TieringLifecycle(rules),
        }
    }
}

/// A change of users' policies and groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserRulesChange {
    /// Replaces a user's policy. Empty: it has none.
    UserPolicy { user: UserId, policy: String },
    /// Replaces a user's groups.
    UserGroups { user: UserId, groups: Vec<String> },
    /// Adds a group, or replaces its policy.
    PutGroup { name: String, policy: String },
    /// Deletes a group that nobody is in.
    DeleteGroup { name: String },
    /// Sets the quota for all buckets of a user together.
    UserQuota { user: UserId, quota: Quota },
}

/// Changes the ACL, the retention or the legal hold of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetGuard {
    pub target: Target,
    pub version: Option<VersionSelector>,
    /// Whether the caller may bypass GOVERNANCE retention.
    pub bypasses_governance: bool,
    pub guard: Guard,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    Acl(Option<Acl>),
    Retention(Option<Retention>),
    LegalHold(bool),
}
