//! Converts errors of the lower layers to S3 errors. Each rejection and error class is matched by
//! name, so that a new one cannot be forgotten.

use http::StatusCode;
use s3s::StdError;
use vaultaire_proto::{CatalogError, Rejection};
use vaultaire_storage::error::{Class, Error as StorageError};

use super::Error;
use super::code::Code;

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        let mut error = Self::of_rejection(rejection);
        error.0.rejection = Some(rejection);
        error
    }
}

impl Error {
    fn of_rejection(rejection: Rejection) -> Self {
        match rejection {
            Rejection::BucketAlreadyExists => Self::new(Code::BucketAlreadyExists),
            Rejection::BucketAlreadyOwnedByYou => Self::new(Code::BucketAlreadyOwnedByYou),
            Rejection::NoSuchBucket => Self::new(Code::NoSuchBucket),
            Rejection::BucketNotEmpty => Self::new(Code::BucketNotEmpty),
            Rejection::OperationAborted => Self::new(Code::OperationAborted),
            Rejection::NoSuchKey => Self::new(Code::NoSuchKey),
            Rejection::NoSuchVersion => Self::new(Code::NoSuchVersion),
            Rejection::MethodNotAllowed => Self::new(Code::MethodNotAllowed),
            Rejection::NoSuchUpload => Self::new(Code::NoSuchUpload),
            Rejection::PreconditionFailed => Self::new(Code::PreconditionFailed),
            Rejection::InvalidPart => Self::new(Code::InvalidPart),
            Rejection::InvalidPartOrder => Self::new(Code::InvalidPartOrder),
            Rejection::EntityTooSmall => Self::new(Code::EntityTooSmall),
            Rejection::EntityTooLarge => Self::new(Code::EntityTooLarge),
            Rejection::BadDigest => Self::new(Code::BadDigest),
            Rejection::QuotaExceeded => Self::new(Code::QuotaExceeded),
            Rejection::NotArchived => Self::with(
                Code::InvalidObjectState,
                "Restore is not allowed for the object's current storage class: it can be read at once.",
            ),
            Rejection::RestoreUnderway => Self::new(Code::RestoreAlreadyInProgress),
            Rejection::NoSuchWebhook => Self::with(
                Code::InvalidArgument,
                "Unable to validate the following destination configurations: there is no such webhook.",
            ),
            Rejection::NoSuchRemote => Self::with(
                Code::InvalidArgument,
                "The role does not name a remote of this cluster.",
            ),
            // Terraform matches this exact message, and retries until it no longer appears.
            Rejection::Unversioned => Self::with(
                Code::InvalidRequest,
                "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
            ),
            Rejection::Replicating => Self::with(
                Code::InvalidBucketState,
                "A replication configuration is present on this bucket, so you cannot change the versioning state. To change the versioning state, first delete the replication configuration. A bucket that sites share must also be excluded from site replication.",
            ),
            Rejection::OtherVersion => Self::with(
                Code::InvalidArgument,
                "The key has another version with this id, or another null version. Compare the two, delete \
                 only the one that you do not need, and run `vaultaire replication retry`.",
            ),
            Rejection::Superseded => {
                Self::slow_down("The object has changed meanwhile; try again.")
            }
            Rejection::ObjectLocked => Self::with(
                Code::AccessDenied,
                "Access Denied because object protected by object lock.",
            ),
            Rejection::NoSuchUser | Rejection::NoSuchAccessKey => {
                Self::new(Code::InvalidAccessKeyId)
            }
            Rejection::NoSuchShare | Rejection::TooManyShares | Rejection::WebhookNameTaken => {
                Self::new(Code::InternalError)
            }
            Rejection::RevisionMismatch => Self::with(
                Code::PreconditionFailed,
                "The bucket's configuration has changed since it was read; reload it and try again.",
            ),
            // A session of a deleted user's SSO account is rejected in the same way.
            Rejection::UserDisabled => Self::with(
                Code::AccessDenied,
                "Access Denied: the user is disabled or deleted; an administrator can run `vaultaire user enable`, \
                 or `vaultaire user link` for the SSO account of a deleted user.",
            ),
            Rejection::UserDeleted
            | Rejection::OwnUser
            | Rejection::WiderThanCaller
            | Rejection::SharingDisabled
            | Rejection::ShareTooLong => {
                Self::with(Code::AccessDenied, format!("Access Denied: {rejection}."))
            }
            Rejection::NoSuchInventory => Self::new(Code::NoSuchConfiguration),
            Rejection::TooManyLinks => Self::with(Code::TooManyBuckets, rejection.to_string()),
            Rejection::TooManyInventories => {
                Self::with(Code::TooManyConfigurations, rejection.to_string())
            }
            Rejection::NoSuchRole => Self::with(Code::AccessDenied, "The role was deleted."),
            Rejection::TooManySessions => Self::slow_down(
                "There are too many sessions that have not expired; use each for longer, or ask for shorter ones.",
            ),
            Rejection::Adopted | Rejection::NotAdopted | Rejection::Owned => {
                Self::with(Code::InvalidBucketState, rejection.to_string())
            }
            Rejection::NoSuchNamedKey => {
                no_such_named_key("of this name; `vaultaire encryption key list` shows all")
            }
            Rejection::StaleConfig | Rejection::ConfigAhead => Self::slow_down(
                "The object or its bucket's configuration is changing; try again in a second.",
            ),
            Rejection::EpochClosed => {
                Self::slow_down("The upload took too long to be committed; send it again.")
            }
            Rejection::Expired => {
                Self::slow_down("The request waited too long and changed nothing; send it again.")
            }
            Rejection::LateAttempt => Self::slow_down(
                "A later attempt of this request has already arrived, so this one changed nothing; \
                 send it again if it is a new request.",
            ),
            Rejection::Unknown => Self::new(Code::ServiceUnavailable).retry_later(),
            Rejection::NotInitialised => {
                Self::slow_down("The cluster is being set up; try again in a second.")
            }
            Rejection::AlreadyInitialised
            | Rejection::AlreadyExists
            | Rejection::NoSuchBackend
            | Rejection::NoSuchEpoch
            | Rejection::NoSuchNode
            | Rejection::NoSuchGroup
            | Rejection::GroupNotEmpty
            | Rejection::WebhookInUse
            | Rejection::NotDue
            | Rejection::NodeRemoved
            | Rejection::InvalidToken
            | Rejection::TokenUsed
            | Rejection::MembershipChanging
            | Rejection::LastVoter
            | Rejection::RemoteInUse
            | Rejection::RoleAndRemote
            | Rejection::NamedKeyInUse
            | Rejection::WrongBackendState
            | Rejection::NotTiered
            | Rejection::OverBudget
            | Rejection::UserOwnsBuckets
            | Rejection::TooManyKeys
            | Rejection::AccountLinked
            | Rejection::UnknownBytes
            | Rejection::Malformed => internal(&rejection),
        }
    }
}

impl From<CatalogError> for Error {
    fn from(error: CatalogError) -> Self {
        let mut mapped = match error {
            CatalogError::NoLeader { .. } => {
                Self::slow_down("The cluster is electing a leader; try again in a second.")
            }
            CatalogError::Busy { .. } => {
                Self::slow_down("Too many writes are queued; reduce your request rate.")
            }
            CatalogError::OutcomeUnknown { .. } => {
                Self::new(Code::ServiceUnavailable).retry_later()
            }
            CatalogError::Stopped => {
                Self::slow_down("The node is shutting down; send the request to another one.")
            }
            CatalogError::WrongAnswer { .. } => internal(&error),
            CatalogError::Unsupported => Self::slow_down(
                "Not every node of the cluster runs a release that can do this; try again after the upgrade.",
            ),
        };

        mapped.0.is_from_catalog = true;
        mapped
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Self {
        match &error {
            StorageError::Full { .. } => {
                tracing::error!(%error, "a backend is full");
                // The next attempt goes to another backend, if any has room.
                return Self::slow_down(
                    "A disk became full during this request, and nothing was stored; send it again.",
                );
            }
            // An object is stored there, so the backend exists: its disk is not mounted, or this
            // node's configuration lacks it.
            StorageError::UnknownBackend { .. } => {
                tracing::error!(%error, "a backend that holds objects is not open on this node");
                return Self::slow_down(
                    "The storage that holds this object cannot be reached from this node; try \
                     again later, and check `vaultaire backend list`.",
                );
            }
            StorageError::WrongSize { .. } => return Self::new(Code::IncompleteBody),
            StorageError::ChecksumMismatch { .. } => return Self::new(Code::BadDigest),
            StorageError::Body { source } => return Self::from_body(source.as_ref()),
            _ => {}
        }
        match error.class() {
            Class::Transient | Class::Unknown => {
                tracing::warn!(%error, "a backend failed");
                Self::slow_down("The storage backend is not responding; try again in a second.")
            }
            Class::Archived => {
                tracing::warn!(%error, "an object is in an archive");
                Self::new(Code::InvalidObjectState)
            }
            // Health names the cause. A retry may reach another backend, or a node with working credentials.
            Class::Operator => {
                tracing::error!(%error, "a backend refuses requests");
                Self::slow_down(
                    "The storage backend is not available; try again later, and check `vaultaire info`.",
                )
            }
            Class::Missing | Class::Conflict | Class::Request | Class::Corrupt => internal(&error),
        }
    }
}

impl From<s3s::xml::SerError> for Error {
    fn from(error: s3s::xml::SerError) -> Self {
        internal(&error)
    }
}

impl Error {
    /// The error for a request body that broke off. s3s keeps its error types private, so they are
    /// recognised by their text.
    pub fn from_body(source: &(dyn std::error::Error + 'static)) -> Self {
        // Streams of this crate fail with S3 errors.
        if let Some(error) = source.downcast_ref::<Self>() {
            return error.clone();
        }
        let text = source.to_string();
        if text.contains("Sha256Mismatch") {
            Self::new(Code::XAmzContentSHA256Mismatch)
        } else if text.contains("SignatureMismatch") {
            Self::new(Code::SignatureDoesNotMatch)
        } else if text.contains("FormatError")
            || text.contains("TooLarge")
            || text.contains("TooMany")
        {
            Self::with(Code::InvalidRequest, "The aws-chunked framing of the body is malformed.")
        } else {
            tracing::debug!(error = text, "the request body was interrupted");
            Self::new(Code::IncompleteBody)
        }
    }

    /// The error for an invalid header, field or parameter.
    pub fn argument(name: &'static str, why: impl std::fmt::Display) -> Self {
        Self::with(Code::InvalidArgument, format!("{name}: {why}")).detail("ArgumentName", name)
    }
}

/// An error that should be impossible. The client only learns that it is internal.
pub(crate) fn internal(cause: &(dyn std::error::Error + 'static)) -> Error {
    tracing::error!(error = %cause, "internal error");
    Error::new(Code::InternalError)
}

/// The error for an answer of the catalog that does not fit the query.
pub(crate) fn unexpected(asked: &'static str) -> Error {
    tracing::error!(asked, "unexpected type of metadata response");
    Error::new(Code::InternalError)
}

/// Boxes an error for the streams of s3s.
pub(crate) fn boxed(error: Error) -> StdError {
    Box::new(error)
}

/// Like S3, this returns the error code of the key management service with the prefix `KMS.`.
pub fn no_such_named_key(what: &str) -> Error {
    let message = format!("There is no key {what}.");
    Error::foreign("KMS.NotFoundException", StatusCode::BAD_REQUEST, Some(message))
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::{BackendId, GroupId};

    use super::*;

    #[test]
    fn a_full_disk_is_clear() {
        let source = std::io::Error::from(std::io::ErrorKind::StorageFull);
        let full = StorageError::Full { backend: BackendId(1), operation: "write", source };
        let error = Error::from(full);
        assert_eq!(error.status(), StatusCode::SERVICE_UNAVAILABLE, "SDKs repeat it");
        assert!(error.message().contains("nothing was stored"));
    }

    #[test]
    fn a_backend_that_is_away_is_no_bug() {
        let error = Error::from(StorageError::UnknownBackend { name: "1".to_owned() });
        assert_eq!((error.code(), error.status()), ("SlowDown", StatusCode::SERVICE_UNAVAILABLE));
        assert!(error.message().contains("vaultaire backend list"));
    }

    #[test]
    fn elections_ask_for_patience() {
        let error = Error::from(CatalogError::NoLeader { group: GroupId(1) });
        assert_eq!((error.code(), error.status()), ("SlowDown", StatusCode::SERVICE_UNAVAILABLE));
        assert!(error.headers().contains_key("retry-after"));
    }
}
