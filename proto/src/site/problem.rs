//! The reasons why a replicated identity or bucket setting is not fully in effect at a site. Rows store the cause and
//! not its text, so a release can reword a text without making the replicas of the control group differ.

use crate::rejection::Rejection;
use crate::site::subject::Subject;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    NotSetUp,
    BeingDeleted,
    AdoptedName,
    MigratedName,
    DifferentOwners,
    KeptForOwner,
    KeptNotEmpty,
    NotCompared,
    InvalidName,
    ReplicationKey,
    AccountBlocked,
    Forwarding,
    NeedsReview,
    Awaits { subject: Subject },
    DeletedOwner { user: String },
    MissingKey { key: String },
    NamedByPolicy { bucket: String },
    OwnsBucket { bucket: String },
    NamesDeletedUser { user: String },
    LostGroup { group: String },
    Rejected { rejection: Rejection },
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected { rejection }
    }
}

impl Problem {
    /// The text that follows the subject with this name.
    pub fn describe(&self, name: &str) -> String {
        match self {
            Self::NotSetUp => "is not set up yet".to_owned(),
            Self::BeingDeleted => "is being deleted".to_owned(),
            Self::AdoptedName => {
                "has the name of an adopted bucket here; detach that, or exclude the name".to_owned()
            }
            Self::MigratedName => format!(
                "was migrated at one site while another had a bucket of that name, so each site keeps its own bucket; confirm that with `vaultaire site bucket {name} --exclude`, or delete the other bucket and run `vaultaire site bucket {name} --include`"
            ),
            Self::DifferentOwners => format!(
                "had different owners at different sites, so each site keeps its own bucket; confirm that with `vaultaire site bucket {name} --exclude`, or delete the buckets of all owners but one and run `vaultaire site bucket {name} --include`"
            ),
            Self::KeptForOwner => format!(
                "is kept here and does not replicate, because the bucket that another site has deleted may be another user's; delete it, exclude the name, or run `vaultaire site bucket {name} --include` here"
            ),
            Self::KeptNotEmpty => format!(
                "was deleted at another site, but is not empty here, and no longer replicates; empty and delete it, or run `vaultaire site bucket {name} --include` here"
            ),
            Self::NotCompared => format!(
                "was included without a comparison of this copy, as after a restore from a backup, and does not replicate here; if you need none of its objects, empty and delete it, and otherwise run `vaultaire site bucket {name} --include` here"
            ),
            Self::InvalidName => "has a name that this release does not accept".to_owned(),
            Self::ReplicationKey => "has the ID of a replication key of this site".to_owned(),
            Self::AccountBlocked => {
                "is not linked, because its SSO account belongs to a deleted user; delete the user, or run `vaultaire user link` to allow the account again".to_owned()
            }
            Self::NeedsReview => format!(
                "was excluded while a change of its permissions or expiration rules was on its way, and may have lost some of them; review its owner, policy, ACL and lifecycle rules at each site, then run `vaultaire site bucket {name} --exclude`"
            ),
            Self::Forwarding => {
                "was removed, and its objects are about to be offered to the other sites".to_owned()
            }
            Self::NamesDeletedUser { user } => format!(
                "has a policy that names the deleted user {user}, and grants nothing to another user of that name; set the policy again"
            ),
            Self::LostGroup { group } => format!(
                "is denied everything by the group {QUARANTINE_GROUP}, because concurrent changes have removed the user from group {group}, which may have denied access; run `vaultaire user groups {name}` with the intended groups"
            ),
            Self::Awaits { subject } => format!("waits for {subject}"),
            Self::DeletedOwner { user } => {
                format!("belongs to the deleted user {user}; transfer it to another user at the site that has the bucket")
            }
            Self::MissingKey { key } => {
                format!("encrypts with the key {key}, and refuses uploads until you create a key of that name here")
            }
            Self::NamedByPolicy { bucket } => format!(
                "is not created here, because the policy of bucket {bucket} names a deleted user or role of that name; remove the name from the policy"
            ),
            Self::OwnsBucket { bucket } => format!(
                "was deleted at another site, and is disabled here because it owns bucket {bucket}; transfer or delete the bucket"
            ),
            Self::Rejected { rejection } => rejection.to_string(),
        }
    }
}

/// The group that denies everything to users whose memberships are in doubt. Each site has its own.
pub const QUARANTINE_GROUP: &str = "vaultaire-site-quarantine";
