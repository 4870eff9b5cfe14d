//! The *subject* of an entry in site replication: the identity, bucket or site that the entry describes.

use std::fmt;

use crate::row::identity::SsoAccount;

/// A subject refers only to subjects of earlier kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum SubjectKind {
    Member = 1,
    Group = 2,
    User = 3,
    Key = 4,
    Role = 5,
    Bucket = 6,
    /// The SSO account of a deleted user. Its entry exists while the account is blocked.
    BlockedAccount = 7,
}

/// Subjects are identified by name, since IDs differ between sites.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub kind: SubjectKind,
    pub name: String,
}

impl SubjectKind {
    pub fn named(self, name: &str) -> Subject {
        Subject { kind: self, name: name.to_owned() }
    }
}

impl Subject {
    pub fn of_account(SsoAccount { issuer, subject }: &SsoAccount) -> Self {
        SubjectKind::BlockedAccount.named(&format!("{issuer}\0{subject}"))
    }

    /// The inverse of [`Self::of_account`].
    pub fn account(&self) -> Option<SsoAccount> {
        let parts = self.name.split_once('\0').filter(|_| self.kind == SubjectKind::BlockedAccount);
        let (issuer, subject) = parts?;
        Some(SsoAccount { issuer: issuer.to_owned(), subject: subject.to_owned() })
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            SubjectKind::Member => "site",
            SubjectKind::Group => "group",
            SubjectKind::User => "user",
            SubjectKind::Key => "access key",
            SubjectKind::Role => "role",
            SubjectKind::Bucket => "bucket",
            SubjectKind::BlockedAccount => "SSO account",
        };
        write!(formatter, "{kind} {}", self.name.replace('\0', " "))
    }
}
