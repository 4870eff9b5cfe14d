//! If a node starts with a clock far ahead of the last change, the cluster *holds* its time at that change until
//! the new time is confirmed. A node confirms it automatically if NTP synchronizes its clock. Otherwise an operator
//! does, with `vaultaire cluster confirm-time`.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, NaiveDate};
use tokio::time::{Instant, sleep};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::runtime::clock::{HeldTime, NodeClock, kernel};
use vaultaire_proto::{GroupId, Operation};

use crate::grpc::control::ControlPlane;
use crate::grpc::handler::Effect;
use crate::{admin, handlers};

pub const PAUSE: Duration = Duration::from_secs(5);

/// How long start-up waits for NTP, so that few objects get the held time as their timestamp.
const START_WAIT_MAX: Duration = Duration::from_secs(30);

const START_PAUSE: Duration = Duration::from_secs(1);

/// What the confirmation of the date needs.
#[derive(Debug)]
pub struct TimeContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub clock: Arc<NodeClock>,
}

handlers! {
    context: TimeContext;
    ConfirmTimeRequest => confirm_date, |request| Effect::on(&request.date);
}

/// Makes the cluster use this machine's clock, if its date matches the one that the operator has given.
async fn confirm_date(
    ctx: &TimeContext,
    request: admin::ConfirmTimeRequest,
) -> Result<admin::ConfirmTimeResponse, Error> {
    ctx.control.ensure_groups()?;
    let today: NaiveDate = request.date.parse().map_err(|_| {
        Error::Usage(format!(
            "{:?} is not a date: write today's date in the form 2027-01-31",
            request.date
        ))
    })?;
    let Some(held) = ctx.clock.held() else {
        return Err(Error::Unmet("the cluster's time is already confirmed".to_owned()));
    };
    let wall = i64::try_from(held.wall.0).ok().and_then(DateTime::from_timestamp_millis);
    let wall = wall.unwrap_or(DateTime::<chrono::Utc>::MAX_UTC).date_naive();
    // The operator's time zone may be a day ahead of UTC, or behind it.
    if wall.signed_duration_since(today).num_days().abs() > 1 {
        return Err(Error::Unmet(format!(
            "this machine's clock says {wall}: correct it, and the cluster uses the new time immediately"
        )));
    }
    confirm(held, &ctx.proposer, &ctx.control.command_levels).await?;
    Ok(admin::ConfirmTimeResponse { now_ms: held.wall.0 })
}

/// Waits until the time is confirmed, if it is held, but not for ever: a machine may have no NTP.
pub async fn wait(clock: &NodeClock, proposer: &Proposer, support: &CommandLevelCheck) {
    let began = Instant::now();
    while clock.held().is_some() && began.elapsed() < START_WAIT_MAX {
        step(clock, proposer, support).await;
        sleep(START_PAUSE).await;
    }
}

pub async fn step(clock: &NodeClock, proposer: &Proposer, support: &CommandLevelCheck) {
    let Some(held) = clock.held().filter(|held| kernel::confirms(held.wall)) else { return };
    match confirm(held, proposer, support).await {
        Ok(()) => tracing::info!("NTP has confirmed the time"),
        Err(error) => tracing::warn!(%error, "the time could not be confirmed yet"),
    }
}

/// Makes the whole cluster use the time of this machine's clock.
pub async fn confirm(
    held: HeldTime,
    proposer: &Proposer,
    support: &CommandLevelCheck,
) -> Result<(), Error> {
    let confirm = Operation::ConfirmTime { since: held.since, now: held.wall };
    support.ensure(&confirm).await?;
    proposer.commit_accepted("the time", GroupId::CONTROL, confirm).await?;
    Ok(())
}
