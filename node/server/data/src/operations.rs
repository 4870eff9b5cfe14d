//! Admin calls for long-running operations, whose state is derived from the catalog: membership changes, backends that
//! are being emptied, verifications, evacuations and migration cutovers.

mod cutovers;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::stored_operation::{
    StoredOperation, StoredOperationChange, StoredOperationKind, StoredOperationPhase,
};
use vaultaire_proto::row::{BackendRow, BackendState, NodePhase, NodeRole, NodeRow};
use vaultaire_proto::{BackendId, BucketName, Consistency, NodeId, Rejection};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::evacuation::evacuees::TierBackends;
use crate::members::MembersContext;
use crate::members::node_reports::behind;
use crate::verify::checkpoint;
use crate::verify::tally::problem_count;
use crate::{evacuation, stored_operations};

const FRESH: Consistency = Consistency::Linearizable;

const VERIFICATION: StoredOperationKind = StoredOperationKind::Verification;

/// How often a watched operation is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A watch ends after this many failed checks in a row.
const FAILURES_MAX: u32 = 120;

/// How many updates are buffered for a slow caller before the watch waits.
const UPDATES_MAX: usize = 1;

handlers! {
    context: MembersContext;
    ListOperationsRequest => list, reads;
    GetOperationRequest => get_named, reads;
    WatchOperationRequest => watch, reads;
    CancelOperationRequest => cancel, |request| Effect::on(&request.name);
}

/// The subject of an operation, from which the operation's name is derived.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Node(NodeId),
    Backend(BackendId),
    Verification(u32),
    Evacuation(u32),
    Cutover(BucketName),
}

impl Subject {
    fn parse(name: &str) -> Result<Self, Error> {
        let own = names::within(names::OPERATIONS, name)?;
        let (of, id) = own.split_once('/').unwrap_or_default();
        let subject = match of {
            "nodes" => id.parse().ok().map(NodeId).map(Self::Node),
            "backends" => id.parse().ok().map(BackendId).map(Self::Backend),
            "verifications" => id.parse().ok().map(Self::Verification),
            "evacuations" => id.parse().ok().map(Self::Evacuation),
            "cutovers" => BucketName::parse_stored(id).ok().map(Self::Cutover),
            _ => None,
        };
        subject.ok_or_else(|| {
            Error::Usage(format!(
                "`{name}` is not an operation: operations are named like operations/nodes/4 and operations/backends/7"
            ))
        })
    }
}

async fn list(
    ctx: &MembersContext,
    _: admin::ListOperationsRequest,
) -> Result<admin::ListOperationsResponse, Error> {
    let mut operations = Vec::new();
    for row in queries::nodes(ctx.proposer.catalog(), FRESH).await? {
        if node_kind(&row).is_some() {
            operations.push(node_operation(ctx, &row).await);
        }
    }
    let backends = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    for row in backends.iter().filter(|row| backend_kind(row).is_some()) {
        operations.push(backend_operation(ctx, row, &backends).await?);
    }
    for row in stored_operations::all(&ctx.proposer, FRESH, VERIFICATION).await? {
        operations.push(verification(&row));
    }
    operations.extend(cutovers::all(&ctx.proposer).await?);
    operations.retain(|operation| !operation.done);

    // An evacuation whose manifest has not been fetched still keeps the data of its source tier.
    for stored in evacuation::stored::all(&ctx.proposer, FRESH).await? {
        if evacuation::stored::is_running(&stored) {
            operations.push(evacuation_operation(ctx, stored).await?);
        }
    }
    Ok(admin::ListOperationsResponse { operations })
}

async fn get(ctx: &MembersContext, subject: &Subject) -> Result<admin::Operation, Error> {
    match *subject {
        Subject::Node(node) => {
            let nodes = queries::nodes(ctx.proposer.catalog(), FRESH).await?;
            match nodes.iter().find(|row| row.id == node) {
                Some(row) => Ok(node_operation(ctx, row).await),
                None => Err(rejected(&format!("node {node}"), Rejection::NoSuchNode)),
            }
        }
        Subject::Backend(backend) => {
            let backends = queries::backends(ctx.proposer.catalog(), FRESH).await?;
            match backends.iter().find(|row| row.id == backend) {
                Some(row) => backend_operation(ctx, row, &backends).await,
                None => Err(rejected(&format!("backend {backend}"), Rejection::NoSuchBackend)),
            }
        }
        Subject::Verification(id) => {
            Ok(verification(&stored_operations::get(&ctx.proposer, VERIFICATION, id).await?))
        }
        Subject::Evacuation(id) => {
            evacuation_operation(ctx, evacuation::stored::get(&ctx.proposer, id).await?).await
        }
        Subject::Cutover(ref bucket) => cutovers::get(&ctx.proposer, bucket).await,
    }
}

async fn evacuation_operation(
    ctx: &MembersContext,
    stored: admin::Evacuation,
) -> Result<admin::Operation, Error> {
    let tier = TierBackends::of(&ctx.proposer, &stored.from).await?;
    let kind = evacuation::stored::is_running(&stored).then_some(admin::OperationKind::Evacuate);

    Ok(admin::Operation {
        name: names::operation_of_evacuation(stored.id),
        kind: kind.unwrap_or_default().into(),
        subject: format!("{}{}", names::TIERS, stored.from),
        done: !evacuation::stored::is_moving(&stored),
        left: Some(tier.live_blobs(ctx.proposer.catalog()).await?),
        unit: admin::OperationUnit::Blobs.into(),
        problem: stored.problem,
    })
}

fn verification(row: &StoredOperation) -> admin::Operation {
    let kind = row.is_running().then_some(admin::OperationKind::Verify);
    let saved = checkpoint::decode(row).ok();
    let summary = saved.as_ref().and_then(|saved| saved.summary).unwrap_or_default();

    let problem = match row.phase {
        StoredOperationPhase::Running | StoredOperationPhase::Completed
            if problem_count(&summary) > 0 =>
        {
            format!(
                "the verification has found {} problem(s): `vaultaire verify --attach` shows them",
                problem_count(&summary)
            )
        }
        StoredOperationPhase::Running | StoredOperationPhase::Completed => String::new(),
        StoredOperationPhase::Failed => format!("the verification has failed: {}", row.failure),
        StoredOperationPhase::Cancelled => "the verification was cancelled".to_owned(),
    };

    admin::Operation {
        name: names::operation_of_verification(row.id),
        kind: kind.unwrap_or_default().into(),
        subject: format!("{}{}", names::NODES, row.node),
        done: !row.is_running(),
        left: saved.as_ref().map(checkpoint::remaining_blobs),
        unit: admin::OperationUnit::Blobs.into(),
        problem,
    }
}

async fn cancel(
    ctx: &MembersContext,
    request: admin::CancelOperationRequest,
) -> Result<admin::CancelOperationResponse, Error> {
    let was_running = match Subject::parse(&request.name)? {
        Subject::Verification(id) => {
            stored_operations::get(&ctx.proposer, VERIFICATION, id).await?;
            stored_operations::change(&ctx.proposer, id, StoredOperationChange::Cancel).await?
        }
        Subject::Evacuation(id) => evacuation::stored::cancel(&ctx.proposer, id).await?,
        Subject::Cutover(bucket) => cutovers::cancel(&ctx.proposer, &bucket).await?,
        Subject::Node(_) | Subject::Backend(_) => {
            let rule = "only a verification, an evacuation or a cutover can be cancelled; \
                        `vaultaire backend activate` ends a drain";
            return Err(Error::Usage(rule.to_owned()));
        }
    };

    if !was_running {
        let name = names::within(names::OPERATIONS, &request.name)?;
        return Err(Error::Unmet(format!("{name} has ended already")));
    }
    Ok(admin::CancelOperationResponse {})
}

fn node_kind(row: &NodeRow) -> Option<admin::OperationKind> {
    match row.phase {
        NodePhase::Joining => Some(admin::OperationKind::Join),
        NodePhase::Changing => Some(admin::OperationKind::SetRole),
        NodePhase::Leaving => Some(admin::OperationKind::Remove),
        NodePhase::Member | NodePhase::Removed => None,
    }
}

async fn node_operation(ctx: &MembersContext, row: &NodeRow) -> admin::Operation {
    let kind = node_kind(row);
    let left = match kind {
        Some(_) if row.role != NodeRole::Gateway => behind(ctx, row.id).await,
        Some(_) | None => None,
    };
    admin::Operation {
        name: names::operation_of_node(row.id),
        kind: kind.unwrap_or_default().into(),
        subject: format!("{}{}", names::NODES, row.id),
        done: kind.is_none(),
        left,
        unit: admin::OperationUnit::Entries.into(),
        problem: String::new(),
    }
}

/// An empty backend stays if it was drained, and is removed if it was lost.
fn backend_kind(row: &BackendRow) -> Option<admin::OperationKind> {
    match row.state {
        BackendState::Draining => Some(admin::OperationKind::Drain),
        BackendState::Lost => Some(admin::OperationKind::CopyAgain),
        BackendState::Active | BackendState::Removed => None,
    }
}

async fn backend_operation(
    ctx: &MembersContext,
    row: &BackendRow,
    all: &[BackendRow],
) -> Result<admin::Operation, Error> {
    let kind = backend_kind(row);
    let left = match kind {
        Some(_) => queries::live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?.0,
        None => 0,
    };
    let done = match row.state {
        BackendState::Draining => left == 0,
        BackendState::Lost => false,
        BackendState::Active | BackendState::Removed => true,
    };
    let kind = kind.filter(|_| !done).unwrap_or_default();
    Ok(admin::Operation {
        name: names::operation_of_backend(row.id),
        kind: kind.into(),
        subject: format!("{}{}", names::BACKENDS, short_backend(row, all)),
        done,
        left: Some(left),
        unit: admin::OperationUnit::Blobs.into(),
        problem: String::new(),
    })
}

/// Streams the state of an operation until it is done, the caller leaves, or this node stops.
async fn watch(
    ctx: &Arc<MembersContext>,
    request: admin::WatchOperationRequest,
) -> Result<Answers<admin::Operation>, Error> {
    let subject = Subject::parse(&request.name)?;
    // An unknown operation is an error of the call, not of the stream.
    let first = get(ctx, &subject).await?;
    let shared = Arc::clone(ctx);

    // A stop is no failure of the operation, which continues. The last update says whether it is done.
    Ok(streams::start(&CancellationToken::new(), UPDATES_MAX, move |updates| async move {
        let sending = send_updates(&shared, subject, first, &updates);
        shared.stop.run_until_cancelled(sending).await.unwrap_or(Ok(()))
    }))
}

async fn send_updates(
    ctx: &MembersContext,
    subject: Subject,
    mut last: admin::Operation,
    updates: &mpsc::Sender<Result<admin::Operation, Error>>,
) -> Result<(), Error> {
    let mut failures = 0;
    let mut is_new = true;
    loop {
        if is_new && (updates.send(Ok(last.clone())).await.is_err() || last.done) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        is_new = false;
        match get(ctx, &subject).await {
            Ok(now) => {
                (failures, is_new) = (0, now != last);
                last = now;
            }
            // Queries fail while a leader is elected.
            Err(_) if failures < FAILURES_MAX => failures += 1,
            Err(error) => return Err(error),
        }
    }
}

async fn get_named(
    ctx: &MembersContext,
    request: admin::GetOperationRequest,
) -> Result<admin::Operation, Error> {
    get(ctx, &Subject::parse(&request.name)?).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_verification_with_findings_has_a_problem() {
        let completed = |dangling| {
            let summary = Some(admin::VerifySummary { dangling, ..Default::default() });
            let saved = admin::VerifyCheckpoint { summary, ..Default::default() };

            verification(&StoredOperation {
                checkpoint: vaultaire_runtime::grpc::method::encode(&saved).to_vec(),
                phase: StoredOperationPhase::Completed,
                id: 1,
                kind: VERIFICATION,
                node: NodeId(1),
                began: Default::default(),
                changed: Default::default(),
                failure: String::new(),
            })
        };

        assert_eq!(completed(0).problem, "");
        assert!(completed(2).problem.contains("2 problem(s)"));
    }

    #[test]
    fn operations_are_named_after_what_they_change() {
        for subject in [
            Subject::Node(NodeId(4)),
            Subject::Backend(BackendId(7)),
            Subject::Verification(8),
            Subject::Evacuation(9),
            Subject::Cutover(BucketName::parse("photos").unwrap()),
        ] {
            let name = match subject {
                Subject::Node(node) => names::operation_of_node(node),
                Subject::Backend(backend) => names::operation_of_backend(backend),
                Subject::Verification(id) => names::operation_of_verification(id),
                Subject::Evacuation(id) => names::operation_of_evacuation(id),
                Subject::Cutover(ref bucket) => names::operation_of_cutover(bucket),
            };
            assert_eq!(Subject::parse(&name).unwrap(), subject);
        }
        for wrong in ["", "nodes/4", "operations/4", "operations/nodes/", "operations/nodes/x"] {
            assert!(Subject::parse(wrong).is_err(), "{wrong}");
        }
    }
}
