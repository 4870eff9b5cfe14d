//! A switchover moves the clients of a bucket, or of a whole site, to another region without data loss.
//! The control group keeps the last one of each, so that any leader can continue it.

use crate::id::BucketId;
use crate::time::TimeMs;

/// The write block of a running switchover outlasts its timeout by this much, since the nodes that
/// enforce it have their own clocks.
pub const BLOCK_MARGIN_MS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Switchover {
    pub id: u64,
    /// None: all buckets that this site shares.
    pub bucket: Option<BucketId>,
    pub plan: SwitchoverPlan,
    pub phase: SwitchoverPhase,
    pub phase_began: TimeMs,
    /// The end of the write block of this or an earlier success. Clients may have moved, so no failure
    /// shortens it.
    pub held_until: Option<TimeMs>,
    pub progress: SwitchoverProgress,
    pub failure: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwitchoverPlan {
    /// The remote that clients move to.
    pub to: String,
    /// How long writes stay blocked after a success. `u64::MAX`: until an operator ends the block.
    pub hold_ms: u64,
    /// For each of the two running phases.
    pub timeout_ms: u64,
    pub compares: bool,
    pub ignores_uploads: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverPhase {
    /// Clients still write, while the destination receives the backlog.
    CatchingUp,
    /// Writes are blocked, while the last ones are sent and the buckets are compared.
    Confirming,
    Succeeded,
    Failed,
    Cancelled,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwitchoverProgress {
    /// The recovery point that the destination has reached during the write block.
    pub complete_until: TimeMs,
    pub buckets: u64,
    pub compared_buckets: u64,
    /// Buckets are compared in the order of their names, so a new leader continues after this one.
    pub last_compared: String,
    /// Noncurrent versions and delete markers that the destination lacks.
    pub unreplicated_versions: u64,
    /// The destination could not report tags and locks.
    pub omits_attributes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwitchoverChange {
    Begin {
        plan: SwitchoverPlan,
    },
    BlockWrites,
    NoteProgress {
        progress: SwitchoverProgress,
    },
    Succeed {
        progress: SwitchoverProgress,
    },
    Fail {
        failure: String,
    },
    /// Stops a running switchover, and ends every write block of its bucket or site.
    Cancel,
}

impl Switchover {
    pub fn is_running(&self) -> bool {
        matches!(self.phase, SwitchoverPhase::CatchingUp | SwitchoverPhase::Confirming)
    }

    pub fn deadline(&self) -> TimeMs {
        self.phase_began.plus_ms(self.plan.timeout_ms)
    }

    pub fn blocked_until(&self) -> Option<TimeMs> {
        let is_confirming = self.phase == SwitchoverPhase::Confirming;
        self.held_until.max(is_confirming.then(|| self.deadline().plus_ms(BLOCK_MARGIN_MS)))
    }
}

impl SwitchoverChange {
    /// The size of its variable-length fields.
    pub fn variable_bytes(&self) -> usize {
        match self {
            Self::Begin { plan } => plan.to.len(),
            Self::NoteProgress { progress } | Self::Succeed { progress } => {
                progress.last_compared.len()
            }
            Self::Fail { failure } => failure.len(),
            Self::BlockWrites | Self::Cancel => 0,
        }
    }
}
