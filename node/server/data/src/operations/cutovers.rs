//! Presents the cutover of an adopted bucket (the handover from its source bucket to the cluster) as a long-running
//! operation. The bucket's rows store the progress, from which the control group's leader continues, so the operation
//! needs no row of its own.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::MigrationChange;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketName, Consistency, GroupId, Operation, Rejection};
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names;

use crate::buckets;

/// A cancellation is retried, because the running cutover changes the bucket concurrently.
const ATTEMPTS_MAX: usize = 5;

pub async fn all(proposer: &Proposer) -> Result<Vec<admin::Operation>, Error> {
    let mut operations = Vec::new();
    for bucket in buckets::all(proposer).await?.iter().filter(|bucket| is_running(bucket)) {
        operations.push(describe(proposer, bucket).await?);
    }
    Ok(operations)
}

pub async fn get(proposer: &Proposer, name: &BucketName) -> Result<admin::Operation, Error> {
    describe(proposer, &find(proposer, name).await?).await
}

/// Cancels a cutover. The source bucket still has every write, so only the cluster's index of it is removed. Returns
/// false if no cutover is running.
pub async fn cancel(proposer: &Proposer, name: &BucketName) -> Result<bool, Error> {
    for _ in 1..ATTEMPTS_MAX {
        match try_cancel(proposer, name).await {
            Err(Error::Rejected {
                rejection: Rejection::StaleConfig | Rejection::OperationAborted,
                ..
            }) => {}
            outcome => return outcome,
        }
    }
    try_cancel(proposer, name).await
}

async fn try_cancel(proposer: &Proposer, name: &BucketName) -> Result<bool, Error> {
    let bucket = find(proposer, name).await?;
    if !is_running(&bucket) {
        return Ok(false);
    }

    // The generation makes this command fail if the cutover has just finished.
    let mode = Some(AdoptionMode::Clearing);
    let change = MigrationChange::Mode { generation: bucket.generation, mode };
    let operation = Operation::ChangeMigration { bucket: bucket.id, change };
    let response =
        proposer.commit_accepted(&format!("bucket {name}"), GroupId::CONTROL, operation).await?;

    settle_bucket(proposer.catalog(), buckets::expect_bucket(response)?).await?;
    Ok(true)
}

async fn find(proposer: &Proposer, name: &BucketName) -> Result<Bucket, Error> {
    names::find_any_bucket(proposer, &format!("{}{name}", names::BUCKETS)).await
}

fn is_running(bucket: &Bucket) -> bool {
    bucket.rules.adoption == Some(AdoptionMode::Indexing)
}

async fn describe(proposer: &Proposer, bucket: &Bucket) -> Result<admin::Operation, Error> {
    let problem = match bucket.rules.adoption {
        Some(AdoptionMode::Indexing) => {
            let extras =
                queries::bucket_extras(proposer.catalog(), Consistency::Linearizable, bucket.id)
                    .await?;
            extras.migration.obstacle
        }
        None | Some(AdoptionMode::Owned | AdoptionMode::Finishing | AdoptionMode::Finished) => {
            String::new()
        }
        Some(
            AdoptionMode::ReadOnly
            | AdoptionMode::Shared
            | AdoptionMode::Returning
            | AdoptionMode::Closing
            | AdoptionMode::Clearing,
        ) => "the cutover has not begun, or was cancelled or rolled back".to_owned(),
    };

    let kind = is_running(bucket).then_some(admin::OperationKind::CutOver);
    Ok(admin::Operation {
        name: names::operation_of_cutover(&bucket.name),
        kind: kind.unwrap_or_default().into(),
        subject: format!("{}{}", names::BUCKETS, bucket.name),
        done: kind.is_none(),
        problem,
        ..admin::Operation::default()
    })
}
