//! The fields of the entries that sites replicate for shared identities and buckets: their names and their encoding.
//!
//! Sites run different releases, so the name and the encoding of a field never change. A site stores
//! and forwards the fields that it does not know.

use std::collections::{BTreeMap, BTreeSet};

use crate::stored::Stored;

pub const MEMBER: &str = "member";
/// The site mirrors its buckets if all others do. Sites that an earlier release has joined lack the flag.
pub const MIRRORS: &str = "mirrors";
/// The site encrypts all new objects.
pub const ENCRYPTS_ALL: &str = "encrypts all";
/// The names of the site's named encryption keys, one on each line.
pub const KEY_NAMES: &str = "key names";
/// A [`SiteSecret`].
pub const SECRET: &str = "secret";
pub const POLICY: &str = "policy";
/// The epochs of the users that a bucket's policy names, as a JSON object. It is written with the policy.
pub const POLICY_USERS: &str = "users of the policy";
/// The user is a member of `QUARANTINE_GROUP`.
pub const QUARANTINED: &str = "quarantine";
pub const DISABLED: &str = "disabled";
pub const RESTRICTED: &str = "restricted";
pub const ACCOUNT: &str = "SSO account";
pub const QUOTA: &str = "quota";
/// A [`SiteReference`] to the user of a key or bucket.
pub const OWNER: &str = "owner";
/// The expiry, the policy and the description of a key.
pub const LIMITS: &str = "limits";
pub const PROVIDER: &str = "identity provider";
pub const DURATION: &str = "session duration";
pub const PUBLIC_ACCESS: &str = "public access block";
pub const OWNERSHIP: &str = "object ownership";
pub const HAS_ACL: &str = "ACL";
pub const CORS: &str = "CORS";
pub const TAGS: &str = "tags";
pub const WEBSITE: &str = "website";
pub const ENCRYPTION: &str = "encryption";
pub const ENCRYPTION_RULE: &str = "encryption key";
pub const COMPRESSION: &str = "compression";
pub const SHARING: &str = "share settings";
pub const LOCK: &str = "Object Lock";
pub const EXPIRATION: &str = "expiration rules";
pub const RETENTION: &str = "default retention";

// Options of a bucket's entry, which have no counterpart in the bucket.
pub const EXCLUDED: &str = "excluded";
/// The exclusion is the result of a conflict between owners, and no operator has confirmed it.
pub const OWNERS_DIFFERED: &str = "owners differed";
/// The exclusion is the result of a migration into a name that another site uses, and no operator has confirmed it.
pub const WAS_MIGRATED: &str = "was migrated";
/// The permissions of an excluded bucket were in doubt, and no operator has reviewed them.
pub const NEEDS_REVIEW: &str = "needs review";
pub const SHARES_EXPIRATION: &str = "expiration option";
pub const SHARES_RETENTION: &str = "retention option";

/// Each option, and the setting that replicates with it.
pub const OPTIONS: [(&str, &str); 2] =
    [(SHARES_EXPIRATION, EXPIRATION), (SHARES_RETENTION, RETENTION)];

// Events. Their values mean nothing at another site: each new write is one occurrence.
pub const SESSIONS_REVOKED: &str = "sessions revoked";
pub const STATUS_CHANGED: &str = "status changed";
/// For a user, the value is the SSO account at the creation, or a flag once an operator has confirmed that
/// concurrent creations were for one person. For a role, it is a flag if the role inherits no grants.
pub const CREATED: &str = "created";
/// A command has removed all groups of a user, or all grants of a bucket, including unknown ones.
pub const EMPTIED: &str = "emptied";

/// The user was disabled or deleted before it had this entry, at the time of the write's stamp. The value is empty.
pub const LINKS_ENDED: &str = "links ended";

/// The site that the rest of the field's name gives has revoked a share link of the user. The value is empty.
pub const LINK_REVOKED_PREFIX: &str = "link revoked/";

/// The entry of a bucket at the end of the last epoch in which it existed. Later epochs keep it.
pub const PREDECESSOR: &str = "predecessor";
/// The epoch in which a copy of the bucket was last included. Later epochs keep it.
pub const INCLUDED: &str = "included";

// Sets have one field for each element, so that changes of different elements do not conflict. The
// value is the epoch of the group or user that the rest of the field's name refers to.
pub const GROUP_PREFIX: &str = "group/";
pub const TRUST_PREFIX: &str = "trust/";
pub const GRANT_PREFIX: &str = "grant/";

/// The value of a flag that is set.
const SET: &[u8] = &[1];

/// The values of a subject's fields. An absent field is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields(pub BTreeMap<String, Vec<u8>>);

/// A secret. In the tables, it is encrypted with `secrets.key` for `purpose`. Between sites, only the
/// message around it is encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteSecret {
    pub purpose: String,
    pub bytes: Vec<u8>,
}

/// A user, and not a later one with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteReference {
    pub name: String,
    pub epoch: u64,
}

impl Fields {
    pub fn get(&self, field: &str) -> &[u8] {
        self.0.get(field).map_or(&[], Vec::as_slice)
    }

    pub fn is_set(&self, field: &str) -> bool {
        !self.get(field).is_empty()
    }

    pub fn text(&self, field: &str) -> String {
        String::from_utf8_lossy(self.get(field)).into_owned()
    }

    pub fn decoded<T: Stored>(&self, field: &str) -> Option<T> {
        T::decode(self.get(field)).ok()
    }

    /// The elements of a set, each with its epoch.
    pub fn elements<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, u64)> {
        self.0.iter().filter_map(move |(field, value)| {
            Some((field.strip_prefix(prefix)?, to_number(value)?))
        })
    }

    pub fn set(&mut self, field: &str, value: Vec<u8>) {
        self.0.insert(field.to_owned(), value);
    }

    pub fn set_flag(&mut self, field: &str, is_set: bool) {
        self.set(field, flag(is_set));
    }

    pub fn set_number(&mut self, field: &str, number: u64) {
        self.set(field, number.to_be_bytes().to_vec());
    }

    /// Stores a row. The default is the empty value.
    pub fn set_row<T: Stored + Default + PartialEq>(&mut self, field: &str, row: &T) {
        self.set(field, encoded(row));
    }

    pub fn agrees(&self, other: &Self, field: &str) -> bool {
        comparable(field, self.get(field)) == comparable(field, other.get(field))
    }

    /// The settings in which two copies of a subject differ. Events and options are not settings.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<&'a str> {
        let all: BTreeSet<&str> = self.0.keys().chain(other.0.keys()).map(String::as_str).collect();
        let settings = all.into_iter().filter(|field| !is_event(field) && !is_optional(field));
        settings.filter(|field| !self.agrees(other, field)).collect()
    }
}

pub fn flag(is_set: bool) -> Vec<u8> {
    if is_set { SET.to_vec() } else { Vec::new() }
}

pub fn to_number(value: &[u8]) -> Option<u64> {
    value.try_into().ok().map(u64::from_be_bytes)
}

/// Whether the field records a write, so that different values are no conflict.
pub fn is_event(field: &str) -> bool {
    [SESSIONS_REVOKED, STATUS_CHANGED, LINKS_ENDED, CREATED, EMPTIED, POLICY_USERS].contains(&field)
        || field.starts_with(LINK_REVOKED_PREFIX)
        || outlasts_epoch(field)
}

pub fn link_revoked_at(site: &str) -> String {
    format!("{LINK_REVOKED_PREFIX}{site}")
}

pub fn outlasts_epoch(field: &str) -> bool {
    [PREDECESSOR, INCLUDED].contains(&field)
}

/// Whether the field is an option of a bucket's entry, or replicates only with such an option.
pub fn is_optional(field: &str) -> bool {
    [EXCLUDED, SHARES_EXPIRATION, SHARES_RETENTION, EXPIRATION, RETENTION].contains(&field)
}

/// Whether the field of a bucket decides who may use it, so that `resolve` takes the strictest value.
pub fn controls_access(field: &str) -> bool {
    [POLICY, PUBLIC_ACCESS, OWNERSHIP, WEBSITE, SHARING].contains(&field) || is_element(field)
}

pub fn is_element(field: &str) -> bool {
    [GROUP_PREFIX, TRUST_PREFIX, GRANT_PREFIX].iter().any(|prefix| field.starts_with(prefix))
}

/// A value without epochs, which a joining site does not know yet.
pub fn comparable(field: &str, value: &[u8]) -> Vec<u8> {
    if is_element(field) {
        return flag(!value.is_empty());
    }
    if field == OWNER {
        return SiteReference::decode(value).unwrap_or_default().name.into_bytes();
    }
    value.to_vec()
}

pub fn encoded<T: Stored + Default + PartialEq>(row: &T) -> Vec<u8> {
    if *row == T::default() { Vec::new() } else { row.encode() }
}
