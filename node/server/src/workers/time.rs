//! Confirms the time after a start at which the clock was far ahead of the last change. It does so by
//! itself where NTP keeps the clock. Elsewhere an operator does.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::command_level::CommandLevelCheck;
use vaultaire_cluster::runtime::clock::{HeldTime, NodeClock, kernel};
use vaultaire_proto::{GroupId, Operation};

pub const PAUSE: Duration = Duration::from_secs(5);

/// How long a start waits for NTP, so that few objects are dated by a time that is held.
const START_WAIT_MAX: Duration = Duration::from_secs(30);

const START_PAUSE: Duration = Duration::from_secs(1);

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

/// Lets the whole cluster go by what this machine's clock says.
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
