//! The stored result of a successful admin call with an idempotency key, which a retry of the call receives.

use crate::time::TimeMs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletedCall {
    /// Encrypted with the cluster's key file. Empty: the response is not stored.
    pub encrypted_response: Vec<u8>,
    pub expires_at: TimeMs,
}
