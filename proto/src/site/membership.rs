//! The membership of site replication: the sites, this cluster's own state as a site, and how far each pair of sites
//! has exchanged changes.

use xxhash_rust::xxh3::xxh3_64;

use crate::id::ClusterId;
use crate::row::{replication, role};
use crate::site::digest::Agreement;
use crate::site::entry::{INVITATION_USER, SiteEntry};
use crate::site::field::{self, SiteSecret};
use crate::site::subject::SubjectKind;
use crate::stored::Stored;
use crate::time::TimeMs;

/// The description of a site token from below command level 23.
pub const TOKEN_OF_UNKNOWN_CREATOR: &str = "site token";

/// The local user without keys who owns a restored bucket while its real owner is in doubt.
pub const REVIEW_USER: &str = "remote@+review";

/// The start of the access key of a site. No generated key contains the letter I.
pub const KEY_PREFIX: &str = "VTSITE";

/// The start of an access key that no cluster has. Its refusal tells which cluster a URL leads to.
pub const PROBE_PREFIX: &str = "VTSITEPROBE";

/// The message with which a site refuses the key of a site that it has removed. Other releases compare it.
pub const REMOVED_MESSAGE: &str = "The site with this access key has been removed.";

/// A site, as all sites know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteMember {
    pub name: String,
    pub cluster: ClusterId,
    pub url: String,
    /// Certificates that are trusted for it, as PEM. Empty: those of the system.
    pub authority: String,
    /// The key with which it signs at all other sites, with another secret at each. No other key may read
    /// or change identities.
    pub access_key: String,
    /// It was admitted, but has not committed its join. No bucket replicates to it.
    pub is_pending: bool,
    /// The access key of the token that has admitted a pending site. Its own key ends with that token.
    pub token: String,
    /// Each other site derives the secrets of the pair from this and its own private key.
    pub public_key: Vec<u8>,
}

/// This cluster's own row. Without it, the cluster is not a site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteMembership {
    pub name: String,
    pub access_key: String,
    pub joined_at: TimeMs,
    pub phase: JoinPhase,
    /// The sequence number of the latest change of an entry.
    pub sequence: u64,
    pub peers: Vec<PeerProgress>,
    /// The cluster was restored, and no remote has been resumed since. It may be a test copy, which must
    /// not acknowledge changes for the real site.
    pub is_restored: bool,
    /// Encrypted by `secrets.key`. It never leaves this site.
    pub encrypted_private_key: Vec<u8>,
    /// The site had no objects at its join, or was restored, and has not received all objects and changes of the
    /// other sites since. It takes no clients.
    pub is_filling: bool,
    /// The access keys of the sites that were removed last, so that one which returns can be told.
    pub removed_keys: Vec<String>,
    /// The site that has removed this one while it was unreachable. Empty: none is known to have.
    pub removed_by: String,
    /// A random number that changes whenever a node starts, as all do after a rollback. 0: none has since the join.
    pub start: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JoinPhase {
    /// It reads the entries of another site, from which it learns the epochs of common subjects.
    Receiving,
    /// It creates entries for the subjects that only it has.
    Publishing,
    Joined,
}

/// How far this site and another have read each other's changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerProgress {
    /// The access key of the other site. A site that joins again has a new one, and so starts from 0.
    pub access_key: String,
    /// In the other site's sequence.
    pub pulled: u64,
    /// In this site's sequence.
    pub acknowledged: u64,
    pub agreement: Agreement,
}

/// The answer to every query about sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteView {
    pub membership: Option<SiteMembership>,
    pub entries: Vec<SiteEntry>,
}

impl SiteMembership {
    /// Why a removed site takes no clients.
    pub fn removal(&self) -> Option<String> {
        (!self.removed_by.is_empty()).then(|| {
            format!(
                "{} has removed this site, so it receives no writes and no revocations: keep clients away, and run `vaultaire site leave --force` here",
                self.removed_by
            )
        })
    }

    pub fn progress(&self, access_key: &str) -> PeerProgress {
        let found = self.peers.iter().find(|peer| peer.access_key == access_key);
        found.cloned().unwrap_or_default()
    }
}

impl SiteEntry {
    /// The site that this entry describes, unless it was removed.
    pub fn member(&self) -> Option<SiteMember> {
        let is_member = self.subject.kind == SubjectKind::Member && self.exists();
        SiteMember::decode(&self.value(field::MEMBER)).ok().filter(|_| is_member)
    }

    /// The named encryption keys of the site that this entry describes. An earlier release publishes none.
    pub fn key_names(&self) -> Vec<String> {
        String::from_utf8_lossy(&self.value(field::KEY_NAMES)).lines().map(str::to_owned).collect()
    }

    pub fn secret(&self) -> Option<SiteSecret> {
        SiteSecret::decode(&self.value(field::SECRET)).ok()
    }
}

/// Whether all sites have agreed to mirror their buckets. `entries` are those of the sites.
pub fn is_mirroring(entries: &[SiteEntry]) -> bool {
    let is_joined = |entry: &&SiteEntry| entry.member().is_some_and(|site| !site.is_pending);
    let mut joined = entries.iter().filter(is_joined).peekable();

    joined.peek().is_some() && joined.all(|entry| entry.is_set(field::MIRRORS))
}

/// Whether each site has its own user of this name: another region signs as it, or a role acts as it.
pub fn is_local_user(name: &str) -> bool {
    let is_remote = name.starts_with(replication::USER_PREFIX) && name != INVITATION_USER;
    is_remote || role::of_user(name).is_some()
}

/// The message with which a cluster refuses a probe. Only a caller who knows the cluster's ID learns
/// anything from it.
pub fn probe_refusal(cluster: ClusterId, access_key: &str) -> String {
    let fingerprint = xxh3_64(&[cluster.0.as_slice(), access_key.as_bytes()].concat());
    format!("The access key does not exist in the cluster with the fingerprint {fingerprint:016x}.")
}
