//! Runs the current phase of each switchover (a planned move of clients to another region) in a task, on the control
//! group's leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_proto::GroupId;
use vaultaire_proto::row::switchover::SwitchoverPhase;
use vaultaire_runtime::workers::WorkerContext;

use super::phases;
use crate::regions::{ReplicationContext, stored_switchovers};
use crate::sites::entries::STALE;

pub const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct SwitchoverWorker {
    ctx: Arc<ReplicationContext>,
    /// By the ID of the switchover.
    tasks: BTreeMap<u64, AbortOnDropHandle<()>>,
}

impl SwitchoverWorker {
    pub fn new(ctx: Arc<ReplicationContext>) -> Self {
        Self { ctx, tasks: BTreeMap::new() }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        if !(context.leads)(GroupId::CONTROL) {
            return self.tasks.clear();
        }
        if let Err(error) = self.keep_tasks().await {
            tracing::warn!(%error, "switchovers could not be read; will retry");
        }
    }

    async fn keep_tasks(&mut self) -> Result<(), Error> {
        self.tasks.retain(|_, task| !task.is_finished());

        let mut rows = stored_switchovers::all(&self.ctx.proposer, STALE).await?;
        rows.retain(|row| row.phase != SwitchoverPhase::Cancelled);
        self.tasks.retain(|id, _| rows.iter().any(|row| row.id == *id));

        for row in rows.into_iter().filter(|row| row.is_running()) {
            let ctx = Arc::clone(&self.ctx);
            self.tasks.entry(row.id).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(async move {
                    if let Err(error) = phases::run(&ctx, &row).await {
                        tracing::info!(%error, to = row.plan.to, "a switchover was interrupted");
                    }
                }))
            });
        }
        Ok(())
    }
}
