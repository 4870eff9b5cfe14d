//! The outboxes in which shards keep events until a destination has accepted them. Webhooks and
//! PostgreSQL sinks both deliver from outboxes.

use vaultaire_cluster::catalog::commands::{Proposer, unexpected};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::events::Outbox;
use vaultaire_proto::{Consistency, GroupId, Operation, Response, TimeMs};

use crate::grpc::names::is_plain;
use crate::workers::WorkerContext;

const FRESH: Consistency = Consistency::Linearizable;

/// The longest name of a destination, in bytes.
const NAME_LEN_MAX: usize = 64;

/// The total backlog of one destination in all shards, and the time of its oldest event.
pub async fn backlog(
    proposer: &Proposer,
    webhook: &str,
) -> Result<(Outbox, Option<TimeMs>), Error> {
    let (catalog, mut sum, mut since) = (proposer.catalog(), Outbox::default(), None);
    for shard in proposer.shards() {
        let outboxes = queries::outboxes(catalog, FRESH, shard).await?;
        for (_, outbox) in outboxes.iter().filter(|(name, _)| name == webhook) {
            sum.waiting = sum.waiting.saturating_add(outbox.waiting);
            sum.lost = sum.lost.saturating_add(outbox.lost);
        }
        let oldest = queries::pending_events(catalog, FRESH, shard, webhook.to_owned(), 1);
        let oldest = oldest.await?.first().map(|(_, event)| event.at);
        since = [since, oldest].into_iter().flatten().min();
    }
    Ok((sum, since))
}

/// Removes delivered events from a shard's outbox, up to the sequence number `until`.
pub async fn remove(
    context: &WorkerContext,
    shard: GroupId,
    webhook: &str,
    until: u64,
) -> Result<(), Error> {
    loop {
        let sent = Operation::EventsSent { webhook: webhook.to_owned(), until };
        match context.proposer.commit(shard, sent).await? {
            Response::Pruned { more: true } => {}
            Response::Pruned { more: false } => return Ok(()),
            other => return Err(unexpected(webhook, "sent events", other)),
        }
    }
}

pub fn check_name(kind: &str, name: &str) -> Result<(), Error> {
    match is_plain(name, NAME_LEN_MAX) {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "{kind} name `{name}` may hold letters, digits and . _ - only, 1 to {NAME_LEN_MAX}"
        ))),
    }
}
