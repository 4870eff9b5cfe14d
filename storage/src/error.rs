//! Every way in which storing or reading bytes can fail. The router and the node map these variants
//! to HTTP and gRPC codes.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use vaultaire_proto::{BackendId, BackendKey};

use crate::failure::Failure;

/// The cause beneath an error, whatever library it came from.
pub type Source = Box<dyn std::error::Error + Send + Sync>;

/// How long a backend is avoided after it reaches a usage limit set by its owner. Daily limits reset at
/// midnight, and an owner who raises a limit expects writes to resume soon.
const LIMIT_PAUSE: Duration = Duration::from_secs(600);

/// What went wrong, with what, and what to do next.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The backend reported that it has no blob at this key. Never used for any other failure.
    #[error("backend {backend} has no blob at {key}; resolve the object's placement again")]
    NotFound { backend: BackendId, key: BackendKey },
    /// The key of a write is taken. Keys are write-once, so nothing was changed.
    #[error("backend {backend} already has a blob at {key}; write under a fresh key")]
    AlreadyExists { backend: BackendId, key: BackendKey },
    #[error(
        "range {start}..{end} holds no byte of a blob of {size_bytes} bytes; ask within 0..{size_bytes}"
    )]
    RangeNotSatisfiable { start: u64, end: u64, size_bytes: u64 },
    /// The body is shorter or longer than announced. Nothing was stored.
    #[error(
        "the body for {key} has {received_bytes} bytes where {expected_bytes} were announced; send it again"
    )]
    WrongSize { key: BackendKey, expected_bytes: u64, received_bytes: u64 },
    /// The stream that feeds a write failed, since the sender went away. Nothing was stored.
    #[error("the body could not be read to its end; send it again")]
    Body { source: Source },
    /// The body does not have the checksum that its sender gave. Nothing was stored.
    #[error("the body does not match its {algorithm}; send it again")]
    ChecksumMismatch { algorithm: &'static str },
    /// Stored bytes are not what was written.
    #[error("{subject} is corrupt: {reason}; read another copy and repair this one")]
    Corrupt { subject: String, reason: String },
    /// No space or quota is left. What had been written of the blob was removed.
    #[error("backend {backend} was full when it tried to {operation}; free space or add a backend")]
    Full { backend: BackendId, operation: &'static str, source: io::Error },
    #[error("{place} should hold {expected} but holds {found}: {advice}")]
    IdentityMismatch { place: String, expected: String, found: String, advice: &'static str },
    /// The cluster was recovered without this node, from a backup or from another node's metadata, and now owns
    /// the location. Equal generations mean that two nodes were recovered separately.
    #[error("{place} belongs to {}", successor(.found, .ours))]
    Superseded { place: String, found: u32, ours: u32 },
    #[error("{place} has no identity file, although {reason}: {advice}")]
    IdentityMissing { place: String, reason: &'static str, advice: String },
    #[error(
        "{place} has format version {found}, this release reads up to {supported}; start the newer release"
    )]
    FormatTooNew { place: String, found: u32, supported: u32 },
    #[error("{path} is in use by another process; stop it or choose another path")]
    InUse { path: PathBuf },
    #[error(
        "{path} was removed, replaced or mounted again while the node was running; restart the node"
    )]
    Replaced { path: PathBuf },
    /// The backend refused our credentials, or we lack the permissions.
    #[error(
        "backend {backend} denied {operation} of {subject} ({answer}); check its credentials and permissions, and restart the node if you change its configured key"
    )]
    Denied {
        backend: BackendId,
        operation: &'static str,
        subject: String,
        answer: String,
        source: Source,
    },
    /// A storage or request limit set by the owner of the account or bucket was reached. Nothing was written.
    #[error(
        "backend {backend} refuses to {operation} {subject}, since a limit of its account or \
         bucket is reached ({answer}); raise the limit at the provider, free space there, or wait \
         until a daily limit resets"
    )]
    LimitReached { backend: BackendId, operation: &'static str, subject: String, answer: String },
    /// The blob is in an archive, from which it must be restored before it can be read.
    #[error(
        "{key} of backend {backend} is in an archive (InvalidObjectState) and must be restored before it can be read; if no storage \
         class of the backend says so, a lifecycle rule of the bucket has moved it there: remove that"
    )]
    Archived { backend: BackendId, key: BackendKey },
    /// The backend cannot serve now; the operation had no effect, or none that matters.
    #[error(
        "backend {backend} could not {operation} {subject}; retry later or read another copy{}",
        connection_failure(.source)
    )]
    Unavailable { backend: BackendId, operation: &'static str, subject: String, source: Source },
    /// The effect of a write is not known. The key must not be used again. The cleanup of its write epoch
    /// deletes anything that was stored.
    #[error(
        "backend {backend} gave no definite answer to {operation} of {key}; write under a fresh key{}",
        connection_failure(.source)
    )]
    OutcomeUnknown { backend: BackendId, operation: &'static str, key: BackendKey, source: Source },
    #[error("backend {backend} does not support {operation}; choose another backend for it")]
    Unsupported { backend: BackendId, operation: &'static str },
    /// A registry was asked for a backend that nobody configured.
    #[error("there is no backend {name}; list them with `vaultaire backend list`")]
    UnknownBackend { name: String },
    #[error("backend {name}: {reason}")]
    Config { name: String, reason: String },
    /// The operating system refused a file operation.
    #[error("backend {backend} failed to {operation} {subject}; check the disk and its mount")]
    Io { backend: BackendId, operation: &'static str, subject: String, source: io::Error },
    /// The process is stopping, or the caller gave up; the operation did not happen.
    #[error("{operation} was stopped before it finished; retry on a running node")]
    Stopped { operation: &'static str },
}

/// The reason in parentheses, if no connection could be made. Other causes may contain a signed URL.
fn connection_failure(source: &Source) -> String {
    match Failure::among_causes(&**source) {
        Some(Failure::Misconfigured(why) | Failure::NotConnected(why)) => format!(" ({why})"),
        _ => String::new(),
    }
}

/// Describes the cluster that now owns a location, and what to do with the superseded node.
fn successor(found: &u32, ours: &u32) -> String {
    const JOIN: &str = "join it as a new node, with a new directory for `data_dir`";
    match found == ours {
        true => format!(
            "another survivor: two nodes were recovered separately after the same failure, each \
             as generation {ours} of the cluster, and only one can continue; stop this one, keep \
             its `data_dir` as long as it may have objects that the other lacks, and to use this \
             machine again, {JOIN}"
        ),
        false => format!(
            "generation {found} of the cluster, and this node is of generation {ours}: the \
             cluster was recovered without it; to use this machine again, {JOIN}. If this machine \
             was the only node, run `vaultaire cluster restore` instead"
        ),
    }
}

/// What a caller should do about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// The blob is not there: resolve the placement again.
    Missing,
    /// The key is taken: a fresh key is needed.
    Conflict,
    /// The request itself is wrong; repeating it is useless.
    Request,
    /// Another attempt, copy or time may succeed; nothing was written.
    Transient,
    /// A write may or may not have happened.
    Unknown,
    /// An operator must act: space, permissions, identity, configuration.
    Operator,
    /// The stored bytes are wrong.
    Corrupt,
    /// The bytes are safe, and cannot be read now.
    Archived,
}

impl Error {
    pub fn class(&self) -> Class {
        match self {
            Self::NotFound { .. } => Class::Missing,
            Self::AlreadyExists { .. } => Class::Conflict,
            Self::RangeNotSatisfiable { .. }
            | Self::WrongSize { .. }
            | Self::Body { .. }
            | Self::ChecksumMismatch { .. }
            | Self::Unsupported { .. }
            | Self::UnknownBackend { .. } => Class::Request,
            Self::Unavailable { .. }
            | Self::LimitReached { .. }
            | Self::Stopped { .. }
            | Self::Io { .. } => Class::Transient,
            Self::OutcomeUnknown { .. } => Class::Unknown,
            Self::Full { .. }
            | Self::IdentityMismatch { .. }
            | Self::Superseded { .. }
            | Self::IdentityMissing { .. }
            | Self::FormatTooNew { .. }
            | Self::InUse { .. }
            | Self::Replaced { .. }
            | Self::Denied { .. }
            | Self::Config { .. } => Class::Operator,
            Self::Corrupt { .. } => Class::Corrupt,
            Self::Archived { .. } => Class::Archived,
        }
    }

    /// Whether the backend reported that there is no such blob.
    pub fn is_not_found(&self) -> bool {
        self.class() == Class::Missing
    }

    /// How long another attempt at the same backend is useless, where that is known.
    pub fn pause(&self) -> Option<Duration> {
        match self {
            Self::LimitReached { .. } => Some(LIMIT_PAUSE),
            _ => None,
        }
    }

    /// A failed file operation; a full disk has its own variant.
    pub(crate) fn file(
        backend: BackendId,
        operation: &'static str,
        subject: impl ToString,
        source: io::Error,
    ) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                // This message has no subject.
                Self::Full { backend, operation: operation.trim_end_matches(" to"), source }
            }
            _ => Self::Io { backend, operation, subject: subject.to_string(), source },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_from_a_broken_one() {
        let full = Error::file(BackendId(1), "write", "x", io::Error::from_raw_os_error(28));
        assert!(matches!(full, Error::Full { .. }), "ENOSPC: {full:?}");
        let quota = Error::file(BackendId(1), "write", "x", io::Error::from_raw_os_error(122));
        assert!(matches!(quota, Error::Full { .. }), "EDQUOT: {quota:?}");
        let broken = Error::file(BackendId(1), "write", "x", io::Error::from_raw_os_error(5));
        assert!(matches!(broken, Error::Io { .. }), "EIO: {broken:?}");
        assert_eq!(full.class(), Class::Operator);
    }

    #[test]
    fn only_a_missing_blob_is_not_found() {
        let key = BackendKey::parse("w/x").unwrap();
        assert!(Error::NotFound { backend: BackendId(1), key }.is_not_found());
        let missing_file = io::Error::from(io::ErrorKind::NotFound);
        assert!(!Error::file(BackendId(1), "open", "x", missing_file).is_not_found());
    }
}
