//! Versions that move to another tier. `SendToTier` only records where a version should go. Its
//! bytes follow later: they are written to the new backends, then `SetPlacement` makes them
//! the version's copies and turns the former ones into garbage. A concurrent overwrite or DELETE
//! wins: it ends the transition, and later commands of it change nothing.

use crate::command::{SendToTier, Target};
use crate::object::TierAssignment;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{MoveFailures, Transition};
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::{migration_changes, rows, tiering, underway, version};

/// Starts a transition, unless another one of the version began since the proposer read it.
pub(crate) fn send(context: &mut Context<'_>, send: &SendToTier) -> ApplyResult {
    guard::bucket(context, &send.target, Intent::Remove)?;
    let Target { bucket, key, .. } = &send.target;
    let mut version = version::by_id(context.tables, *bucket, key, send.version)
        .ok_or(Rejection::NoSuchVersion)?;
    let former = version.tiered.as_ref();
    if former.map(|tiered| tiered.transition) != send.after {
        return match former {
            // This command was applied before, or another one had the same effect.
            Some(TierAssignment { tier, transition, .. }) if *tier == send.tier => {
                Ok(Response::SentToTier { transition: *transition })
            }
            Some(_) | None => Err(Rejection::Superseded),
        };
    }
    if let Some(risk) = send.risk_nano_usd {
        // The version is about to be read for replication, a cost that no tiering plan has included.
        if rows::unsent::waits(context.tables, *bucket, key, version.id) {
            return Err(Rejection::Superseded);
        }
        tiering::charge_risk(context, *bucket, &send.tier, risk)?;
    }
    underway::end(context, &version);
    migration_changes::drop_parts(context, *bucket, key, &version);
    let transition = context.position_number();
    let tier = send.tier.clone();
    version.tiered = Some(TierAssignment { tier: tier.clone(), since: context.now, transition });
    version::update(context, *bucket, key, &version);
    let row = Transition {
        bucket: *bucket,
        key: key.clone(),
        version: version.id,
        null: version.null,
        tier,
        size_bytes: version.size_bytes,
        failures: MoveFailures::default(),
    };
    underway::begin(context, transition, &row);
    Ok(Response::SentToTier { transition })
}
