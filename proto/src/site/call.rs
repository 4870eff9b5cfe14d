//! What one site asks of another. Calls and answers are encrypted with the caller's secret key, so a
//! load balancer that ends TLS sees no secret.

use crate::id::ClusterId;
use crate::site::entry::{SiteEntry, Subject};
use crate::site::membership::SiteMember;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteCall {
    /// The command level of the caller's release, so that a later release can omit what it cannot read.
    pub level: u32,
    pub request: SiteRequest,
}

/// The first three are signed with a site token, the others with the key of a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteRequest {
    /// A page of all entries.
    Describe {
        after: Option<Subject>,
    },
    /// Could this site join? Changes nothing.
    Check {
        member: SiteMember,
    },
    Admit {
        member: SiteMember,
        secret_key: String,
    },
    /// A page of the entries that have changed. Unless it is an audit, which reads everything again,
    /// the caller acknowledges all changes up to `after`. `waits`: an empty page is delayed briefly.
    Pull {
        after: u64,
        is_audit: bool,
        waits: bool,
    },
    Status,
    Remove {
        name: String,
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
    },
    Status {
        directions: Vec<SiteDirection>,
        notes: Vec<String>,
    },
}

/// What a join would mean for a bucket at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketSurvey {
    pub name: String,
    pub objects: u64,
    /// Of all versions.
    pub size_bytes: u64,
    /// The price of sending them to one site. None: the price book has none.
    pub egress_nano_usd: Option<u64>,
    pub is_versioned: bool,
    /// It has versions whose IDs do not tell their order at another site.
    pub has_unordered_versions: bool,
    /// A rule replicates it to the bucket of the same name on the other side of the join.
    pub is_linked: bool,
}

/// What a site has still to send to another.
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
}
