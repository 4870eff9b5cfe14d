//! The command and the queries of site replication, in the control group. An *entry* is the replicated state of one
//! *subject*: a shared identity, bucket or site.

use crate::row::replication::Remote;
use crate::site::digest::Agreement;
use crate::site::entry::SiteEntry;
use crate::site::membership::{JoinPhase, SiteMember};
use crate::site::subject::Subject;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteChange {
    /// Makes this cluster a site. It is the commit point of a join. `known` has the entries of all
    /// sites and of the excluded buckets, and is empty for the first site.
    Begin {
        member: SiteMember,
        encrypted_private_key: Vec<u8>,
        known: Vec<SiteEntry>,
        excluded: Vec<String>,
        /// The joining cluster has no objects, takes no clients yet, or was a site before.
        is_empty: bool,
    },
    /// A site that has joined empty has received the objects of all others.
    EndFilling,
    /// Another site has refused this one's key, because it has removed this site.
    NoteRemoval {
        access_key: String,
        by: String,
    },
    /// Reserves a name for a joining site, and accepts its key.
    Admit {
        member: SiteMember,
        encrypted_secret: Vec<u8>,
    },
    /// Removes a site, and revokes all site tokens. With its own name, this cluster leaves.
    Remove {
        name: String,
    },
    /// A pending site cancels its own join. The tokens stay valid.
    Withdraw {
        name: String,
    },
    /// Stores the secret with which another site signs at this one.
    AcceptKey {
        access_key: String,
        encrypted_secret: Vec<u8>,
    },
    /// Stores the remote of a site, and gives every shared bucket a rule for it.
    Connect {
        remote: Remote,
    },
    Advance {
        phase: JoinPhase,
    },
    /// Creates entries for subjects from before the join.
    Publish {
        subjects: Vec<Subject>,
    },
    /// Merges another site's entry. A command has only one, since it can create only one ID.
    Merge {
        entry: SiteEntry,
    },
    /// Tries again to put an entry into effect.
    Retry {
        subject: Subject,
    },
    NoteProgress {
        access_key: String,
        pulled: Option<u64>,
        acknowledged: Option<u64>,
    },
    /// Excludes the bucket of this name from replication at all sites.
    Exclude {
        bucket: String,
    },
    /// Another site has compared this site's copy during the exclusion with this epoch, and will include it.
    NoteCompared {
        bucket: String,
        epoch: u64,
    },
    Include {
        bucket: String,
    },
    /// Sets `field::SHARES_EXPIRATION` or `field::SHARES_RETENTION`.
    SetOption {
        bucket: String,
        field: String,
        is_on: bool,
    },
    /// Writes the local values of these fields again, so that they conflict with concurrent changes.
    Restate {
        subject: Subject,
        fields: Vec<String>,
    },
    /// From now on, all sites mirror the buckets that share their expiration rules.
    Mirror,
    NoteAgreement {
        access_key: String,
        agreement: Agreement,
    },
}

/// A page ends early if it grows large, so only an empty page is the last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteQuery {
    /// The entries of all sites, including removed ones.
    Members,
    Entry {
        subject: Subject,
    },
    /// Entries in the order of their last change here.
    Changes {
        after: u64,
        limit: usize,
    },
    /// Entries in the order of their subjects.
    Entries {
        after: Option<Subject>,
        limit: usize,
    },
    /// The entries that need attention.
    Attention {
        after: Option<Subject>,
        limit: usize,
    },
    /// The entries that this cluster's subjects would get, whether it is a site or not.
    Inventory {
        after: Option<Subject>,
        limit: usize,
    },
}

impl SiteChange {
    /// The size of its variable-length fields.
    pub fn variable_bytes(&self) -> usize {
        match self {
            Self::Begin { member, known, .. } => {
                member.authority.len() + known.iter().map(value_bytes).sum::<usize>()
            }
            Self::Admit { member, .. } => member.authority.len(),
            Self::Connect { remote } => remote.authority.len(),
            Self::Publish { subjects } => subjects.iter().map(|subject| subject.name.len()).sum(),
            Self::Merge { entry } => value_bytes(entry),
            Self::Restate { fields, .. } => fields.iter().map(String::len).sum(),
            Self::NoteAgreement { agreement, .. } => agreement.key.len(),
            Self::EndFilling
            | Self::Mirror
            | Self::NoteRemoval { .. }
            | Self::Remove { .. }
            | Self::Withdraw { .. }
            | Self::AcceptKey { .. }
            | Self::Advance { .. }
            | Self::Retry { .. }
            | Self::NoteProgress { .. }
            | Self::Exclude { .. }
            | Self::NoteCompared { .. }
            | Self::Include { .. }
            | Self::SetOption { .. } => 0,
        }
    }
}

pub(crate) fn value_bytes(entry: &SiteEntry) -> usize {
    let values = entry.registers.iter().flat_map(|register| &register.values);
    values.map(|one| one.value.len()).sum()
}
