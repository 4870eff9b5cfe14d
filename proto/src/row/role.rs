//! Roles, and the temporary access keys that STS gives out.

use crate::id::UserId;
use crate::row::endpoint::EndpointOptions;
use crate::time::TimeMs;

/// A role acts as the user of its name with this in front. No other user's name has a slash.
pub const USER_PREFIX: &str = "role/";

/// The prefix of the IDs of temporary keys. A long-term key whose ID an operator has chosen may have it too.
pub const SESSION_PREFIX: &str = "VS";

/// Permissions that other users may assume temporarily. The role's policy is that of its user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub name: String,
    /// Only `apply` sets it. The user outlives the role, since it may own buckets. A later role of
    /// this name gets a new one.
    pub user: UserId,
    /// The names of the users that may assume it.
    pub trusted_users: Vec<String>,
    pub trusted_tokens: Option<TrustedTokens>,
    pub duration_max_s: u32,
}

/// The tokens of an OpenID Connect provider that may assume a role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedTokens {
    /// As the claim `iss` has it.
    pub issuer: String,
    pub audience: String,
    /// Patterns with `*` and `?`, of which the claim `sub` must match one.
    pub subjects: Vec<String>,
    /// Certificates that are trusted for the provider, as PEM. Empty: those of the system.
    pub authority: String,
    /// The bearer token for the provider's discovery document and keys. Empty: none is sent.
    pub encrypted_token: Vec<u8>,
    /// A JSON Web Key Set that replaces discovery. Empty: the provider is asked.
    pub key_set: String,
    pub endpoint: EndpointOptions,
}

/// What makes an access key a temporary one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Session {
    /// As the client called it.
    pub name: String,
    /// Requests must send it along.
    pub token: String,
    pub expires: TimeMs,
    /// The session may do only what this allows too. Empty: all that its user may.
    pub policy: String,
    /// The long-term access key that requested the session, which ends with that key. Empty: a web identity did.
    pub issuer: String,
    /// Its place in the log. Only `apply` sets it.
    pub issued: u64,
    /// Tells the issuer from a later key with its id. Only `apply` sets it.
    pub issuer_digest: u64,
    /// The claims `iss` and `sub` of the web identity behind it. Empty: there is none.
    pub web_issuer: String,
    pub web_subject: String,
    /// The user who assumed the role. The role session ends with that user's sessions. 0: none did, or an
    /// earlier release has recorded only `issuer`.
    pub assumed_by: UserId,
    /// The name of the user who assumed the role. Empty: none did, or the session began before level 23.
    pub caller: String,
}

impl Session {
    pub fn assuming_user(&self) -> Option<UserId> {
        (self.assumed_by != UserId::default()).then_some(self.assumed_by)
    }
}

/// The name of the role that a user stands for.
pub fn of_user(name: &str) -> Option<&str> {
    name.strip_prefix(USER_PREFIX)
}
