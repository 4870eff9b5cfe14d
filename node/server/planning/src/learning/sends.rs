//! Carries out a tiering plan: gives each shard the share of the risk budget that its moves need, and then commits a
//! command for each move. Workers copy the data later.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::objects::parse_key;
use vaultaire_data::pricing::gather::TieredBuckets;
use vaultaire_learner::live::Planned;
use vaultaire_learner::live::proposals::Proposal;
use vaultaire_proto::command::{SendToTier, Target, shard_of};
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{GroupId, Operation, Rejection, Response};

use super::budgets::Budget;
use super::headroom::Headroom;
use super::planner::{Planner, saved};
use super::stock::PlannedVersion;

const IN_FLIGHT: usize = 32;

/// Budget shares are sent to the shards for this many moves at a time.
const BATCH: usize = 10_000;

/// Returns false if some moves could not be queued.
pub async fn carry_out(
    planner: &Planner,
    (buckets, book): (&TieredBuckets, &Book),
    planned: &Planned,
) -> Result<bool, Error> {
    let mut live = BTreeMap::new();
    for (bucket, tiering) in buckets.values().filter(|(_, tiering)| tiering.live) {
        let total =
            tiering.budget_nano_usd.saturating_add(saved(&planned.savings, bucket.name.as_str()));
        let budget = Budget::new(total, planner.shares(bucket.id).await?);
        planner.configure(bucket.id, tiering, &budget.shares).await?;
        live.insert(bucket.name.as_str(), (bucket, tiering, budget));
    }
    let mut headroom = Headroom::measure(&planner.objects).await?;
    let shards = planner.objects.proposer.catalog().cluster().shards;
    let (mut batches, mut is_complete) = (blocking::batches(&planned.proposals, BATCH), true);
    while let Some(proposals) = batches.try_next().await? {
        let (mut sends, mut changed) = (Vec::new(), BTreeSet::new());
        for proposal in &proposals {
            let Some((bucket, _, budget)) = live.get_mut(proposal.bucket.as_str()) else {
                continue;
            };
            let Some(send) = command(bucket, book, proposal)? else { continue };
            if !headroom.take(&send.tier, proposal.size_bytes, bucket.copies.unwrap_or_default()) {
                continue;
            }
            let shard = shard_of(bucket.id, &send.target.key, shards);
            if budget.take(shard, send.risk_nano_usd.unwrap_or(0)) {
                sends.push(commit(planner, shard, send));
                changed.insert(proposal.bucket.as_str());
            }
        }
        for name in changed {
            let Some((bucket, tiering, budget)) = live.get(name) else { continue };
            planner.configure(bucket.id, tiering, &budget.shares).await?;
        }
        let outcomes: Vec<Result<(), Error>> =
            stream::iter(sends).buffer_unordered(IN_FLIGHT).collect().await;
        let failed = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        if let Some(error) = failed.clone().next() {
            tracing::warn!(%error, objects = failed.count(), "some objects could not be queued \
                for their tier; the next plan includes them again");
            is_complete = false;
        }
    }
    Ok(is_complete)
}

/// Builds the command for a move. None: the object has changed since the access log that the plan read.
fn command(bucket: &Bucket, book: &Book, proposal: &Proposal) -> Result<Option<SendToTier>, Error> {
    let PlannedVersion { version, transition, written_s } = PlannedVersion::of(proposal.handle);
    let Some(tier) = book.tiers.get(proposal.to).filter(|_| written_s < proposal.at_s) else {
        return Ok(None);
    };
    Ok(Some(SendToTier {
        target: Target {
            bucket: bucket.id,
            bucket_generation: bucket.generation,
            key: parse_key(&proposal.key)?,
        },
        version,
        tier: tier.name.clone(),
        after: transition,
        risk_nano_usd: Some(u64::try_from(proposal.risk).unwrap_or(0)),
    }))
}

async fn commit(planner: &Planner, shard: GroupId, send: SendToTier) -> Result<(), Error> {
    let key = send.target.key.clone();
    match planner.objects.proposer.commit(shard, Operation::SendToTier { send, rule: None }).await?
    {
        // The object has changed meanwhile. The next plan considers its new state.
        Response::SentToTier { .. }
        | Response::Rejected(
            Rejection::Superseded | Rejection::NoSuchVersion | Rejection::NoSuchBucket,
        ) => Ok(()),
        other => Err(unexpected(key.as_str(), "send to tier", other)),
    }
}
