//! Decides which reads may use the read cache. It serves clients, and never the cluster's background workers: a
//! worker takes a successful read as proof that the backend has the object.

use crate::call::Call;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    Allowed,
    Bypassed,
}

impl Caching {
    /// Workers send their requests within the process, as the console and share links do.
    pub fn of(call: &Call) -> Self {
        if call.identity.is_local && call.identity.link.is_none() {
            Self::Bypassed
        } else {
            Self::Allowed
        }
    }
}
