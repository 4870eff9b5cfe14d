//! `vaultaire cluster compare`: whether all nodes have the same rows.

use vaultaire_cluster::error::Error;

use crate::admin;
use crate::grpc::names;
use crate::operator::context::AdminContext;
use crate::verify::compare::{GroupComparison, ReplicaDigest};

pub async fn compare(ctx: &AdminContext) -> Result<admin::CompareReplicasResponse, Error> {
    ctx.ensure_groups()?;
    let groups = ctx.comparer.compare().await?;
    Ok(admin::CompareReplicasResponse { groups: groups.into_iter().map(to_proto).collect() })
}

fn to_proto(comparison: GroupComparison) -> admin::GroupComparison {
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
