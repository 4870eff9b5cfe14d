//! Decides which reads may use the read cache. It serves clients, and never the cluster's own work: a
//! worker that reads an object takes that as proof that its store has it.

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
