//! `vaultaire replication remote rejoin`: lets a region replicate again after it was stopped or paused for longer than
//! tombstones are kept. Sending is blocked until then, because it could revive versions that the destination has
//! deleted.

use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::row::link::{Links, Presence};
use vaultaire_proto::row::tombstone::RETENTION_DAYS;
use vaultaire_proto::{Operation, TimeMs};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::{admin, handlers};

use crate::regions::ReplicationContext;

/// An unchanged failure is recorded this often, to show that the region is running.
const PRESENCE_INTERVAL_MS: u64 = 60 * 60 * 1000;

handlers! {
    context: ReplicationContext;
    RejoinRemoteRequest => rejoin, |request| Effect::on(&request.name);
}

async fn rejoin(
    ctx: &ReplicationContext,
    request: admin::RejoinRemoteRequest,
) -> Result<admin::RejoinRemoteResponse, Error> {
    let remote = region_clients::find(ctx.proposer.catalog(), &request.name).await?.name;
    let operation = Operation::RejoinRemote { remote };
    ctx.control.ensure_supported(&operation).await?;

    for shard in ctx.proposer.shards() {
        ctx.proposer.commit_accepted(&request.name, shard, operation.clone()).await?;
    }
    Ok(admin::RejoinRemoteResponse {})
}

/// Fails while a shard must not send to a remote.
pub fn ensure_present(links: &Links, remote: &str, now: TimeMs) -> Result<(), Error> {
    let was_absent = links.contact(remote).is_some_and(|contact| contact.presence.was_absent(now));
    if !was_absent || !links.links.iter().any(|progress| progress.link.has_reached(remote)) {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "this region was stopped, paused or rolled back for more than {RETENTION_DAYS} days, so \
         {remote} may have forgotten its removals of that time: check the differences with \
         `vaultaire replication verify BUCKET`, then run `vaultaire replication remote rejoin {remote}`"
    )))
}

/// Whether a failed attempt must be recorded although its error is unchanged.
pub fn is_due(presence: Presence, now: TimeMs) -> bool {
    presence.tried_at != TimeMs(0) && now.since_ms(presence.tried_at) > PRESENCE_INTERVAL_MS
}
