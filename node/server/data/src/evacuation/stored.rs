//! Starts, reads and ends the catalog row that tracks an evacuation (the move of all data out of a tier). The source
//! tier's garbage is kept from before the start until the evacuation is finished or cancelled.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::stored_operation::{
    STORED_MAX, StoredOperation, StoredOperationChange, StoredOperationKind, StoredOperationPhase,
};
use vaultaire_proto::{Consistency, NodeId, Operation};
use vaultaire_runtime::admin::{
    Evacuation, EvacuationCheckpoint, EvacuationStage, StartEvacuationRequest,
};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::method;

use super::evacuees::{self, RESTORED_DAYS};
use crate::stored_operations;
use crate::tiers::{TiersContext, transfer};

const KIND: StoredOperationKind = StoredOperationKind::Evacuation;
const FRESH: Consistency = Consistency::Linearizable;

pub async fn all(proposer: &Proposer, consistency: Consistency) -> Result<Vec<Evacuation>, Error> {
    stored_operations::all(proposer, consistency, KIND).await?.iter().map(describe).collect()
}

pub async fn get(proposer: &Proposer, id: u32) -> Result<Evacuation, Error> {
    describe(&stored_operations::get(proposer, KIND, id).await?)
}

pub(super) async fn checkpoint(
    proposer: &Proposer,
    id: u32,
) -> Result<EvacuationCheckpoint, Error> {
    decode(&stored_operations::get(proposer, KIND, id).await?)
}

/// Returns false if the evacuation has ended.
pub(super) async fn save(
    proposer: &Proposer,
    id: u32,
    saved: &EvacuationCheckpoint,
) -> Result<bool, Error> {
    let checkpoint = method::encode(saved).to_vec();
    let change = match saved.evacuation.as_ref().map(Evacuation::stage) {
        Some(EvacuationStage::Completed) => StoredOperationChange::Complete { checkpoint },
        Some(_) | None => StoredOperationChange::Save { checkpoint },
    };
    stored_operations::change(proposer, id, change).await
}

pub fn is_moving(evacuation: &Evacuation) -> bool {
    matches!(
        evacuation.stage(),
        EvacuationStage::Restoring | EvacuationStage::Moving | EvacuationStage::Withdrawing
    )
}

pub fn is_running(evacuation: &Evacuation) -> bool {
    is_moving(evacuation) || evacuation.stage() == EvacuationStage::AwaitingManifest
}

/// The request has the bare names of the tiers.
pub(super) async fn start(
    ctx: &TiersContext,
    request: StartEvacuationRequest,
) -> Result<Evacuation, Error> {
    let StartEvacuationRequest { from, to, speed, restore_days } = request;
    let proposer = &ctx.proposer;
    if !stored_operations::are_supported(proposer, FRESH).await? {
        return Err(Error::Unmet(
            "the cluster can run an evacuation once all nodes are upgraded".to_owned(),
        ));
    }

    // Two evacuations through one tier would move the same versions back and forth.
    let overlaps = |other: &Evacuation| other.from == from || other.from == to || other.to == from;
    let others = all(proposer, FRESH).await?;
    let running = others.into_iter().find(|other| is_running(other) && overlaps(other));
    if let Some(other) =
        running.as_ref().filter(|other| other.stage() == EvacuationStage::Withdrawing)
    {
        return Err(Error::Unmet(format!(
            "a cancelled evacuation is still withdrawing its moves: run `vaultaire operations wait evacuations/{}` first",
            other.id
        )));
    }
    if let Some(other) = running.as_ref().filter(|other| other.from != from || other.to != to) {
        return Err(Error::Unmet(format!(
            "{0} is being evacuated to {1}: finish that with `vaultaire tier evacuate {0} --to {1}`, or run \
             `vaultaire operations cancel evacuations/{2}`",
            other.from, other.to, other.id
        )));
    }

    for shard in proposer.shards() {
        proposer.commit_accepted("the evacuation", shard, Operation::TrackMoveSources).await?;
    }
    evacuees::keep_bytes(&ctx.control, &from, true).await?;
    if let Some(running) = running {
        return resume(proposer, running).await;
    }

    let is_archive = transfer::archives(proposer).await?.contains(&from);
    let stage = if is_archive { EvacuationStage::Restoring } else { EvacuationStage::Moving };
    let saved = EvacuationCheckpoint {
        evacuation: Some(Evacuation { from, to, stage: stage.into(), ..Evacuation::default() }),
        speed,
        restore_days: restore_days.max(RESTORED_DAYS),
        generation: proposer.catalog().cluster().generation.into(),
        ..EvacuationCheckpoint::default()
    };

    begin(proposer, ctx.node, &saved).await
}

async fn begin(
    proposer: &Proposer,
    node: NodeId,
    saved: &EvacuationCheckpoint,
) -> Result<Evacuation, Error> {
    let id = stored_operations::new_id();
    let checkpoint = method::encode(saved).to_vec();
    let begin = StoredOperationChange::Begin { kind: KIND, node, checkpoint };
    if !stored_operations::change(proposer, id, begin).await? {
        return Err(Error::Unmet(format!(
            "{STORED_MAX} verifications and evacuations are running: cancel one with `vaultaire operations cancel`"
        )));
    }
    get(proposer, id).await
}

/// Resumes an evacuation. Rules may have moved versions into the source tier while the manifest was waiting to be
/// fetched.
async fn resume(proposer: &Proposer, running: Evacuation) -> Result<Evacuation, Error> {
    if is_moving(&running) {
        return Ok(running);
    }

    let mut saved = checkpoint(proposer, running.id).await?;
    saved.evacuation.get_or_insert_default().set_stage(EvacuationStage::Moving);
    save(proposer, running.id, &saved).await?;
    get(proposer, running.id).await
}

pub(super) fn ensure_moved(evacuation: &Evacuation) -> Result<(), Error> {
    if evacuation.stage() == EvacuationStage::AwaitingManifest {
        return Ok(());
    }

    let Evacuation { id, from, to, .. } = evacuation;
    Err(Error::Unmet(format!(
        "evacuation {id} is still moving versions, or has ended: repeat `vaultaire tier evacuate {from} --to {to}`"
    )))
}

pub(super) async fn finish(control: &ControlPlane, id: u32) -> Result<Evacuation, Error> {
    let proposer = &control.proposer;
    let row = stored_operations::get(proposer, KIND, id).await?;
    let evacuation = describe(&row)?;
    if evacuation.stage() == EvacuationStage::Completed {
        return Ok(evacuation);
    }

    ensure_moved(&evacuation)?;
    evacuees::keep_bytes(control, &evacuation.from, false).await?;

    let complete = StoredOperationChange::Complete { checkpoint: row.checkpoint };
    stored_operations::change(proposer, id, complete).await?;
    get(proposer, id).await
}

/// The moved versions stay in the destination. A new operation withdraws the queued moves, since the worker
/// could overwrite a change of this one's stage. Returns false if the evacuation has ended.
pub async fn cancel(proposer: &Proposer, id: u32) -> Result<bool, Error> {
    let row = stored_operations::get(proposer, KIND, id).await?;
    let evacuation = describe(&row)?;
    let is_other =
        |other: &Evacuation| other.id != id && other.from == evacuation.from && is_running(other);
    let is_replaced = all(proposer, FRESH).await?.iter().any(is_other);

    // One that has failed, or whose cancellation was interrupted, still keeps the data of its tier.
    let rows = queries::backends(proposer.catalog(), FRESH).await?;
    let is_kept = rows.iter().any(|row| row.tier() == evacuation.from && row.keeps_garbage);
    if evacuation.stage() == EvacuationStage::Withdrawing {
        return Err(Error::Usage(format!("evacuation {id} is a cancellation, and ends by itself")));
    }
    if !is_running(&evacuation) && (is_replaced || !is_kept) {
        return Ok(false);
    }

    stored_operations::change(proposer, id, StoredOperationChange::Cancel).await?;

    let Evacuation { from, to, .. } = evacuation;
    let stage = EvacuationStage::Withdrawing.into();
    let saved = EvacuationCheckpoint {
        evacuation: Some(Evacuation { from, to, stage, ..Evacuation::default() }),
        generation: proposer.catalog().cluster().generation.into(),
        speed: decode(&row)?.speed,
        ..EvacuationCheckpoint::default()
    };
    begin(proposer, row.node, &saved).await.map(|_| true)
}

fn decode(row: &StoredOperation) -> Result<EvacuationCheckpoint, Error> {
    method::decode(row.checkpoint.clone().into())
        .map_err(|status| Error::engine("reading a stored evacuation", status.message()))
}

fn describe(row: &StoredOperation) -> Result<Evacuation, Error> {
    let mut evacuation = Evacuation { id: row.id, ..decode(row)?.evacuation.unwrap_or_default() };

    match row.phase {
        StoredOperationPhase::Running => {}
        StoredOperationPhase::Completed => evacuation.set_stage(EvacuationStage::Completed),
        StoredOperationPhase::Cancelled => {
            evacuation.set_stage(EvacuationStage::Cancelled);
            "the evacuation was cancelled".clone_into(&mut evacuation.problem);
        }
        StoredOperationPhase::Failed => {
            evacuation.set_stage(EvacuationStage::Failed);
            evacuation.problem = format!("the evacuation has failed: {}", row.failure);
        }
    }
    Ok(evacuation)
}
