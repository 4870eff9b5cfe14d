//! The first phase of `vaultaire migrate`: adopts each bucket, so that the cluster serves it from the source with
//! its policy, tags and CORS rules. Applications can then use the cluster's endpoint.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, MigrationStage};
use vaultaire_runtime::grpc::names::USERS;

use super::BUCKETS_AT_ONCE;
use super::inspection::BucketPlan;
use super::plan::Plan;
use super::session::{self, Session};
use crate::client::Client;

pub async fn run(session: &Session, plan: &Plan) -> Result<(), Error> {
    let work = plan.buckets.iter().map(|bucket| serve(session, bucket, &plan.owner));
    stream::iter(Vec::from_iter(work)).buffer_unordered(BUCKETS_AT_ONCE).try_collect().await
}

async fn serve(session: &Session, bucket: &BucketPlan, owner: &str) -> Result<(), Error> {
    let outcome =
        session.retry(async |client: Client| attempt(session, &client, bucket, owner).await);
    outcome.await.map_err(|error| {
        Error::Unmet(format!(
            "bucket {}: {error}. Do not change the endpoint of applications until this command \
             succeeds",
            bucket.source.name
        ))
    })
}

async fn attempt(
    session: &Session,
    client: &Client,
    bucket: &BucketPlan,
    owner: &str,
) -> Result<(), Error> {
    let state = session::state(client, &bucket.source).await?;

    // At a later stage, this mode would begin a rollback.
    if matches!(state.stage(), MigrationStage::Absent | MigrationStage::ReadOnly) {
        let request = admin::AdoptBucketRequest {
            owner: Some(format!("{USERS}{owner}")),
            mode: admin::AdoptionMode::Shared.into(),
            ..session.source.adoption(&bucket.source)
        };
        client.call(request).await?;
        session.show(&bucket.source.name, "served from the source", "");
    } else if needs_credentials(&state) {
        client.call(session.source.adoption(&bucket.source)).await?;
    }

    client.call(bucket.import()).await.map(drop)
}

/// The key that the nodes have may be revoked, or lack a permission. A verification that has no
/// problem is left alone, because a change of the bucket can restart it.
fn needs_credentials(state: &admin::GetMigrationResponse) -> bool {
    let stage = state.stage();
    matches!(stage, MigrationStage::Shared | MigrationStage::Indexing | MigrationStage::Moving)
        || stage == MigrationStage::Verifying && !state.problems.is_empty()
}
