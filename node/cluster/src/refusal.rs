//! The reasons for which a Raft group on this node refuses a call from another member.

use crate::error::Error;

#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Nonsense(#[from] InvalidMessage),
    /// Raft has stopped, or failed.
    #[error("the group does not run here: {0}")]
    Stopped(String),
    #[error("another snapshot is being received")]
    Occupied,
    #[error("the part of this snapshot received so far does not match the sender's")]
    OutOfStep,
    #[error("the snapshot is incomplete: {0}")]
    BrokeOff(String),
    #[error(transparent)]
    Broken(#[from] Error),
}

pub fn stopped(error: impl std::fmt::Display) -> Refusal {
    Refusal::Stopped(error.to_string())
}

/// A message that no node of this release sends.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a peer sent an invalid message: {0}")]
pub struct InvalidMessage(pub String);

impl InvalidMessage {
    pub fn missing(what: &str) -> Self {
        Self(format!("{what} is missing"))
    }
}
