//! Translates backend errors to gRPC statuses and back, so that a node that uses another node's backend can
//! distinguish them like local errors.

use tonic::{Code, ConnectError, Status};
use vaultaire_proto::convert::details::decode_fault;
use vaultaire_proto::wire::v1::{BlobFault, BlobFaultKind as Kind};
use vaultaire_proto::{BackendId, BackendKey};
use vaultaire_storage::error::Error;

/// How many causes of an error are followed.
const CAUSES_MAX: usize = 8;

/// The text travels twice in headers, which hold 16 KiB, and encoding may triple each byte.
const TEXT_BYTES_MAX: usize = 1024;

/// Marks an `Unavailable` as the operating system's error for one file. Earlier releases ignore it.
const FILE_ERROR: u64 = 1;

pub fn to_proto(error: &Error) -> BlobFault {
    let (kind, numbers) = match error {
        Error::NotFound { .. } => (Kind::NotFound, Vec::new()),
        Error::AlreadyExists { .. } => (Kind::AlreadyExists, Vec::new()),
        Error::RangeNotSatisfiable { start, end, size_bytes } => {
            (Kind::Range, vec![*start, *end, *size_bytes])
        }
        Error::WrongSize { expected_bytes, received_bytes, .. } => {
            (Kind::WrongSize, vec![*expected_bytes, *received_bytes])
        }
        Error::Body { .. } | Error::ChecksumMismatch { .. } => (Kind::Body, Vec::new()),
        Error::Corrupt { .. } => (Kind::Corrupt, Vec::new()),
        Error::Full { .. } => (Kind::Full, Vec::new()),
        Error::Io { source, .. } if source.raw_os_error().is_some() => {
            (Kind::Unavailable, vec![FILE_ERROR])
        }
        // A backend that its own node could not open is an unmounted disk, which may come back.
        Error::Unavailable { .. }
        | Error::LimitReached { .. }
        | Error::Io { .. }
        | Error::Stopped { .. }
        | Error::UnknownBackend { .. } => (Kind::Unavailable, Vec::new()),
        Error::OutcomeUnknown { .. } => (Kind::OutcomeUnknown, Vec::new()),
        Error::Unsupported { .. } => (Kind::Unsupported, Vec::new()),
        Error::Archived { .. } => (Kind::Archived, Vec::new()),
        // Errors that only an operator can fix, and those that later releases add.
        _ => (Kind::Operator, Vec::new()),
    };
    BlobFault { kind: kind.into(), numbers, message: with_causes(error) }
}

/// The text of an error with its causes, short enough for a header.
pub fn with_causes(error: &Error) -> String {
    let mut text = error.to_string();
    for cause in causes(error) {
        text += &format!(": {cause}");
    }
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}

fn causes(
    error: &dyn std::error::Error,
) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX)
}

/// Describes a call to another node's backend, for its errors.
#[derive(Clone, Debug)]
pub struct BlobCall {
    pub backend: BackendId,
    pub name: String,
    pub operation: &'static str,
    /// `None` if the call is about the whole backend.
    pub key: Option<BackendKey>,
}

/// Whether a call without an answer may have changed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Nothing,
    Maybe,
}

impl BlobCall {
    fn subject(&self) -> String {
        self.key.as_ref().map_or_else(|| self.name.clone(), BackendKey::to_string)
    }

    /// The error for a call that the node did not answer.
    pub fn no_answer(&self, effect: Effect, why: impl Into<String>) -> Error {
        let (backend, operation) = (self.backend, self.operation);
        let source = format!("{}: {}", self.name, why.into()).into();
        match (effect, self.key.clone()) {
            (Effect::Maybe, Some(key)) => Error::OutcomeUnknown { backend, operation, key, source },
            (Effect::Maybe, None) | (Effect::Nothing, _) => {
                Error::Unavailable { backend, operation, subject: self.subject(), source }
            }
        }
    }

    /// Translates a status to an error. One without details comes from the connection or the peer admission check.
    pub fn status_error(&self, effect: Effect, status: &Status) -> Error {
        let Some(fault) = decode_fault(status.details()) else {
            // These calls never reached the backend.
            let effect = match status.code() {
                Code::PermissionDenied | Code::FailedPrecondition => Effect::Nothing,
                _ if causes(status).any(|cause| cause.is::<ConnectError>()) => Effect::Nothing,
                _ => effect,
            };
            return self.no_answer(effect, status.message());
        };
        let (backend, operation) = (self.backend, self.operation);
        let number = |at: usize| fault.numbers.get(at).copied().unwrap_or_default();
        match (fault.kind(), self.key.clone()) {
            (Kind::NotFound, Some(key)) => Error::NotFound { backend, key },
            (Kind::AlreadyExists, Some(key)) => Error::AlreadyExists { backend, key },
            (Kind::Archived, Some(key)) => Error::Archived { backend, key },
            (Kind::Range, _) => Error::RangeNotSatisfiable {
                start: number(0),
                end: number(1),
                size_bytes: number(2),
            },
            (Kind::WrongSize, Some(key)) => {
                Error::WrongSize { key, expected_bytes: number(0), received_bytes: number(1) }
            }
            (Kind::Body, _) => Error::Body { source: fault.message.into() },
            (Kind::Corrupt, _) => Error::Corrupt { subject: self.subject(), reason: fault.message },
            (Kind::Full, _) => {
                Error::Full { backend, operation, source: std::io::Error::other(fault.message) }
            }
            (Kind::OutcomeUnknown, _) => self.no_answer(Effect::Maybe, fault.message),
            (Kind::Unsupported, _) => Error::Unsupported { backend, operation },
            (Kind::Operator, _) => Error::Config { name: self.name.clone(), reason: fault.message },
            // Repair must distinguish a bad sector from a node that does not answer.
            (Kind::Unavailable, Some(_))
                if number(0) == FILE_ERROR && effect == Effect::Nothing =>
            {
                let source = std::io::Error::other(fault.message);
                Error::Io { backend, operation, subject: self.subject(), source }
            }
            (Kind::Unavailable | Kind::Unspecified, _)
            | (Kind::NotFound | Kind::AlreadyExists | Kind::WrongSize | Kind::Archived, None) => {
                self.no_answer(Effect::Nothing, fault.message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::mem::discriminant;

    use vaultaire_storage::error::Class;

    use super::*;
    use crate::status;

    const BACKEND: BackendId = BackendId(7);

    fn key() -> BackendKey {
        BackendKey::parse("w/a").unwrap()
    }

    fn call() -> BlobCall {
        let name = "hot@3".to_owned();
        BlobCall { backend: BACKEND, name, operation: "write", key: Some(key()) }
    }

    fn roundtrip(error: &Error, effect: Effect) -> Error {
        call().status_error(effect, &status::of_blobs(error))
    }

    fn source() -> vaultaire_storage::error::Source {
        "a cause".into()
    }

    /// Errors that callers treat differently.
    fn distinct_errors() -> Vec<Error> {
        let (backend, operation, subject) = (BACKEND, "write", "w/a".to_owned());
        vec![
            Error::NotFound { backend, key: key() },
            Error::AlreadyExists { backend, key: key() },
            Error::RangeNotSatisfiable { start: 5, end: 9, size_bytes: 3 },
            Error::WrongSize { key: key(), expected_bytes: 4, received_bytes: 2 },
            Error::Body { source: source() },
            Error::Corrupt { subject: subject.clone(), reason: "r".to_owned() },
            Error::Full { backend, operation, source: io::Error::other("quota") },
            Error::Unavailable { backend, operation, subject, source: source() },
            Error::OutcomeUnknown { backend, operation, key: key(), source: source() },
            Error::Unsupported { backend, operation },
            Error::Archived { backend, key: key() },
        ]
    }

    #[test]
    fn what_callers_tell_apart_survives_the_way() {
        for error in distinct_errors() {
            for effect in [Effect::Nothing, Effect::Maybe] {
                let found = roundtrip(&error, effect);
                assert_eq!(discriminant(&found), discriminant(&error), "{error:?}: {found:?}");
            }
        }
        let range = roundtrip(&distinct_errors()[2], Effect::Nothing);
        assert!(matches!(range, Error::RangeNotSatisfiable { start: 5, end: 9, size_bytes: 3 }));
        let size = roundtrip(&distinct_errors()[3], Effect::Maybe);
        assert!(matches!(size, Error::WrongSize { expected_bytes: 4, received_bytes: 2, .. }));
    }

    #[test]
    fn the_others_keep_what_a_caller_should_do() {
        let (backend, operation, subject) = (BACKEND, "write", "w/a".to_owned());
        let (place, advice) = ("/mnt".to_owned(), "mount it");
        let (expected, found) = ("one".to_owned(), "two".to_owned());
        let errors = [
            Error::ChecksumMismatch { algorithm: "crc32c" },
            Error::IdentityMismatch { place: place.clone(), expected, found, advice },
            Error::IdentityMissing { place: place.clone(), reason: "r", advice: String::new() },
            Error::FormatTooNew { place, found: 2, supported: 1 },
            Error::InUse { path: "/mnt".into() },
            Error::Denied {
                backend,
                operation,
                subject: subject.clone(),
                answer: "AccessDenied".to_owned(),
                source: source(),
            },
            Error::Config { name: "hot".to_owned(), reason: "r".to_owned() },
            Error::Io { backend, operation, subject, source: io::Error::other("EIO") },
            Error::Stopped { operation },
        ];
        for error in errors {
            assert_eq!(roundtrip(&error, Effect::Maybe).class(), error.class(), "{error:?}");
        }
        // The disk is not mounted there, so its blobs may come back.
        let absent = Error::UnknownBackend { name: "hot".to_owned() };
        assert_eq!(roundtrip(&absent, Effect::Maybe).class(), Class::Transient);
    }

    #[test]
    fn a_lost_answer_is_unknown_only_where_something_may_have_happened() {
        let lost = Status::unknown("the connection broke");
        assert_eq!(call().status_error(Effect::Maybe, &lost).class(), Class::Unknown);
        assert_eq!(call().status_error(Effect::Nothing, &lost).class(), Class::Transient);
        let refused = Status::permission_denied("who are you");
        assert_eq!(call().status_error(Effect::Maybe, &refused).class(), Class::Transient);
        let unsent = Status::from_error(Box::new(ConnectError("refused".into())));
        assert_eq!(call().status_error(Effect::Maybe, &unsent).class(), Class::Transient);
    }

    #[test]
    fn causes_are_told_and_fit_in_a_header() {
        let short = Error::Body { source: source() };
        assert!(with_causes(&short).ends_with(": a cause"), "{}", with_causes(&short));
        let long = Error::Corrupt { subject: "é".repeat(5_000), reason: String::new() };
        assert!(with_causes(&long).len() <= TEXT_BYTES_MAX);
    }
}
