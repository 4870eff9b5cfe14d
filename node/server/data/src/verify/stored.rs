//! Manages stored verifications, which have a checkpoint in the catalog and outlive their caller: resumes and cancels
//! those of this node, and reports the progress of any.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::NodePhase;
use vaultaire_proto::row::stored_operation::{
    StoredOperation, StoredOperationChange, StoredOperationKind, StoredOperationPhase,
};
use vaultaire_runtime::admin::verify_response::Event as Answer;
use vaultaire_runtime::admin::{VerifyProgress, VerifyResponse};
use vaultaire_runtime::grpc::method::encode;

use crate::stored_operations;
use crate::verify::run::{self, Caller, Run};
use crate::verify::{VerifyContext, checkpoint};

pub const PAUSE: Duration = Duration::from_secs(2);

const KIND: StoredOperationKind = StoredOperationKind::Verification;

/// A check fails if it is resumed this many times without advancing.
const ATTEMPTS_MAX: u32 = 10;

const REPORT_PAUSE: Duration = Duration::from_secs(1);

/// Several times the longest pause between two checkpoints.
const SILENCE_MAX: Duration = Duration::from_secs(300);

pub async fn step(ctx: &Arc<VerifyContext>) {
    if let Err(error) = review(ctx).await {
        tracing::debug!(%error, "stored verifications could not be reviewed");
    }
}

async fn review(ctx: &Arc<VerifyContext>) -> Result<(), Error> {
    for row in stored_operations::all(&ctx.proposer, Consistency::Stale, KIND).await? {
        if row.phase == StoredOperationPhase::Cancelled {
            ctx.running.cancel(row.id);
        } else if row.is_running() && row.node != ctx.node {
            end_if_node_is_removed(ctx, &row).await?;
        } else if row.is_running() && !ctx.running.contains(row.id) {
            spawn(Arc::clone(ctx), row.id);
        }
    }
    Ok(())
}

async fn end_if_node_is_removed(ctx: &VerifyContext, row: &StoredOperation) -> Result<(), Error> {
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await?;

    if nodes.iter().any(|node| node.id == row.node && node.phase == NodePhase::Removed) {
        let fail =
            StoredOperationChange::Fail { failure: format!("node {} was removed", row.node) };
        stored_operations::change(&ctx.proposer, row.id, fail).await?;
    }
    Ok(())
}

fn spawn(ctx: Arc<VerifyContext>, id: u32) {
    let cancelled = CancellationToken::new();
    ctx.running.insert(id, cancelled.clone());

    tokio::spawn(ctx.stop.clone().run_until_cancelled_owned(async move {
        let outcome = Box::pin(resume(&ctx, id, cancelled)).await;
        run::end(&ctx, id, &outcome).await;
    }));
}

async fn resume(
    ctx: &Arc<VerifyContext>,
    id: u32,
    cancelled: CancellationToken,
) -> Result<(), Error> {
    let mut saved = checkpoint::decode(&stored_operations::get(&ctx.proposer, KIND, id).await?)?;
    if saved.generation != ctx.proposer.catalog().cluster().generation {
        return Err(Error::Unmet("the cluster was restored or recovered meanwhile".to_owned()));
    }

    saved.attempts += 1;
    if saved.attempts > ATTEMPTS_MAX {
        return Err(Error::Unmet(format!(
            "it was interrupted {ATTEMPTS_MAX} times without advancing"
        )));
    }

    let save = StoredOperationChange::Save { checkpoint: encode(&saved).to_vec() };
    if !stored_operations::change(&ctx.proposer, id, save).await? {
        return Ok(());
    }

    tracing::info!(id, "resuming a verification");
    Run::from_checkpoint(Arc::clone(ctx), Some(id), saved).await?.resume(cancelled).await
}

pub async fn latest(ctx: &VerifyContext) -> Result<StoredOperation, Error> {
    let rows = stored_operations::all(&ctx.proposer, Consistency::Linearizable, KIND).await?;

    rows.into_iter().max_by_key(|row| row.began).ok_or_else(|| {
        let why = "no verification is stored: only those that took five seconds or more are, for seven days";
        Error::Unmet(why.to_owned())
    })
}

/// Sends the progress of a check until it ends, and then its result.
pub async fn report(
    ctx: Arc<VerifyContext>,
    mut row: StoredOperation,
    caller: Caller,
) -> Result<(), Error> {
    let mut changed_at = Instant::now();
    send_progress(&caller, &row).await?;

    while row.is_running() && !caller.is_closed() {
        sleep(REPORT_PAUSE).await;

        match stored_operations::get(&ctx.proposer, KIND, row.id).await {
            Ok(current) if current != row => {
                row = current;
                changed_at = Instant::now();
                send_progress(&caller, &row).await?;
            }
            _ if changed_at.elapsed() >= SILENCE_MAX => {
                return Err(Error::Unmet(format!(
                    "node {} reports no progress. The verification continues when that node is available",
                    row.node
                )));
            }
            // Queries fail while a leader is elected.
            Ok(_) | Err(_) => {}
        }
    }
    send_result(&caller, &row).await
}

async fn send_progress(caller: &Caller, row: &StoredOperation) -> Result<(), Error> {
    let progress = checkpoint::decode(row)?.progress.unwrap_or_default();
    let progress = VerifyProgress { operation_id: row.id, began_ms: row.began.0, ..progress };

    send(caller, Answer::Progress(progress)).await;
    Ok(())
}

async fn send_result(caller: &Caller, row: &StoredOperation) -> Result<(), Error> {
    match row.phase {
        StoredOperationPhase::Completed => {}
        StoredOperationPhase::Running => return Ok(()),
        StoredOperationPhase::Cancelled => return Err(run::cancellation()),
        StoredOperationPhase::Failed => {
            let why = format!(
                "the verification has failed: {}. Run `vaultaire verify` again",
                row.failure
            );
            return Err(Error::Unmet(why));
        }
    }

    let saved = checkpoint::decode(row)?;
    for finding in saved.findings {
        send(caller, Answer::Finding(finding)).await;
    }
    send(caller, Answer::Summary(saved.summary.unwrap_or_default())).await;
    Ok(())
}

async fn send(caller: &Caller, answer: Answer) {
    // A failed send means that the caller has disconnected.
    let _sent = caller.send(Ok(VerifyResponse { event: Some(answer) })).await;
}
