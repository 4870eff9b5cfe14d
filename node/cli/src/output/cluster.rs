//! Formats the state of cluster members and of garbage collection.

use vaultaire_runtime::admin;

use crate::output::time;

pub fn role_name(role: admin::MemberRole) -> &'static str {
    match role {
        admin::MemberRole::Voter => "voter",
        admin::MemberRole::Learner => "learner",
        admin::MemberRole::Gateway => "gateway",
        admin::MemberRole::Unspecified => "unknown",
    }
}

pub fn phase_name(phase: admin::MemberPhase) -> &'static str {
    match phase {
        admin::MemberPhase::Member => "member",
        admin::MemberPhase::Joining => "joining",
        admin::MemberPhase::Changing => "changing",
        admin::MemberPhase::Leaving => "leaving",
        admin::MemberPhase::Removed => "removed",
        admin::MemberPhase::Unspecified => "unknown",
    }
}

/// Shown instead of `paused_text` after a recovery.
pub const UNKNOWN_KEPT: &str = "garbage collection is paused because the cluster was recovered or restored: review the unknown blobs with `vaultaire cluster reconcile`";

/// `info` shows this too, since a forgotten pause costs storage.
pub fn paused_text(since_ms: u64) -> String {
    format!(
        "garbage collection is paused since {}: the data of deleted and overwritten objects is \
         kept until `vaultaire cluster gc resume`",
        time(since_ms)
    )
}
