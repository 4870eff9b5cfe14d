//! A *stored operation* is a long-running task, such as a verification, that outlasts the admin call that began it.
//! Its node saves checkpoints in the control group, and continues from the last one after a restart.

use crate::id::NodeId;
use crate::time::TimeMs;

/// A result is kept for this long, and so is an operation whose node saves no checkpoint.
pub const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// The most rows. A new operation replaces the oldest result.
pub const STORED_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOperation {
    pub id: u32,
    pub kind: StoredOperationKind,
    /// Where it began. A verification stays there, and an evacuation follows the control group's leader.
    pub node: NodeId,
    pub phase: StoredOperationPhase,
    pub began: TimeMs,
    pub changed: TimeMs,
    /// The request, the position and the results so far, in the format of its kind.
    pub checkpoint: Vec<u8>,
    pub failure: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredOperationKind {
    Verification,
    Evacuation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredOperationPhase {
    Running,
    Completed,
    Failed,
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredOperationChange {
    Begin { kind: StoredOperationKind, node: NodeId, checkpoint: Vec<u8> },
    Save { checkpoint: Vec<u8> },
    Complete { checkpoint: Vec<u8> },
    Fail { failure: String },
    Cancel,
}

impl StoredOperation {
    pub fn is_running(&self) -> bool {
        self.phase == StoredOperationPhase::Running
    }

    pub fn is_expired(&self, now: TimeMs) -> bool {
        now.since_ms(self.changed) > KEPT_MS
    }
}

impl StoredOperationChange {
    /// The size of its variable-length fields.
    pub fn variable_bytes(&self) -> usize {
        match self {
            Self::Begin { checkpoint, .. }
            | Self::Save { checkpoint }
            | Self::Complete { checkpoint } => checkpoint.len(),
            Self::Fail { failure } => failure.len(),
            Self::Cancel => 0,
        }
    }
}
