//! Reports the status of each replication link (a bucket and one destination) from the rows of all shards, and releases
//! backlog rows that wait for an operator. Every node gives the same answer.

use std::collections::BTreeMap;

use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::row::link::{Lane, Link, LinkProgress, Links};
use vaultaire_proto::row::replication::{self, ReplicationRule};
use vaultaire_proto::{
    BucketId, Catalog, Consistency, GroupId, LinkId, Operation, Response, TimeMs,
};
use vaultaire_runtime::admin::{self, ExistingVersions, ReplicationLink};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::handlers;

use crate::regions::{ReplicationContext, directions, gaps};

const FRESH: Consistency = Consistency::Linearizable;
const STALE: Consistency = Consistency::Stale;

handlers! {
    context: ReplicationContext;
    GetReplicationStatusRequest => status, reads;
    RequeueReplicasRequest => requeue, |request| Effect::on(&request.bucket);
}

/// One shard's part of a link.
struct LinkPart<'a> {
    shard: GroupId,
    links: &'a Links,
    progress: &'a LinkProgress,
}

async fn status(
    ctx: &ReplicationContext,
    request: admin::GetReplicationStatusRequest,
) -> Result<admin::GetReplicationStatusResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let bucket = match request.bucket.as_str() {
        "" => None,
        name => Some(names::find_bucket(&ctx.proposer, name).await?.id),
    };
    if !queries::knows_regions(catalog, FRESH).await? {
        return Ok(admin::GetReplicationStatusResponse::default());
    }
    let (links, now) = links(ctx, bucket).await?;
    let (notes, mut received) = (queries::recovery_point_notes(catalog, STALE).await?, Vec::new());
    let is_repairing = ctx.reader.is_repairing().await?;
    for (sender, recovery_point) in replication::recovery_points(&notes) {
        if bucket.is_none_or(|bucket| bucket == recovery_point.bucket) {
            received.push(admin::ReceivedRecoveryPoint {
                bucket: name_of(catalog, recovery_point.bucket).await?,
                sender: sender.to_owned(),
                complete_until_ms: recovery_point
                    .until
                    .filter(|_| !is_repairing)
                    .map(|until| until.0),
                except: recovery_point.except,
            });
        }
    }
    let warnings = directions::missing(catalog, &links, &notes).await?;
    Ok(admin::GetReplicationStatusResponse { links, received, now_ms: now.0, warnings })
}

async fn name_of(catalog: &dyn Catalog, bucket: BucketId) -> Result<String, Error> {
    let row = queries::bucket_by_id(catalog, STALE, bucket).await?;
    Ok(row.map(|row| row.name.to_string()).unwrap_or_default())
}

/// The links of one bucket or of all, and an upper bound for the timestamps of all writes so far.
pub async fn links(
    ctx: &ReplicationContext,
    bucket: Option<BucketId>,
) -> Result<(Vec<ReplicationLink>, TimeMs), Error> {
    let (catalog, mut of_shards) = (ctx.proposer.catalog(), Vec::new());
    for shard in ctx.proposer.shards() {
        of_shards.push((shard, queries::links(catalog, FRESH, shard, bucket).await?));
    }
    let now = of_shards
        .iter()
        .map(|(_, links)| links.clock)
        .fold(ctx.proposer.clock().now(), TimeMs::max);
    let mut parts: BTreeMap<(BucketId, LinkId), Vec<LinkPart<'_>>> = BTreeMap::new();
    for (shard, links) in &of_shards {
        for progress in links.links.iter().filter(|progress| !progress.link.is_removed) {
            let part = LinkPart { shard: *shard, links, progress };
            parts.entry((progress.link.bucket, progress.link.id)).or_default().push(part);
        }
    }
    let (remotes, mut shown) = (region_clients::all(catalog, STALE).await?, Vec::new());
    for ((bucket, id), parts) in &parts {
        let mut rules = queries::bucket_extras(catalog, STALE, *bucket).await?.replication.rules;
        rules.retain(|rule| rule.link() == *id);

        let mut link = summed(catalog, parts, &rules, now).await?;
        link.is_paused =
            remotes.iter().any(|remote| remote.name == link.remote && remote.is_paused);
        link.note = notes(catalog, &link, parts, &rules).await?.join("; ");
        shown.push(link);
    }
    shown.sort_by(|one, other| (&one.bucket, &one.remote).cmp(&(&other.bucket, &other.remote)));
    Ok((shown, now))
}

async fn summed(
    catalog: &dyn Catalog,
    parts: &[LinkPart<'_>],
    rules: &[ReplicationRule],
    now: TimeMs,
) -> Result<ReplicationLink, Error> {
    let (mut sum, mut copied_bytes, mut size_bytes) = (ReplicationLink::default(), 0, 0);
    for LinkPart { shard, progress, .. } in parts {
        let link = &progress.link;
        if let Some(bucket) = queries::bucket_by_id(catalog, STALE, link.bucket).await? {
            sum.bucket = bucket.name.to_string();
            let blocked_until = bucket.rules.writes_blocked_until().filter(|until| *until > now);
            sum.writes_blocked_until_ms = blocked_until.map(|until| until.0);
        }
        (sum.remote, sum.destination) = (link.remote.clone(), link.destination.to_string());
        sum.lag_ms = sum.lag_ms.max(progress.lag_ms(now));
        sum.waiting += link.new.count + link.existing.count;
        sum.waiting_bytes += link.new.size_bytes + link.existing.size_bytes;
        sum.failed += link.failed.count;
        sum.held += link.held.count;
        sum.skipped += link.skipped;
        sum.is_disabled |= link.is_disabled;
        sum.lost_at_ms = sum.lost_at_ms.max(Some(link.lost_at.0).filter(|at| *at > 0));
        let row = queries::shard_bucket(catalog, STALE, *shard, link.bucket).await?;
        sum.crossed += row.and_then(|row| row.shared).map_or(0, |shared| shared.crossed);
        size_bytes += row.map_or(0, |row| row.size_bytes);
        copied_bytes += link
            .pass
            .as_ref()
            .map_or(0, |pass| pass.seen_bytes)
            .saturating_sub(link.existing.size_bytes);
    }
    // A shard that has not learned of the rule yet has no recovery point.
    let recovery_points =
        parts.iter().map(|part| part.links.recovery_point(part.progress)).min().flatten();
    sum.complete_until_ms = recovery_points
        .filter(|_| parts.len() == usize::from(catalog.cluster().shards))
        .map(|recovery_point| recovery_point.0);
    // Nothing is sent while the link is disabled, so new writes do not move the recovery point.
    sum.complete_until_ms = sum.complete_until_ms.filter(|_| !sum.is_disabled);
    let any = |holds: fn(&Link) -> bool| parts.iter().any(|part| holds(&part.progress.link));
    let percent = u32::try_from(u128::from(copied_bytes) * 100 / u128::from(size_bytes.max(1)))
        .unwrap_or(100);

    // A refill is a pass too, but sends the versions that predate a rule only if the rule asks for them.
    let has_passed =
        any(|link| link.pass.is_some()) && rules.iter().any(|rule| rule.sends_existing);
    let (existing, percent) = match (any(Link::is_refilling), any(Link::is_copying), has_passed) {
        (true, ..) => (ExistingVersions::Refilling, percent.min(99)),
        (false, true, _) => (ExistingVersions::Copying, percent.min(99)),
        (false, false, true) => (ExistingVersions::Done, 100),
        (false, false, false) => (ExistingVersions::Unspecified, 0),
    };
    Ok(ReplicationLink { existing: existing.into(), existing_percent: percent, ..sum })
}

/// Describes the problems of a link, with advice for the operator.
async fn notes(
    catalog: &dyn Catalog,
    sum: &ReplicationLink,
    parts: &[LinkPart<'_>],
    rules: &[ReplicationRule],
) -> Result<Vec<String>, Error> {
    let ReplicationLink { bucket, remote, failed, held, .. } = sum;
    let contacts = || parts.iter().filter_map(|part| part.links.contact(remote));
    let mut notes = Vec::new();
    if sum.is_disabled {
        // A disabled rule needs attention only while it keeps a backlog.
        if sum.waiting + failed + held > 0 {
            notes
                .push("the rule is disabled, and its backlog waits until it is enabled".to_owned());
        }
        return Ok(notes);
    }

    if sum.is_paused {
        notes.push(format!(
            "paused, by an operator or a restore: `vaultaire replication remote resume {remote}`"
        ));
    } else {
        let problem = parts.iter().find_map(|part| part.links.problem(&part.progress.link));
        notes.extend(problem.map(str::to_owned));
    }
    notes.extend(gaps::notes(sum, contacts().next(), rules));
    if contacts().any(|contact| contact.heard.is_some_and(|heard| heard.is_repairing)) {
        notes
            .push(format!("{remote} has lost a backend, and has not yet repaired all of its data"));
    }
    if *held > 0 {
        notes.push(format!(
            "{held} deletions are held by the mass-deletion guard, because too much was \
             deleted within an hour: allow them with `vaultaire replication allow-deletions \
             {bucket}`. To undo them instead, remove their delete markers here; between sites, \
             `vaultaire site recover {bucket}` undoes deletions by version ID"
        ));
    }
    if let Some(LinkPart { shard, progress: LinkProgress { link, .. }, .. }) =
        parts.iter().find(|part| part.progress.link.failed.count > 0)
    {
        let first = queries::unsent(
            catalog,
            STALE,
            *shard,
            (link.bucket, link.id),
            Lane::Failed,
            link.failed.first,
            1,
        );
        notes.extend(
            first
                .await?
                .first()
                .map(|row| format!("{failed} failed, such as {:?}: {}", row.key, row.refusal)),
        );
    }
    Ok(notes)
}

async fn requeue(
    ctx: &ReplicationContext,
    request: admin::RequeueReplicasRequest,
) -> Result<admin::RequeueReplicasResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    if !bucket.rules.has_replication {
        return Err(Error::Unmet(format!("bucket {} does not replicate", bucket.name)));
    }
    let (lane, change) = if request.held {
        (Lane::Held, LinkChange::Release)
    } else {
        (Lane::Failed, LinkChange::Retry)
    };
    let mut count = 0;
    for shard in ctx.proposer.shards() {
        for LinkProgress { link, .. } in
            queries::links(ctx.proposer.catalog(), FRESH, shard, Some(bucket.id)).await?.links
        {
            count += link.backlog(lane).count;
            change_rows(ctx, shard, &link, change, link.backlog(lane).count).await?;
        }
    }
    Ok(admin::RequeueReplicasResponse { count })
}

/// Deletes the queues of a bucket's removed links. The sender would do so later, but a new rule for
/// the same destination would meanwhile send the rows that the operator has abandoned.
pub async fn purge_removed_links(ctx: &ReplicationContext, bucket: BucketId) -> Result<(), Error> {
    for shard in ctx.proposer.shards() {
        let links = queries::links(ctx.proposer.catalog(), FRESH, shard, Some(bucket)).await?.links;

        for LinkProgress { link, .. } in links.iter().filter(|one| one.link.needs_purge()) {
            let rows = link.new.count + link.existing.count + link.failed.count + link.held.count;
            change_rows(ctx, shard, link, LinkChange::Purge, rows).await?;
        }
    }
    Ok(())
}

/// Applies a change to `rows` rows of a link. Each page takes at least one row, so rows that are
/// added meanwhile may stay.
async fn change_rows(
    ctx: &ReplicationContext,
    shard: GroupId,
    link: &Link,
    change: LinkChange,
    rows: u64,
) -> Result<(), Error> {
    for _ in 0..=rows {
        let page = Operation::ChangeLink { bucket: link.bucket, link: link.id, change };
        match ctx.proposer.commit(shard, page).await? {
            Response::Pruned { more: true } => {}
            Response::Pruned { more: false } => break,
            other => return Err(unexpected(&link.remote, "change of a link", other)),
        }
    }
    Ok(())
}
