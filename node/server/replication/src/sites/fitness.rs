//! Checks whether this site could serve the clients of another site now, before a switchover or the removal of a site.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;

use crate::regions::ReplicationContext;
use crate::sites::entries::STALE;

const PROBE_MAX: Duration = Duration::from_secs(5);

/// The problems that may fail requests for some objects or buckets. Until repair has examined a damaged
/// copy, nothing is known about the other copies of its object.
const PARTIAL_FAILURES: [Code; 6] = [
    Code::ObjectsUnreadable,
    Code::ObjectsUnavailable,
    Code::ReadsRefused,
    Code::KeyUnusable,
    Code::CopiesDamaged,
    Code::CopiesInRepair,
];

#[derive(Debug)]
pub struct Fitness {
    /// Why the site would not become ready, or could not store new objects.
    pub obstacle: Option<String>,
    /// Why some requests may fail. Such a site may need the objects of another one.
    pub request_problem: Option<String>,
}

pub async fn check(ctx: &ReplicationContext) -> Result<Fitness, Error> {
    let Some(problems) = ctx.health.problems() else {
        let why = "its health is not known yet: `vaultaire info` there shows its state";
        return Ok(Fitness {
            obstacle: Some(why.to_owned()),
            request_problem: Some(why.to_owned()),
        });
    };

    let find =
        |codes: &[Code]| problems.iter().find(|one| codes.contains(&one.code)).map(Problem::line);
    let failed_cloud = failed_cloud(ctx).await?;
    let refused_writes =
        find(&[Code::WritesRefused]).map(|why| format!("new objects cannot be stored: {why}"));
    let missing_writes = ctx.failback.missing_writes().await?.map(|why| {
        format!(
            "{why}. Wait for them, or run `vaultaire replication allow-stale-reads BUCKET` there"
        )
    });

    Ok(Fitness {
        obstacle: refused_writes.or(missing_writes),
        request_problem: find(&PARTIAL_FAILURES).or(failed_cloud),
    })
}

/// Probes the cloud backends. Health detects a failed one only through requests, and a site without clients sends few.
async fn failed_cloud(ctx: &ReplicationContext) -> Result<Option<String>, Error> {
    let live = queries::live_data(ctx.proposer.catalog(), STALE).await?;
    let mut clouds = ctx.objects.registry.all();
    clouds.retain(|backend| !backend.kind().is_of_node());

    let probes = clouds.iter().map(|cloud| async {
        let why = match timeout(PROBE_MAX, cloud.identify()).await {
            Ok(outcome) => outcome.err()?.to_string(),
            Err(_) => "it does not respond".to_owned(),
        };
        ctx.objects.targets.suspect(cloud.id(), &why);

        let has_data = live.get(&cloud.id()).is_some_and(|(blobs, _)| *blobs > 0);
        has_data.then(|| format!("the objects in backend {} cannot be read: {why}", cloud.name()))
    });
    Ok(join_all(probes).await.into_iter().flatten().next())
}
