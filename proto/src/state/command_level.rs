//! Raises the cluster's command level, and converts the rows that the new level reads differently.

use crate::level::{EVALUATOR_LEVEL, IDENTITY_LEVEL, MIRROR_LEVEL};
use crate::response::Response;
use crate::row::ClusterStatus;
use crate::state::bucket;
use crate::state::context::Context;
use crate::state::site::mirroring;
use crate::state::{cluster_status, remote, site_changes, sso};

/// Records that every node supports this command level. The level never falls.
pub(crate) fn raise(context: &mut Context<'_>, command_level: u32) -> Response {
    let mut status = cluster_status::get(context.tables);
    if status.command_level < EVALUATOR_LEVEL && command_level >= EVALUATOR_LEVEL {
        status.evaluator_revision = context.position_number();
    }

    let enables_identities =
        status.command_level < IDENTITY_LEVEL && command_level >= IDENTITY_LEVEL;
    let enables_mirroring = status.command_level < MIRROR_LEVEL && command_level >= MIRROR_LEVEL;
    let is_restored = status.unreconciled_since.is_some();
    let response = cluster_status::put(
        context,
        ClusterStatus { command_level: status.command_level.max(command_level), ..status },
    );

    if enables_identities {
        sso::copy_all_to_rules(context);
    }
    // The backup of an older release is restored at its own level.
    if enables_identities && is_restored {
        remote::mark_paused_as_restored(context);
    }
    if enables_mirroring {
        mirroring::refresh(context);
        site_changes::fill_if_restored(context);
    }
    if enables_mirroring && is_restored {
        bucket::end_stale_reads(context);
    }
    response
}
