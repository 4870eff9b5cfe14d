//! The *guards* of an object version: its access control list (ACL), its Object Lock retention and legal hold, and
//! its encryption.

use crate::id::UserId;
use crate::time::TimeMs;

/// The grantee of an ACL entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grantee {
    User(UserId),
    /// All callers, including anonymous ones.
    Everyone,
    /// Every user of the cluster.
    Signers,
}

/// The permissions of S3's access control lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Read,
    Write,
    ReadAcl,
    WriteAcl,
    FullControl,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub grantee: Grantee,
    pub permission: Permission,
}

/// The access control list of a bucket or an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    pub grants: Vec<Grant>,
}

impl Acl {
    /// The most grants in one list, as at AWS.
    pub const GRANTS_MAX: usize = 100;

    /// The default ACL: the owner has full control.
    pub fn private(owner: UserId) -> Self {
        let (grantee, permission) = (Grantee::User(owner), Permission::FullControl);
        Self { grants: vec![Grant { grantee, permission }] }
    }

    /// Whether it gives something to everyone, or to every user of the cluster.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|grant| !matches!(grant.grantee, Grantee::User(_)))
    }
}

/// Who may end a retention early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionMode {
    /// A caller with the permission to bypass GOVERNANCE retention.
    Governance,
    /// Nobody.
    Compliance,
}

/// Until when a version cannot be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub mode: RetentionMode,
    pub until: TimeMs,
}

impl Retention {
    /// Whether it lasts at least as long as the other one, in a mode that is at least as strict.
    pub fn covers(self, other: Self) -> bool {
        self.until >= other.until
            && (self.mode == RetentionMode::Compliance || other.mode == RetentionMode::Governance)
    }
}

/// The kind of key with which an object is encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// A key of the cluster's key ring (SSE-S3).
    Cluster,
    /// A key that clients send with every request (SSE-C). The cluster stores only this proof.
    Customer(KeyProof),
    /// A key that the client has named by this ID (SSE-KMS). The number 0 means a key of the key ring. `context` is
    /// the encryption context in base64, or empty.
    Named { id: String, number: u32, context: String },
}

/// Tells whether a request has the key that an object was encrypted with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyProof {
    pub salt: Vec<u8>,
    /// The digest of the salt under the key.
    pub digest: Vec<u8>,
}

/// The ACL, the locks and the encryption of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guards {
    /// None: the owner has full control, and nobody else has access.
    pub acl: Option<Acl>,
    pub retention: Option<Retention>,
    pub legal_hold: bool,
    pub encryption: Option<Encryption>,
}

impl Guards {
    /// Empty: the object has none.
    pub fn encryption_context(&self) -> &str {
        match &self.encryption {
            Some(Encryption::Named { context, .. }) => context,
            Some(Encryption::Cluster | Encryption::Customer(_)) | None => "",
        }
    }
}
