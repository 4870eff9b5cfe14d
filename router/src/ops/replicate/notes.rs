//! Answers the replication calls of another region that carry no object: its greeting, its progress reports (*notes*)
//! and its requests to catch up before clients fail back. A progress report has *recovery points*: the times up to
//! which all writes have arrived here. A *link* is a bucket with one replication destination.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{ProgressReport, RegionAnswer, RemoteRecoveryPoint, TierPrice};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::link::{Link, Links, Taken};
use vaultaire_proto::row::replication::{RecoveryPoint, RecoveryPointNote};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::{
    BucketName, ClusterId, Consistency, GroupId, Operation, Response, TimeMs, shard_commands,
};

use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::{commit, regions, request_id, sites};

/// How long a region that clients fail back to waits for the writes that they made here.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);
const FRESH: Consistency = Consistency::Linearizable;

/// The region that has sent a request.
#[derive(Clone, Copy, Debug)]
pub struct Sender<'a> {
    /// The sender's name in this cluster.
    pub name: &'a str,
    pub cluster: ClusterId,
}

impl<'a> Sender<'a> {
    /// The shard's links to the sender. Until a remote has answered a progress report, only its name identifies it.
    pub fn links(self, all: &'a Links) -> impl Iterator<Item = &'a Link> {
        let leads_there = move |link: &&Link| match all.heard(&link.remote) {
            Some(heard) => heard.cluster == self.cluster,
            None => link.remote == self.name,
        };
        all.links
            .iter()
            .map(|progress| &progress.link)
            .filter(|link| !link.is_removed && !link.is_disabled)
            .filter(leads_there)
    }
}

pub fn check_is_another(ctx: &Context, sender: Sender<'_>) -> Result<(), Error> {
    match sender.cluster == ctx.catalog.cluster().cluster {
        true => Err(Error::with(
            Code::InvalidBucketState,
            "The destination is this cluster, or a copy of it.",
        )),
        false => Ok(()),
    }
}

/// Refuses a cluster that has the name of a joined site, but is not that site. It would send objects without the
/// revocations that protect them.
pub async fn check_is_known_site(ctx: &Context, sender: Sender<'_>) -> Result<(), Error> {
    let view = sites::members(&*ctx.catalog).await?;
    let mut members = view.entries.iter().filter_map(SiteEntry::member);
    if !members.any(|member| member.name == sender.name && member.cluster != sender.cluster) {
        return Ok(());
    }

    let message = format!(
        "The destination knows another cluster as site {0}. If that cluster is lost, run `vaultaire \
         site remove {0} --force` there. If the destination was restored to a time before {0} was \
         rebuilt, replace it by an empty cluster.",
        sender.name
    );
    Err(Error::with(Code::InvalidBucketState, message))
}

pub async fn greet(
    ctx: &Context,
    sender: Sender<'_>,
    bucket: Option<&Bucket>,
    prices: Vec<TierPrice>,
) -> Result<RegionAnswer, Error> {
    let (catalog, bucket) = (&*ctx.catalog, bucket.map(|bucket| bucket.id));
    // All shards have the same links.
    let links = queries::links(catalog, FRESH, GroupId(1), bucket).await?;
    let sends_back = sender.links(&links).next().is_some();
    let had_versions = match bucket {
        Some(bucket) => regions::had_versions(catalog, bucket).await?,
        None => false,
    };
    Ok(RegionAnswer::Greeting {
        cluster: catalog.cluster().cluster,
        now: ctx.clock.now(),
        sends_back,
        had_versions,
        prices,
    })
}

pub async fn note(
    ctx: &Context,
    sender: Sender<'_>,
    ProgressReport {
        shard,
        shards,
        receipt,
        sent_at,
        recovery_points: remote_recovery_points,
        lost_at,
        sources,
    }: ProgressReport,
) -> Result<RegionAnswer, Error> {
    check_is_another(ctx, sender)?;
    // The request's access key was read linearizably, so this node's rows are recent enough.
    let (catalog, stale) = (&*ctx.catalog, Consistency::Stale);
    let is_repairing = regions::repairing::is_repairing(ctx).await?;
    let (mut recovery_points, mut buckets) = (Vec::new(), Vec::new());
    for RemoteRecoveryPoint { bucket, id, until, except } in remote_recovery_points {
        let found = queries::bucket(catalog, stale, bucket).await?.map(|bucket| bucket.id);
        buckets.push(found.unwrap_or_default().0);
        let until = until.filter(|_| found == id && !is_repairing);
        recovery_points.extend(found.map(|bucket| RecoveryPoint { bucket, until, except }));
    }
    let (sender, cluster, noted_at) = (sender.name.to_owned(), sender.cluster, TimeMs(0));
    let note = RecoveryPointNote {
        sender,
        cluster,
        shard,
        shards,
        receipt,
        sent_at,
        noted_at,
        recovery_points,
        lost_at,
        rolled_back_at: TimeMs(0),
        silent_from: TimeMs(0),
        silent_until: TimeMs(0),
    };
    match commit::control(ctx, request_id::fresh(), Operation::NoteRecoveryPoints(note)).await? {
        Response::Noted { receipt } => Ok(RegionAnswer::Noted {
            cluster: catalog.cluster().cluster,
            receipt,
            is_repairing,
            buckets,
            taken: taken(ctx, sources.into_iter().collect()).await?,
        }),
        _ => Err(unexpected("note of marks")),
    }
}

/// The highest-numbered change that each shard has accepted from each of these senders.
async fn taken(ctx: &Context, sources: BTreeSet<u64>) -> Result<Vec<Taken>, Error> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let asked = shard_commands::shards(&*ctx.catalog)
        .map(|shard| queries::taken(&*ctx.catalog, FRESH, shard));
    let all = futures::future::try_join_all(asked).await?.into_iter().flatten();
    Ok(all.filter(|taken| sources.contains(&taken.source)).collect())
}

/// Waits until all writes made here so far have arrived in the sender's bucket `destination`.
pub async fn catch_up(
    ctx: &Context,
    sender: Sender<'_>,
    destination: &BucketName,
) -> Result<RegionAnswer, Error> {
    let deadline = Instant::now() + CATCH_UP_MAX;
    let shards = shard_commands::shards(&*ctx.catalog).map(async |shard| {
        let links = queries::links(&*ctx.catalog, FRESH, shard, None).await?;
        let waited: Vec<&Link> =
            sender.links(&links).filter(|link| link.destination == *destination).collect();
        for link in waited {
            wait_for(ctx, shard, link, deadline).await?;
        }
        Ok::<(), Error>(())
    });
    futures::future::try_join_all(shards).await?;
    Ok(RegionAnswer::Done)
}

async fn wait_for(
    ctx: &Context,
    shard: GroupId,
    then: &Link,
    deadline: Instant,
) -> Result<(), Error> {
    let is_behind =
        |link: &Link| link.id == then.id && link.new.count > 0 && link.new.first < then.next;
    let mut waits = is_behind(then);
    while waits {
        if Instant::now() >= deadline {
            return Err(Error::slow_down(
                "Writes made in this region have not all been replicated there yet.",
            ));
        }
        sleep(CATCH_UP_PAUSE).await;
        let now = queries::links(&*ctx.catalog, FRESH, shard, Some(then.bucket)).await?;
        waits = now.links.iter().any(|progress| is_behind(&progress.link));
    }
    Ok(())
}
