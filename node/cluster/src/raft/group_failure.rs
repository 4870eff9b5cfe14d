//! Stops the process when a Raft group has failed. The node would otherwise look alive but commit nothing.
//! A supervisor can then restart it.

use std::sync::Arc;
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::GroupId;

use super::types::TypeConfig;
use crate::machine::Machine;
use crate::raft::state_machine::Raft;
use crate::runtime::moments;

/// The metrics change with every heartbeat, and a failure may wait this long.
const LOOK_EVERY: Duration = Duration::from_secs(1);

type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// Stops the process if the group fails before `stop` is cancelled.
pub async fn run(group: GroupId, raft: Raft, machine: Arc<dyn Machine>, stop: CancellationToken) {
    // Keeps `raft` in use: dropping its last user would end the group too, without a failure.
    let Some(why) = wait_for_failure(raft.metrics(), stop).await else { return };
    tracing::error!(
        %group, why,
        "a Raft group has failed, so this process stops. Restart it; if it stops again, check the disk and the first error above"
    );
    machine.end(&format!("group {group} has failed: {why}"));
}

/// Waits for the group to fail and returns why. Returns nothing if it was stopped.
async fn wait_for_failure(mut metrics: Metrics, stop: CancellationToken) -> Option<String> {
    loop {
        // Copied at once: openraft cannot publish while its metrics are borrowed.
        let running = metrics.borrow_watched().running_state.clone();
        let ended = match running {
            Ok(()) => tokio::select! {
                biased;
                () = stop.cancelled() => return None,
                changed = metrics.changed() => changed.is_err().then(|| "it ended without reporting an error".to_owned()),
            },
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = ended {
            // `stop` is always cancelled before a group is stopped.
            return (!stop.is_cancelled()).then_some(why);
        }
        stop.run_until_cancelled(moments::pause(LOOK_EVERY)).await?;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::raft::tests::World;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_group_that_dies_is_told_from_one_that_is_stopped() {
        let (_folder, world) = World::start_new().await;
        let replica = std::sync::Arc::clone(&world.catalog.replicas()[0]);
        let watch = |stop: &CancellationToken| {
            tokio::spawn(wait_for_failure(replica.raft().metrics(), stop.clone()))
        };
        let (running, stopping) = (CancellationToken::new(), CancellationToken::new());
        let (died, stopped) = (watch(&running), watch(&stopping));
        stopping.cancel();
        world.stop().await;
        assert_eq!(stopped.await.unwrap(), None);
        assert!(died.await.unwrap().is_some(), "nobody had told this one that it ends");
    }
}
