//! The calls that a switchover (a planned move of clients) makes to its destination site: one reports the site's
//! condition, and one lifts its write block. This file has both the client and the server side.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_data::lifecycle::sites::shared_entry;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::switchover::SwitchoverChange;
use vaultaire_proto::site::call::{SharedBucketLock, SiteAnswer, SiteCondition, SiteRequest};
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::site::membership::{SiteMember, SiteMembership};
use vaultaire_proto::{GroupId, Operation};

use crate::regions::{ReplicationContext, filling, site_health, stored_switchovers};
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::{self, FRESH, Roster, STALE};
use crate::sites::fitness::{self, Fitness};

pub const ANSWER_MAX: Duration = Duration::from_secs(20);

/// The buckets that this site shares, in the order of their names.
pub async fn shared_buckets(ctx: &ReplicationContext) -> Result<Vec<Bucket>, Error> {
    let mut shared = Vec::new();
    for bucket in buckets::all(&ctx.proposer).await? {
        if shared_entry(ctx.proposer.catalog(), &bucket).await?.is_some() {
            shared.push(bucket);
        }
    }
    Ok(shared)
}

/// The shared buckets that a switchover of their own blocks.
pub async fn blocked_buckets(ctx: &ReplicationContext) -> Result<Vec<String>, Error> {
    let now = Some(ctx.proposer.clock().now());
    let mut shared = shared_buckets(ctx).await?;
    shared.retain(|bucket| bucket.rules.switchover_until > now);
    Ok(shared.iter().map(|bucket| bucket.name.to_string()).collect())
}

/// Answers [`SiteRequest::GetCondition`]. Only the site that takes the clients has to be fit for them.
pub async fn of_destination(ctx: &ReplicationContext) -> Result<SiteCondition, Error> {
    let condition = of_this_site(ctx).await?;
    let Fitness { obstacle, request_problem } = fitness::check(ctx).await?;

    Ok(SiteCondition { obstacle: condition.obstacle.or(obstacle), request_problem, ..condition })
}

pub async fn of_this_site(ctx: &ReplicationContext) -> Result<SiteCondition, Error> {
    let attention = entries::read_all(ctx, None, entries::needing_attention).await?;
    let unapplied_change = attention.iter().find_map(|entry| {
        let problem = entry.local.problem.as_ref()?;
        Some(format!("{}: {}", entry.subject, problem.describe(&entry.subject.name)))
    });

    let shared = shared_buckets(ctx).await?;
    let encrypts_for_sites =
        !shared.is_empty() && shared.iter().all(|one| one.rules.encrypts_for_sites);
    let locks = shared.into_iter().map(|bucket| SharedBucketLock {
        name: bucket.name.to_string(),
        retention: bucket.rules.lock.and_then(|lock| lock.retention),
    });
    let holding = stored_switchovers::holding_site(&ctx.proposer, FRESH).await?;
    let status = queries::cluster_status(ctx.proposer.catalog(), STALE).await?;

    Ok(SiteCondition {
        obstacle: obstacle(ctx).await?,
        request_problem: None,
        blocking_switchover: holding.map(|row| row.id),
        unapplied_change,
        encrypts_all: status.exported_ring_key > 0 || encrypts_for_sites,
        buckets: locks.collect(),
        key_names: site_health::key_names(ctx.proposer.catalog(), FRESH).await?,
    })
}

async fn obstacle(ctx: &ReplicationContext) -> Result<Option<String>, Error> {
    let proposer = &ctx.proposer;
    let switchovers = stored_switchovers::all(proposer, FRESH).await?;
    if let Some(running) = switchovers.iter().find(|row| row.is_running()) {
        return Ok(Some(format!("a switchover to {} is in progress", running.plan.to)));
    }

    if let Some(name) = blocked_buckets(ctx).await?.first() {
        return Ok(Some(format!(
            "bucket {name} refuses writes until `vaultaire replication switchover {name} --cancel`"
        )));
    }

    let sites = entries::view(ctx, STALE, SiteQuery::Members).await?;
    let remotes = region_clients::all(proposer.catalog(), STALE).await?;
    let removal = sites.membership.as_ref().and_then(SiteMembership::removal);
    let filling = filling::obstacle(proposer, &sites).await?;
    let restore = site_health::incomplete_restore(proposer, &sites, &remotes).await?;
    Ok(removal.or(restore).or(filling))
}

/// Answers [`SiteRequest::AcceptWrites`].
pub async fn accept_writes(ctx: &ReplicationContext, switchover: u64) -> Result<SiteAnswer, Error> {
    let change = SwitchoverChange::Cancel;
    let operation = Operation::ChangeSwitchover { bucket: None, id: switchover, change };
    ctx.proposer.commit_accepted("switchover", GroupId::CONTROL, operation).await?;
    Ok(SiteAnswer::Done)
}

pub fn peer(roster: &Roster, name: &str) -> Result<SiteMember, Error> {
    let peer = roster.peers().find(|peer| peer.name == name && !peer.is_pending);
    peer.ok_or_else(|| {
        Error::Unmet(format!("{name} is not another site: `vaultaire site status` lists the sites"))
    })
}

pub async fn of_site(ctx: &ReplicationContext, name: &str) -> Result<SiteCondition, Error> {
    match ask(ctx, name, SiteRequest::GetCondition).await? {
        SiteAnswer::Condition { condition } => Ok(condition),
        _ => Err(Error::Unmet(format!("{name} {}", SiteError::unexpected()))),
    }
}

pub async fn ask_to_accept_writes(
    ctx: &ReplicationContext,
    name: &str,
    switchover: u64,
) -> Result<(), Error> {
    ask(ctx, name, SiteRequest::AcceptWrites { switchover }).await.map(drop)
}

async fn ask(
    ctx: &ReplicationContext,
    name: &str,
    request: SiteRequest,
) -> Result<SiteAnswer, Error> {
    let roster = Roster::require(ctx).await?;
    let client = SiteClient::of_peer(ctx, &roster, &peer(&roster, name)?).await?;

    client.ask(request, ANSWER_MAX).await.map_err(|error| {
        Error::Unmet(format!(
            "{name} {error}. A switchover of a site needs both sites to be running, and upgraded from 0bab28d"
        ))
    })
}
