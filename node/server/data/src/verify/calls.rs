//! `vaultaire verify` and `cluster compare`, as calls of the admin API.

use std::collections::BTreeMap;

use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_runtime::admin::verify_response::Event as ProtoEvent;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::backends;
use crate::verify::compare::{GroupComparison, ReplicaDigest};
use crate::verify::{Event, Finding, Options, Verifier, VerifyContext};

/// How many events wait for a slow caller before the check waits too.
const EVENTS_MAX: usize = 64;

handlers! {
    context: VerifyContext;
    VerifyRequest => stream, effect;
    CompareReplicasRequest => compare, reads;
}

/// A check that relinks copies, adds checksums or orders paid restores gets an audit record.
fn effect(request: &admin::VerifyRequest) -> Effect {
    let changes = request.reunite || request.restore_archived || request.add_block_checksums;
    Effect::on(&request.backend).unless(!changes)
}

/// Starts a check that ends when the caller goes away or the node stops.
async fn stream(
    ctx: &VerifyContext,
    request: admin::VerifyRequest,
) -> Result<Answers<admin::VerifyResponse>, Error> {
    let backend = match request.backend.as_str() {
        "" => None,
        name => Some(backends::named(&ctx.backends, name).await?.id()),
    };
    // A disk may have come back on another node a moment ago.
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let display_names = display_names(ctx).await?;
    let options = Options {
        checksums: request.checksums,
        backend,
        unswept: request.unswept,
        adopts: false,
        reunites: request.reunite,
        reads_clouds: request.read_clouds,
        cloud_read_bytes: 0,
        restores_archived: request.restore_archived,
        adds_block_checksums: request.add_block_checksums,
    };
    let events = streams::start(&ctx.stop, EVENTS_MAX, |events| {
        Verifier::of_admin(ctx, options, events).run()
    });
    let to_answer =
        move |event| admin::VerifyResponse { event: Some(event_to_proto(event, &display_names)) };
    Ok(events.map(to_answer))
}

/// Maps the names that this node uses for backends to those that the admin API shows.
type DisplayNames = BTreeMap<String, String>;

async fn display_names(ctx: &VerifyContext) -> Result<DisplayNames, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let here = rows.iter().filter(|row| !row.state.is_gone()).map(|row| {
        let of_other = row.node.filter(|node| *node != ctx.node);
        let own = of_other.map_or_else(|| row.name.clone(), |node| name_with_node(&row.name, node));
        (own, short_backend(row, &rows))
    });
    Ok(here.collect())
}

fn event_to_proto(event: Event, display_names: &DisplayNames) -> ProtoEvent {
    match event {
        Event::Progress(progress) => ProtoEvent::Progress(progress),
        Event::Finding(finding) => ProtoEvent::Finding(finding_to_proto(finding, display_names)),
        Event::Summary(summary) => ProtoEvent::Summary(summary),
    }
}

fn finding_to_proto(finding: Finding, display_names: &DisplayNames) -> admin::VerifyFinding {
    let backend = match finding.backend.as_str() {
        "" => String::new(),
        name => {
            format!("{}{}", names::BACKENDS, display_names.get(name).map_or(name, String::as_str))
        }
    };
    let bucket = match finding.bucket.as_str() {
        "" => String::new(),
        name => format!("{}{name}", names::BUCKETS),
    };
    admin::VerifyFinding {
        kind: finding.kind.into(),
        backend,
        backend_key: finding.backend_key,
        bucket,
        object_key: finding.object_key,
        version_id: finding.version_id,
        detail: finding.detail,
        unchecked_copies: finding.unchecked_copies,
        written_ms: finding.written_ms,
        size_bytes: finding.size_bytes,
        unexamined_reason: finding.unexamined_reason,
        is_archived: finding.is_archived,
        is_unrecovered: finding.is_unrecovered,
    }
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
