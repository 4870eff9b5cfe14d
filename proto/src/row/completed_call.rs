//! An admin call with an idempotency key that has succeeded.

use crate::time::TimeMs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletedCall {
    /// Encrypted with the cluster's key file. Empty: the response is not stored.
    pub encrypted_response: Vec<u8>,
    pub expires_at: TimeMs,
}
