//! The only place that creates gRPC statuses, from errors and for calls that are not allowed.

use tonic::{Code, Response, Status};
use vaultaire_proto::convert::details::encode_fault;
use vaultaire_proto::rejection::RejectionKind;
use vaultaire_proto::wire::v1::exchange_answer::Failure;
use vaultaire_proto::{CatalogError, Rejection};
use vaultaire_storage::error::Class;

use crate::blob_errors;
use crate::error::Error;
use crate::exclusion::{Exclusion, Reason};
use crate::refusal::Refusal;

/// What a gRPC handler returns.
pub type Reply<T> = Result<Response<T>, Status>;

pub fn no_token() -> Status {
    Status::unauthenticated(
        "send `authorization: Bearer ACCESS_KEY:SECRET`, or `Bearer TOKEN` with the token in admin.token of the data directory",
    )
}

pub fn wrong_token() -> Status {
    Status::unauthenticated(
        "this is not the token in admin.token of the node's data directory, or the node cannot read that file",
    )
}

pub fn wrong_key() -> Status {
    Status::unauthenticated(
        "the access key or its secret is wrong, or the key is inactive, expired or temporary",
    )
}

pub fn not_permitted(method: &str, requirement: &str) -> Status {
    Status::permission_denied(format!("{method} needs {requirement}"))
}

pub fn permission_unknown(why: &str) -> Status {
    Status::unavailable(format!(
        "the access key could not be checked ({why}); retry, or use admin.token, which needs no quorum"
    ))
}

pub fn unknown_method(path: &str) -> Status {
    Status::unimplemented(format!("this release has no method {path}"))
}

/// A message that cannot be decoded. gRPC gives that the code of a bug.
pub fn malformed(why: &str) -> Status {
    Status::internal(why)
}

/// A call of another node that is malformed, meant for another node, or from outside the cluster.
pub fn foreign_peer(why: &str) -> Status {
    tracing::warn!(why, "a call from another node is refused");
    Status::permission_denied(why)
}

/// Refuses a call because one of the two nodes must stop, for example after its removal.
pub fn of_exclusion(exclusion: &Exclusion) -> Status {
    let why = exclusion.message.as_str();
    let refusal = match exclusion.reason {
        Reason::Removed | Reason::Fenced | Reason::PeerFenced => foreign_peer(why),
        Reason::Diverged | Reason::LostEntries => {
            tracing::error!(why, "a node that starts is refused");
            Status::data_loss(why)
        }
    };

    exclusion.reason.attach(refusal)
}

/// A Raft group that this node does not run, or not yet.
pub fn group_absent(group: u32) -> Status {
    Status::failed_precondition(format!("group {group} does not run here at the moment"))
}

/// Why a Raft group refused a call of another node.
pub fn of_refusal(refusal: &Refusal) -> Status {
    let code = match refusal {
        Refusal::Nonsense(_) => Code::InvalidArgument,
        Refusal::Stopped(_) | Refusal::Occupied | Refusal::BrokeOff(_) => Code::Unavailable,
        Refusal::OutOfStep => Code::Aborted,
        Refusal::Broken(_) => Code::DataLoss,
    };
    Status::new(code, refusal.to_string())
}

/// A call on the shared peer stream (an exchange) that has taken longer than any caller waits.
pub fn call_timed_out() -> Status {
    Status::deadline_exceeded("the call took too long")
}

/// A call in an exchange that has no answer, and may have had its effect.
pub fn exchange_failed(why: &str) -> Status {
    Status::unavailable(why)
}

/// The status that another node has sent in an exchange.
pub fn of_failure(failure: Failure) -> Status {
    Status::with_details(Code::from_i32(failure.code), failure.message, failure.details.into())
}

/// Another node asked for a backend that this node does not have.
pub fn foreign_backend(backend: u32) -> Status {
    Status::failed_precondition(format!("backend {backend} is not on this node"))
}

/// A backend error for another node, which reads the exact error from the details of the status.
pub fn of_blobs(error: &vaultaire_storage::error::Error) -> Status {
    let code = of_storage(error);
    let fault = blob_errors::to_proto(error);
    Status::with_details(code, fault.message.clone(), encode_fault(&fault).into())
}

/// An error as a status: the code for programs, the message for people.
pub fn of(error: &Error) -> Status {
    let code = code_of(error);
    if code == Code::Internal || code == Code::DataLoss {
        tracing::error!(%error, "an admin call failed");
    }
    Status::new(code, error.to_string())
}

pub fn code_of(error: &Error) -> Code {
    match error {
        Error::Admin { code, .. } => *code,
        Error::Usage(_) => Code::InvalidArgument,
        Error::Denied(_) => Code::PermissionDenied,
        Error::Rejected { rejection, .. } => of_rejection(*rejection),
        Error::Catalog(error) => of_catalog(error),
        Error::Storage(error) => of_storage(error),
        Error::BackendAbsent { .. } => Code::Unavailable,
        Error::Unmet(_)
        | Error::DeletionsHeld { .. }
        | Error::DeletionsPaused
        | Error::Join { .. } => Code::FailedPrecondition,
        Error::Undecryptable { .. } | Error::Damaged { .. } => Code::DataLoss,
        // No call should cause the remaining errors.
        _ => Code::Internal,
    }
}

fn of_rejection(rejection: Rejection) -> Code {
    match rejection.kind() {
        RejectionKind::Missing => Code::NotFound,
        RejectionKind::Taken => Code::AlreadyExists,
        RejectionKind::Unmet => Code::FailedPrecondition,
        RejectionKind::Denied => Code::PermissionDenied,
        RejectionKind::Overtaken => Code::Aborted,
        RejectionKind::Late => Code::DeadlineExceeded,
        RejectionKind::Forgotten => Code::Unknown,
        RejectionKind::Invalid => Code::InvalidArgument,
    }
}

fn of_catalog(error: &CatalogError) -> Code {
    match error {
        CatalogError::NoLeader { .. } | CatalogError::Stopped => Code::Unavailable,
        CatalogError::Busy { .. } => Code::ResourceExhausted,
        CatalogError::OutcomeUnknown { .. } => Code::Unknown,
        CatalogError::WrongAnswer { .. } => Code::Internal,
        CatalogError::Unsupported => Code::FailedPrecondition,
    }
}

fn of_storage(error: &vaultaire_storage::error::Error) -> Code {
    if matches!(error, vaultaire_storage::error::Error::UnknownBackend { .. }) {
        return Code::NotFound;
    }
    match error.class() {
        Class::Missing => Code::NotFound,
        Class::Conflict => Code::AlreadyExists,
        Class::Request => Code::InvalidArgument,
        Class::Transient => Code::Unavailable,
        Class::Unknown => Code::Unknown,
        Class::Operator | Class::Archived => Code::FailedPrecondition,
        Class::Corrupt => Code::DataLoss,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_see_a_code_and_people_the_subject() {
        let error = Error::Rejected {
            subject: "bucket photos".to_owned(),
            rejection: Rejection::BucketNotEmpty,
        };
        let status = of(&error);
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().starts_with("bucket photos: "), "{status:?}");
    }
}
