//! Converts the options and findings of a check from and to the messages of the admin API.

use std::collections::BTreeMap;

use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_runtime::grpc::names;

use crate::backends;
use crate::verify::{Finding, Options, VerifyContext};

pub async fn options(
    ctx: &VerifyContext,
    request: &admin::VerifyRequest,
) -> Result<Options, Error> {
    let backend = match request.backend.as_str() {
        "" => None,
        name => Some(backends::named(&ctx.backends, name).await?.id()),
    };

    Ok(Options {
        checksums: request.checksums,
        backend,
        unswept: request.unswept,
        adopts: false,
        relinks: request.relinks,
        reads_clouds: request.read_clouds,
        cloud_read_bytes: 0,
        restores_archived: request.restore_archived,
        adds_block_checksums: request.add_block_checksums,
    })
}

/// Maps the names that this node uses for backends to those that the admin API shows.
pub type DisplayNames = BTreeMap<String, String>;

pub async fn display_names(ctx: &VerifyContext) -> Result<DisplayNames, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let here = rows.iter().filter(|row| !row.state.is_gone()).map(|row| {
        let of_other = row.node.filter(|node| *node != ctx.node);
        let own = of_other.map_or_else(|| row.name.clone(), |node| name_with_node(&row.name, node));
        (own, short_backend(row, &rows))
    });
    Ok(here.collect())
}

pub fn finding_to_proto(finding: Finding, display_names: &DisplayNames) -> admin::VerifyFinding {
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
