//! Validates the replication rules of buckets before a client or an operator sets them, and handles the related admin
//! calls.

mod limits;

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_data::region_clients::{self, RegionClients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteBucket};
use vaultaire_proto::row::lifecycle::LifecycleFilter;
use vaultaire_proto::row::replication::{LINKS_MAX, RULE_PREFIX, Replication, ReplicationRule};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{BucketName, Catalog, Consistency, GroupId, LinkId, Operation, TimeMs};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::ops::bucket_replication::role_of;
use vaultaire_router::regions::had_versions;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::region::RegionError;

use crate::regions::lineage::shared_epoch;
use crate::regions::listing::{LocalListing, RegionListing};
use crate::regions::{self, ReplicationContext, cost, mixing, status};

const FRESH: Consistency = Consistency::Linearizable;

handlers! {
    context: ReplicationContext;
    ReplicateBucketRequest => replicate, |request| Effect::on(&request.bucket).unless(request.validate_only);
    StopReplicationRequest => stop, |request| Effect::on(&request.bucket);
    BlockBucketWritesRequest => block_writes, |request| Effect::on(&request.bucket);
}

/// Asks each destination whether it accepts what its rules would send. Destinations with unchanged rules are not asked,
/// so the rules for others can be changed while a region is down.
pub async fn check(
    catalog: &dyn Catalog,
    clients: &RegionClients,
    bucket: &Bucket,
    rules: &[ReplicationRule],
    of_owner: &[LinkId],
) -> Result<(), S3Error> {
    let former = queries::bucket_extras(catalog, FRESH, bucket.id).await?.replication.rules;
    let mut changed: BTreeMap<LinkId, Vec<&ReplicationRule>> = BTreeMap::new();
    for rule in rules.iter().filter(|rule| !former.contains(rule)) {
        region_clients::find(catalog, &rule.remote).await.map_err(to_s3)?;
        if rule.withholds() && former.iter().any(|one| is_of_site(one) && one.link() == rule.link())
        {
            let message = format!(
                "Site replication sends all objects and delete markers of this bucket to {}, so rule {:?} cannot withhold any. Enable them in the rule, or have an operator exclude the bucket.",
                rule.remote, rule.id
            );
            return Err(S3Error::with(Code::InvalidRequest, message));
        }
        if rule.is_enabled {
            changed.entry(rule.link()).or_default().push(rule);
        }
    }
    let added =
        changed.keys().filter(|link| former.iter().all(|rule| rule.link() != **link)).count();
    if added > 0
        && queries::links(catalog, FRESH, GroupId(1), None).await?.links.len() + added > LINKS_MAX
    {
        let message = format!("A cluster replicates to at most {LINKS_MAX} destination buckets.");
        return Err(S3Error::with(Code::InvalidRequest, message));
    }
    for (link, rules) in &changed {
        inspect(catalog, clients, bucket, rules, of_owner.contains(link)).await?;
    }
    Ok(())
}

async fn inspect(
    catalog: &dyn Catalog,
    clients: &RegionClients,
    bucket: &Bucket,
    rules: &[&ReplicationRule],
    acts_as_owner: bool,
) -> Result<(), S3Error> {
    let Some(ReplicationRule { remote, destination, .. }) = rules.first() else { return Ok(()) };
    let region = clients.named(remote).await.map_err(to_s3)?;
    let to = region_clients::remote_bucket(catalog, bucket.id, destination.clone())
        .await
        .map_err(to_s3)?;
    let site_epoch = shared_epoch(catalog, bucket.id, remote, destination).await?;
    let to = RemoteBucket { site_epoch, acts_as_owner, ..to };
    let storage_classes = rules.iter().map(|rule| rule.storage_class.clone()).collect();
    let request = RegionRequest::Inspect {
        to: to.clone(),
        storage_classes,
        needs_lock: bucket.rules.lock.is_some(),
    };
    let (sends_back, has_own) = match region_clients::ask(&*region, request).await {
        Ok(RegionAnswer::Greeting { sends_back, had_versions, .. }) => (sends_back, had_versions),
        // The versions stay queued until the destination is upgraded.
        Err(RegionError::OlderRelease) => return Ok(()),
        Err(RegionError::Refused { code, message }) if code == Code::InvalidBucketState.name() => {
            return Err(S3Error::with(Code::InvalidRequest, message));
        }
        Err(RegionError::Refused { code, message })
            if acts_as_owner && code == Code::AccessDenied.name() =>
        {
            return Err(S3Error::with(Code::AccessDenied, format!("{remote} refuses: {message}")));
        }
        Ok(other) => return Err(unchecked(remote, &RegionError::unexpected(&other))),
        Err(error) => return Err(unchecked(remote, &error)),
    };
    let would_mix = sends_back || rules.iter().any(|rule| rule.sends_existing);
    if !would_mix || region.foreign().is_some() {
        return Ok(());
    }

    let has_untimed_here = had_versions(catalog, bucket.id).await?;
    if has_own && has_untimed_here {
        return Err(S3Error::with(
            Code::InvalidRequest,
            "Both buckets hold versions from before replication, and their order is unknown. Copy the objects of one into the other with `aws s3 sync`, then begin with one of them empty.",
        ));
    }
    if !has_own && !has_untimed_here {
        return Ok(());
    }

    // A rebuilt region has only newer writes, and must be accepted.
    let here = LocalListing { catalog, bucket: bucket.id, reader: None };
    let there = RegionListing::new(remote, &*region, &to);
    let misordered = mixing::first_misordered(&here, &there).await.map_err(|why| {
        let message = format!("The buckets could not be compared, and nothing was changed: {why}");
        S3Error::with(Code::ServiceUnavailable, message)
    })?;
    if let Some(key) = misordered {
        let message = format!(
            "Both buckets have the key {:?}, and replication would make its older version current. Copy the objects of one bucket into the other with `aws s3 sync`, then begin with one of them empty.",
            key.as_str()
        );
        return Err(S3Error::with(Code::InvalidRequest, message));
    }
    Ok(())
}

fn unchecked(remote: &str, error: &RegionError) -> S3Error {
    S3Error::with(
        Code::ServiceUnavailable,
        format!("The destination could not be checked, and nothing was changed: {remote} {error}"),
    )
}

fn to_s3(error: Error) -> S3Error {
    match error {
        Error::Usage(message) => S3Error::with(Code::InvalidArgument, message),
        Error::Catalog(error) => error.into(),
        other => S3Error::with(Code::ServiceUnavailable, other.to_string()),
    }
}

fn destination(bucket: &Bucket, named: &str) -> Result<BucketName, Error> {
    match named {
        "" => Ok(bucket.name.clone()),
        name => BucketName::parse(name).map_err(|invalid| Error::Usage(invalid.to_string())),
    }
}

async fn replicate(
    ctx: &ReplicationContext,
    request: admin::ReplicateBucketRequest,
) -> Result<admin::ReplicateBucketResponse, Error> {
    let (catalog, bucket) =
        (ctx.proposer.catalog(), names::find_bucket(&ctx.proposer, &request.bucket).await?);
    let remote = region_clients::find(catalog, &request.remote).await?;
    if bucket.versioning != Versioning::Enabled {
        return Err(Error::Unmet(format!(
            "only versions can be replicated: `aws s3api put-bucket-versioning --bucket {} --versioning-configuration Status=Enabled` in both regions",
            bucket.name
        )));
    }
    let former = queries::bucket_extras(catalog, FRESH, bucket.id).await?.replication;
    let wanted = new_rule(remote.name.clone(), destination(&bucket, &request.destination)?);
    let link = wanted.link();
    let new = with_rule(former.clone(), wanted, &request)?;
    let checked = check(catalog, &ctx.regions, &bucket, &new.rules, &[]).await;
    checked.map_err(|error| Error::Unmet(error.message().to_owned()))?;
    let limits = limits::describe(link, &former.rules, &new.rules);
    let mut answer = admin::ReplicateBucketResponse { limits, ..Default::default() };

    let rule = new.rules.iter().find(|rule| rule.is_enabled && rule.link() == link);
    if let Some(rule) = rule.filter(|_| remote.foreign_region.is_some())
        && let Some(store) = ctx.regions.of(&remote)?.foreign()
    {
        answer.store = Some(regions::foreign::try_rule(catalog, (&remote, store), rule).await?);
    }

    for shard in ctx.proposer.shards() {
        let row = queries::shard_bucket(catalog, FRESH, shard, bucket.id).await?;
        answer.objects += row.map_or(0, |row| row.objects);
        answer.size_bytes += row.map_or(0, |row| row.size_bytes);
    }
    if request.validate_only {
        let was_linked = former.rules.iter().any(|rule| rule.link() == link);
        let rules = new.rules.into_iter().filter(|rule| rule.is_enabled && rule.link() == link);
        let planned =
            cost::Planned { rules: rules.collect(), has_pass: request.existing, was_linked };
        answer.cost = Some(cost::estimate(ctx, &bucket, planned).await?);
        return Ok(answer);
    }

    let change = if request.restore_removed {
        LinkChange::BeginRestoringPass
    } else {
        LinkChange::BeginPass
    };
    let begin = Operation::ChangeLink { bucket: bucket.id, link, change };
    if request.restore_removed {
        ctx.control.ensure_supported(&begin).await?;
    }

    let is_changed = new != former;
    if is_changed {
        regions::foreign::register(ctx, &remote).await?;
        buckets::change(&ctx.control, &bucket, BucketChange::Replication(new)).await?;
    }
    if request.restore_removed || request.existing && !is_changed {
        for shard in ctx.proposer.shards() {
            ctx.proposer.commit_accepted(&request.bucket, shard, begin.clone()).await?;
        }
    }
    Ok(answer)
}

/// The default rule. Two buckets with such rules for each other have the same current objects.
pub fn new_rule(remote: String, destination: BucketName) -> ReplicationRule {
    ReplicationRule {
        id: format!("{remote}/{destination}"),
        is_enabled: true,
        priority: 0,
        filter: LifecycleFilter::default(),
        remote,
        destination,
        storage_class: String::new(),
        sends_markers: true,
        sends_existing: false,
        restores_archives: false,
        sends_replica_changes: true,
        skips_kms: false,
        is_delegated: false,
        xml: String::new(),
        key_id: String::new(),
    }
}

/// Adds the rule if its destination has none, and applies the request's changes to that destination's rules.
fn with_rule(
    mut all: Replication,
    new: ReplicationRule,
    request: &admin::ReplicateBucketRequest,
) -> Result<Replication, Error> {
    let link = new.link();
    if all.rules.is_empty() {
        all.role = role_of(&new.remote);
    }
    if all.rules.iter().all(|rule| rule.link() != link) {
        let priority =
            all.rules.iter().map(|rule| rule.priority.saturating_add(1)).max().unwrap_or(1);
        all.rules.push(ReplicationRule { priority, ..new });
    }
    if all.rules.iter().all(|rule| rule.link() != link || !rule.is_enabled) {
        return Err(Error::Unmet(
            "the bucket's rules for this destination are disabled; enable them over S3".to_owned(),
        ));
    }
    for rule in all.rules.iter_mut().filter(|rule| rule.link() == link) {
        let admin::ReplicateBucketRequest { prefix, tier, deletions, .. } = request.clone();
        if is_of_site(rule) && (prefix.is_some() || deletions == Some(false)) {
            return Err(of_site(rule));
        }
        if !rule.xml.is_empty() && (prefix.is_some() || tier.is_some() || deletions.is_some()) {
            return Err(Error::Unmet(format!(
                "rule {:?} was set over S3; change it there, or remove it with --stop first",
                rule.id
            )));
        }
        rule.filter.prefix = prefix.or(rule.filter.prefix.take());
        rule.storage_class = tier.unwrap_or_else(|| rule.storage_class.clone());
        rule.sends_markers = deletions.unwrap_or(rule.sends_markers);
        rule.sends_existing |= request.existing;
        rule.restores_archives |= request.with_archives;
    }
    Ok(all)
}

/// A rule that was set over S3 can have such an ID from an earlier release.
fn is_of_site(rule: &ReplicationRule) -> bool {
    rule.id.starts_with(RULE_PREFIX) && rule.xml.is_empty()
}

fn of_site(rule: &ReplicationRule) -> Error {
    let bucket = &rule.destination;
    Error::Unmet(format!(
        "site replication sends all of bucket {bucket} to {}; first run `vaultaire site bucket {bucket} --exclude`",
        rule.remote
    ))
}

async fn stop(
    ctx: &ReplicationContext,
    request: admin::StopReplicationRequest,
) -> Result<admin::StopReplicationResponse, Error> {
    let (catalog, bucket) =
        (ctx.proposer.catalog(), names::find_bucket(&ctx.proposer, &request.bucket).await?);
    let is_meant = |remote: &str, destination: &str| {
        remote == request.remote && ["", destination].contains(&request.destination.as_str())
    };
    let Replication { role, rules } =
        queries::bucket_extras(catalog, FRESH, bucket.id).await?.replication;
    let (stopped, rules): (Vec<_>, Vec<_>) =
        rules.into_iter().partition(|rule| is_meant(&rule.remote, rule.destination.as_str()));
    if stopped.is_empty() {
        return Err(Error::Unmet(format!(
            "bucket {} does not replicate there; `vaultaire replication status` tells where it does",
            bucket.name
        )));
    }
    if stopped.iter().all(is_of_site) {
        return Err(of_site(&stopped[0]));
    }
    let links = status::links(ctx, Some(bucket.id)).await?.0;
    let stopped = links.iter().filter(|link| is_meant(&link.remote, &link.destination));
    let abandoned = stopped.map(|link| link.waiting + link.failed + link.held).sum();
    let left = if rules.is_empty() { Replication::default() } else { Replication { role, rules } };
    buckets::change(&ctx.control, &bucket, BucketChange::Replication(left)).await?;
    status::purge_removed_links(ctx, bucket.id).await?;

    Ok(admin::StopReplicationResponse { abandoned })
}

/// Blocks a bucket's writes. Once this returns, no client write is committed until the block expires.
async fn block_writes(
    ctx: &ReplicationContext,
    request: admin::BlockBucketWritesRequest,
) -> Result<admin::BlockBucketWritesResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let until = ctx.proposer.clock().now().plus_ms(request.duration_ms);
    let until: Option<TimeMs> = (request.duration_ms > 0).then_some(until);
    buckets::change(&ctx.control, &bucket, BucketChange::BlockWrites(until)).await?;

    if until.is_none() && bucket.rules.site_blocked_until > Some(ctx.proposer.clock().now()) {
        return Err(Error::Unmet(format!(
            "bucket {} still refuses writes, because a switchover blocks the whole site: `vaultaire site \
             switchover --cancel` ends that",
            bucket.name
        )));
    }
    Ok(admin::BlockBucketWritesResponse {})
}
