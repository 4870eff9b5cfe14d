//! Gathers one site's input to the plan for a new site's join: conflicts with its remotes, and the sizes of its
//! buckets.

use futures::future::join_all;
use vaultaire_cluster::data_dir::secrets::{Credentials, generate_token};
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{RegionAnswer, RegionRequest};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::site::call::{BucketSurvey, SiteAnswer};
use vaultaire_proto::site::membership::{PROBE_PREFIX, SiteMember, probe_refusal};
use vaultaire_proto::site::subject::SubjectKind;
use vaultaire_proto::{BucketName, ClusterId};
use vaultaire_router::regions::had_versions;
use vaultaire_storage::region::RegionError;

use crate::regions::ReplicationContext;
use crate::regions::cost::first_copy;
use crate::regions::remotes::REMOTES_MAX;
use crate::sites::client::{self, SiteClient, SiteError};
use crate::sites::entries::{self, FRESH, STALE};
use crate::sites::obstacles;

/// Answers a cluster that wants to join. `token` is what it has signed with.
pub async fn check_joining(
    ctx: &ReplicationContext,
    joining: &SiteMember,
    token: &Credentials,
) -> Result<SiteAnswer, Error> {
    let others = std::slice::from_ref(joining);
    let (conflicts, unreachable) =
        tokio::try_join!(remote_conflicts(ctx, others), check_address(ctx, joining, token))?;

    Ok(SiteAnswer::Checked {
        cluster: ctx.proposer.catalog().cluster().cluster,
        conflicts: conflicts.into_iter().chain(unreachable).collect(),
        buckets: buckets(ctx, others).await?,
        obstacles: obstacles::all(ctx, others).await?,
    })
}

/// Checks that the address leads to the joining cluster. That cluster has no key for this one yet, so its refusal of a
/// probe identifies it.
async fn check_address(
    ctx: &ReplicationContext,
    joining: &SiteMember,
    token: &Credentials,
) -> Result<Option<String>, Error> {
    let remotes = region_clients::all(ctx.proposer.catalog(), FRESH).await?;
    let route = client::route_to(joining, &remotes);
    let url = route.url.clone();
    let access_key = format!("{PROBE_PREFIX}{}", token.access_key);
    let expected = probe_refusal(joining.cluster, &access_key);
    let probe = Credentials { access_key, secret_key: generate_token() };
    let client = SiteClient::new(ctx, route, &probe)?;

    let error = match region_clients::ask(client.region(), RegionRequest::Greet).await {
        Err(RegionError::Refused { message, .. }) if message == expected => return Ok(None),
        Err(error) => SiteError::from(error),
        Ok(_) => SiteError::unexpected(),
    };
    Ok(Some(match error {
        SiteError::UnknownKey | SiteError::Removed => {
            format!("{url} leads to another cluster than the one that is joining; correct --url")
        }
        SiteError::OlderRelease | SiteError::Other(_) => {
            format!("{} at {url} {error}; check --url and --ca-file", joining.name)
        }
    }))
}

/// Finds remotes that conflict with the join. Each site must be reached through the remote of its name, since two
/// remotes for one cluster would send everything twice.
pub async fn remote_conflicts(
    ctx: &ReplicationContext,
    others: &[SiteMember],
) -> Result<Vec<String>, Error> {
    let mut remotes = region_clients::all(ctx.proposer.catalog(), FRESH).await?;
    let is_new = |site: &&SiteMember| remotes.iter().all(|remote| remote.name != site.name);
    let mut conflicts = Vec::new();
    if remotes.len() + others.iter().filter(is_new).count() > REMOTES_MAX {
        conflicts
            .push(format!("a cluster has at most {REMOTES_MAX} remotes, and each site needs one"));
    }

    remotes.retain(client::is_of_operator);
    let clusters = join_all(remotes.iter().map(|remote| cluster_of(ctx, remote))).await;
    for (remote, cluster) in remotes.iter().zip(clusters) {
        for SiteMember { name, cluster: expected, .. } in others {
            match (remote.name == *name, cluster == Some(*expected)) {
                (true, false) => conflicts.push(format!(
                    "remote {name} does not answer as the site of that name; correct it with `vaultaire replication remote set`, or delete it"
                )),
                (false, true) => conflicts.push(format!(
                    "remote {} leads to site {name}; give the site the remote's name, or delete the remote",
                    remote.name
                )),
                (true, true) | (false, false) => {}
            }
        }
    }
    Ok(conflicts)
}

async fn cluster_of(ctx: &ReplicationContext, remote: &Remote) -> Option<ClusterId> {
    if remote.foreign_region.is_some() {
        return None;
    }

    let region = ctx.regions.of(remote).ok()?;
    match region_clients::ask(&*region, RegionRequest::Greet).await {
        Ok(RegionAnswer::Greeting { cluster, .. }) => Some(cluster),
        Ok(_) | Err(_) => None,
    }
}

/// All buckets that could replicate to the sites on the other side of the join.
pub async fn buckets(
    ctx: &ReplicationContext,
    others: &[SiteMember],
) -> Result<Vec<BucketSurvey>, Error> {
    let first = Some(SubjectKind::Bucket.named(""));
    let entries = entries::read_all(ctx, first, entries::inventory).await?;
    let listed_max = first_copy::LISTED_MAX / entries.len().max(1);

    let mut surveys = Vec::new();
    for entry in entries {
        let Ok(name) = BucketName::parse_stored(&entry.subject.name) else { continue };
        if let Some(bucket) = queries::bucket(ctx.proposer.catalog(), STALE, name).await? {
            surveys.push(survey(ctx, &bucket, others, listed_max).await?);
        }
    }
    Ok(surveys)
}

async fn survey(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    others: &[SiteMember],
    listed_max: usize,
) -> Result<BucketSurvey, Error> {
    let catalog = ctx.proposer.catalog();
    let rules = queries::bucket_extras(catalog, STALE, bucket.id).await?.replication.rules;
    let is_linked = rules.iter().any(|rule| {
        rule.destination == bucket.name && others.iter().any(|site| site.name == rule.remote)
    });

    let mut survey = BucketSurvey {
        name: bucket.name.to_string(),
        is_versioned: bucket.versioning == Versioning::Enabled,
        has_unordered_versions: had_versions(catalog, bucket.id).await?,
        is_linked,
        ..BucketSurvey::default()
    };
    for shard in ctx.proposer.shards() {
        let row = queries::shard_bucket(catalog, FRESH, shard, bucket.id).await?;
        survey.objects += row.map_or(0, |row| row.objects);
        survey.size_bytes += row.map_or(0, |row| row.size_bytes);
    }

    let to = others.first().map_or("", |site| site.name.as_str());
    first_copy::price(ctx, (bucket, &mut survey), to, listed_max).await?;
    Ok(survey)
}
