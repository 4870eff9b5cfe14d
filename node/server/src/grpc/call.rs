//! One admin call. Every answer gets a request id here, and every change is logged.

use tonic::Response;
use tonic::metadata::MetadataValue;
use ulid::Ulid;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::{self, Reply};

/// Metadata of every answer and every error: the id under which the call is in the log.
const REQUEST_ID: &str = "x-request-id";

#[derive(Debug)]
pub struct Call {
    name: &'static str,
    id: String,
    /// The subject of a change and the caller's request id; `None` if nothing changes.
    change: Option<(String, String)>,
}

impl Call {
    /// A call that changes nothing.
    pub fn read(name: &'static str) -> Self {
        Self { name, id: Ulid::new().to_string(), change: None }
    }

    /// A call that changes `subject`.
    pub fn change(name: &'static str, subject: &str, request_id: &str) -> Self {
        let change = Some((subject.to_owned(), request_id.to_owned()));
        Self { change, ..Self::read(name) }
    }

    /// Nothing changes if the request is only validated.
    pub fn unless(self, validate_only: bool) -> Self {
        Self { change: self.change.filter(|_| !validate_only), ..self }
    }

    /// Logs the outcome, and makes an answer of it.
    pub fn answer<T>(self, outcome: Result<T, Error>) -> Reply<T> {
        let Self { name, id, change } = self;
        // An id is letters and digits, which metadata takes.
        let value = MetadataValue::try_from(id.as_str()).ok();
        match outcome {
            Ok(answer) => {
                match change {
                    Some((subject, request_id)) => {
                        tracing::info!(call = name, id, subject, request_id, "admin change");
                    }
                    None => tracing::debug!(call = name, id, "admin question answered"),
                }
                let mut response = Response::new(answer);
                value.and_then(|value| response.metadata_mut().insert(REQUEST_ID, value));
                Ok(response)
            }
            Err(error) => {
                let (subject, request_id) = change.unwrap_or_default();
                tracing::info!(call = name, id, subject, request_id, %error, "admin call refused");
                let mut status = status::of(&error);
                value.and_then(|value| status.metadata_mut().insert(REQUEST_ID, value));
                Err(status)
            }
        }
    }
}
