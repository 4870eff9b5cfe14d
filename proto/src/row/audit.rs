//! Audit records: which user has made which change, and through which interface.

use crate::id::UserId;
use crate::time::TimeMs;

/// The caller and the name of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attribution {
    /// None: the caller used the admin token, or was anonymous.
    pub user: Option<UserId>,
    pub access_key: String,
    /// `S3`, `console`, `admin API` or `admin token`.
    pub via: String,
    pub address: String,
    /// An operation of S3 or a call of the admin API.
    pub action: String,
    pub subject: String,
    /// The session or web identity behind the user. Empty: there is none.
    pub principal: String,
    /// The requested values as a JSON object, without secrets. Empty: none are recorded.
    pub details: String,
    /// The user behind a role session.
    pub assumed_by: Option<UserId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// Counts the records of one group, from 0.
    pub number: u64,
    pub at: TimeMs,
    pub attribution: Attribution,
}

impl Attribution {
    pub fn texts(&self) -> [&str; 7] {
        let Self { access_key, via, address, action, subject, principal, details, .. } = self;
        [access_key, via, address, action, subject, principal, details]
    }

    pub fn text_bytes(&self) -> usize {
        self.texts().iter().map(|text| text.len()).sum()
    }
}
