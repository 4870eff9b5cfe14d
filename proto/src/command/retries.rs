//! Defines which retries of a command receive its stored response instead of being executed again.
//!
//! A *proposal* is one command with one request ID and one deadline. A node proposes it again until
//! the outcome is known. An *attempt* is one HTTP request of an S3 client. Attempts never share a
//! request ID, because no header distinguishes a retry from the request of another process.

use super::{Operation, Reported};
use crate::time::TimeMs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryScope {
    /// Only this proposal has the request ID, so its response is useless after the deadline.
    Proposal { attempt: Option<Attempt> },
    /// The caller repeats the request ID on purpose. Later proposals get a stored success, but a
    /// rejected request had no effect, and is evaluated again.
    IdempotencyKey,
}

/// One of the HTTP requests that an SDK sends for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Equal for all attempts of a call, but also for calls of processes that share an invocation ID.
    pub call: [u8; 16],
    /// From 1.
    pub number: u32,
    /// By the client's clock.
    pub signed_at: TimeMs,
}

/// The row of the latest retry of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatestRetry {
    pub number: u32,
    pub signed_at: TimeMs,
    pub expires_at: TimeMs,
}

impl RetryScope {
    pub fn attempt(self) -> Option<Attempt> {
        match self {
            Self::Proposal { attempt } => attempt,
            Self::IdempotencyKey => None,
        }
    }
}

impl Attempt {
    pub fn is_retry(self) -> bool {
        self.number > 1
    }
}

impl Operation {
    /// Whether the command sets a value that an operator has chosen. An immediate repeat is harmless,
    /// but the retry of an admin call could undo a later change.
    pub fn overwrites_setting(&self) -> bool {
        matches!(
            self.innermost(),
            Self::SetCopies { .. }
                | Self::SetBackendState { .. }
                | Self::PutTier(_)
                | Self::PutPriceBook { .. }
        )
    }

    /// Requires `RETRY_SCOPE_LEVEL`.
    pub fn with_retry_scope(self, scope: RetryScope) -> Self {
        match self {
            // A reported command is never within another one.
            Self::Reported(Reported { initiator, operation }) => {
                let operation = Box::new(operation.with_retry_scope(scope));
                Self::Reported(Reported { initiator, operation })
            }
            other => Self::Deduplicated { scope, operation: Box::new(other) },
        }
    }

    /// None: every proposal with the request ID gets the stored response, as in earlier releases.
    pub fn retry_scope(&self) -> Option<RetryScope> {
        match self {
            Self::Reported(Reported { operation, .. }) => operation.retry_scope(),
            Self::Deduplicated { scope, .. } => Some(*scope),
            _ => None,
        }
    }
}
