//! The console's error type: an HTTP status, and a message for the user.

use axum::http::StatusCode;
use tonic::{Code, Status};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status;
use vaultaire_proto::CatalogError;
use vaultaire_router::reply::Reply;

const STALE: &str = "RevisionMismatch";

pub type PageResult<T = Reply> = Result<T, Problem>;

#[derive(Clone, Debug)]
pub struct Problem {
    pub status: StatusCode,
    /// S3's code, if S3 has refused.
    pub code: String,
    pub message: String,
}

impl Problem {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, code: String::new(), message: message.into() }
    }

    pub fn input(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn absent(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn stale() -> Self {
        let message = "Somebody else has changed this since the page was loaded, so nothing was saved. Review the current state and try again.";
        Self { code: STALE.to_owned(), ..Self::new(StatusCode::CONFLICT, message) }
    }

    pub fn is_stale(&self) -> bool {
        self.code == STALE
    }

    /// Whether S3 has refused for lack of a permission.
    pub fn is_denial(&self) -> bool {
        self.code == "AccessDenied"
    }

    pub fn internal(error: impl ToString) -> Self {
        let error = error.to_string();
        tracing::error!(error, status = 500, "a console request failed");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    }

    pub fn title(&self) -> &'static str {
        match self.status {
            StatusCode::FORBIDDEN => "Access denied",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "Service unavailable",
            _ => "Request failed",
        }
    }
}

/// Turns a 404 into `None`, unless the bucket itself is missing.
pub fn optional<T>(outcome: PageResult<T>) -> PageResult<Option<T>> {
    match outcome {
        Err(problem)
            if problem.status == StatusCode::NOT_FOUND && problem.code != "NoSuchBucket" =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}

impl From<Status> for Problem {
    fn from(refusal: Status) -> Self {
        let status = match refusal.code() {
            Code::InvalidArgument => StatusCode::BAD_REQUEST,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
            Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, refusal.message())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        status::of(&error).into()
    }
}

impl From<vaultaire_router::error::Error> for Problem {
    fn from(error: vaultaire_router::error::Error) -> Self {
        Self::new(error.status(), error.message())
    }
}

impl From<CatalogError> for Problem {
    fn from(error: CatalogError) -> Self {
        Error::from(error).into()
    }
}
