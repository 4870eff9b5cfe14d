//! Lists the versions that could not be replicated, so that an operator can act on each.

use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::link::{Lane, Link, Unsent};
use vaultaire_router::headers::version_text;
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::regions::ReplicationContext;

const FRESH: Consistency = Consistency::Linearizable;
const PAGE: usize = 500;

handlers! {
    context: ReplicationContext;
    ListFailedReplicasRequest => list, reads;
}

/// The first row of a page. Rows are listed in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Position {
    shard: u64,
    link: u64,
    number: u64,
}

impl Position {
    fn parse(token: &str) -> Result<Self, Error> {
        if token.is_empty() {
            return Ok(Self::default());
        }

        let numbers: Result<Vec<u64>, _> = token.split('.').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[shard, link, number]) => Ok(Self { shard, link, number }),
            Ok(_) | Err(_) => {
                Err(Error::Usage("the page token is not valid; list again without one".to_owned()))
            }
        }
    }

    fn token(self) -> String {
        format!("{}.{}.{}", self.shard, self.link, self.number)
    }
}

async fn list(
    ctx: &ReplicationContext,
    request: admin::ListFailedReplicasRequest,
) -> Result<admin::ListFailedReplicasResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let start = Position::parse(&request.page_token)?;
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    if !bucket.rules.has_replication {
        return Err(Error::Unmet(format!("bucket {} does not replicate", bucket.name)));
    }
    if !request.remote.is_empty() {
        region_clients::find(catalog, &request.remote).await?;
    }

    let mut page = admin::ListFailedReplicasResponse::default();
    for shard in ctx.proposer.shards() {
        let links = queries::links(catalog, FRESH, shard, Some(bucket.id)).await?.links;
        for link in links.into_iter().map(|progress| progress.link) {
            let here = (u64::from(shard.0), link.id.0);
            let is_meant = ["", link.remote.as_str()].contains(&request.remote.as_str());
            if !is_meant || link.is_removed || here < (start.shard, start.link) {
                continue;
            }

            let resumed = if here == (start.shard, start.link) { start.number } else { 0 };
            let from = resumed.max(link.failed.first);
            let room = PAGE - page.replicas.len();
            let name = (link.bucket, link.id);
            let rows = queries::unsent(catalog, FRESH, shard, name, Lane::Failed, from, room + 1);
            for row in rows.await? {
                if page.replicas.len() == PAGE {
                    let next = Position { shard: here.0, link: here.1, number: row.number };
                    page.next_page_token = next.token();
                    return Ok(page);
                }
                page.replicas.push(describe(&link, row));
            }
        }
    }
    Ok(page)
}

fn describe(link: &Link, row: Unsent) -> admin::FailedReplica {
    admin::FailedReplica {
        remote: link.remote.clone(),
        destination: link.destination.to_string(),
        key: row.key.to_string(),
        version: version_text(row.null, row.version),
        size_bytes: row.size_bytes,
        queued_at_ms: row.queued_at.0,
        reason: row.refusal,
    }
}
