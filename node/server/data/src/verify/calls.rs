//! `vaultaire verify` and `cluster compare`, as calls of the admin API.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::verify::compare::{GroupComparison, ReplicaDigest};
use crate::verify::run::Run;
use crate::verify::{VerifyContext, stored};

/// How many events are buffered for a slow caller before the check waits.
const EVENTS_MAX: usize = 64;

handlers! {
    context: VerifyContext;
    VerifyRequest => stream, effect;
    CompareReplicasRequest => compare, reads;
}

/// A check that relinks copies, adds checksums or orders paid restores gets an audit record.
fn effect(request: &admin::VerifyRequest) -> Effect {
    let changes = request.relinks || request.restore_archived || request.add_block_checksums;
    Effect::on(&request.backend).unless(!changes)
}

async fn stream(
    ctx: &Arc<VerifyContext>,
    request: admin::VerifyRequest,
) -> Result<Answers<admin::VerifyResponse>, Error> {
    let shared = Arc::clone(ctx);
    if request.attach {
        let row = stored::latest(ctx).await?;
        return Ok(streams::start(&ctx.stop, EVENTS_MAX, |caller| {
            stored::report(shared, row, caller)
        }));
    }

    let run = Run::new(shared, request).await?;
    Ok(streams::start(&ctx.stop, EVENTS_MAX, |caller| run.serve(caller)))
}

async fn compare(
    ctx: &VerifyContext,
    _: admin::CompareReplicasRequest,
) -> Result<admin::CompareReplicasResponse, Error> {
    ctx.control.ensure_groups()?;
    let groups = ctx.comparer.compare().await?;
    Ok(admin::CompareReplicasResponse {
        groups: groups.into_iter().map(comparison_to_proto).collect(),
    })
}

fn comparison_to_proto(comparison: GroupComparison) -> admin::GroupComparison {
    admin::GroupComparison {
        group: format!("{}{}", names::GROUPS, comparison.group),
        replicas: comparison.replicas.into_iter().map(replica).collect(),
    }
}

fn replica(replica: ReplicaDigest) -> admin::ReplicaRows {
    let node = format!("{}{}", names::NODES, replica.node);
    match replica.digest {
        Ok(digest) => admin::ReplicaRows {
            node,
            index: digest.index,
            hash: digest.hash,
            rows: digest.rows,
            differs: replica.differs,
            error: String::new(),
        },
        Err(error) => admin::ReplicaRows { node, error, ..admin::ReplicaRows::default() },
    }
}
