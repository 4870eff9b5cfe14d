//! Tiering plans for adopted buckets, whose objects stay in a source bucket at another provider (the store). A plan
//! changes an object's storage class by setting a tag that a lifecycle rule of the source bucket matches.
//!
//! In reading order: `files` (input for `simulate --adopted`), `store` (prices and rules), `inventory` (current
//! objects), `store_log` (the provider's access log), `journal` (a record of every tag), `review` (checks the effect of
//! tags), `tags` (sets and removes them), `ledger` (stored results), `night` (one plan), `tiering` and `status` (admin
//! calls).

pub mod files;
pub mod store;
mod inventory;
pub mod store_log;
pub mod journal;
mod review;
mod tags;
pub mod ledger;
pub mod night;
pub mod tiering;
pub mod status;

use vaultaire_cluster::catalog::commands::{Proposer, rejected};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_proto::{Consistency, Rejection};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::{admin, handlers};

use crate::learning::PlanningContext;

const FRESH: Consistency = Consistency::Linearizable;

handlers! {
    context: PlanningContext;
    ReadAdoptedBucketRequest => files::stream, reads;
    GetAdoptionRulesRequest => tiering::rules, reads;
}

pub struct Adopted {
    pub row: Bucket,
    pub source_bucket: SourceBucket,
}

pub async fn with_source(proposer: &Proposer, row: Bucket) -> Result<Adopted, Error> {
    match queries::bucket_extras(proposer.catalog(), FRESH, row.id).await?.source_bucket {
        Some(source_bucket) => Ok(Adopted { row, source_bucket }),
        None => Err(rejected(&format!("bucket {}", row.name), Rejection::NotAdopted)),
    }
}
