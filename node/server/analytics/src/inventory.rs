//! Admin calls for inventories: tables of all objects, with their last reads and costs, which are written to a
//! bucket in the layout of S3 Inventory.
//!
//! ```text
//! context   dependencies of analytics      run          one inventory, from the catalog to the manifest
//! facts     tier and cost of a version     reads        read statistics by key, also for other nodes
//! columns   facts -> cells                 accesses     the access log -> cells
//! file      cells -> Parquet or CSV        destination  uploads files, and deletes old runs
//! search    filters objects by the same facts, without files
//! ```

pub mod run;
pub mod facts;
pub mod reads;
pub mod columns;
pub mod accesses;
pub mod file;
pub mod destination;
pub mod search;
pub mod context;

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::INVENTORY_LEVEL;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::inventory::{Inventory, InventoryDestination, NightlyRun};
use vaultaire_proto::{BucketId, Consistency, Operation};
use vaultaire_router::ops::bucket_inventory::{FIELDS, PREFIX_BYTES_MAX, folder};
use vaultaire_runtime::grpc::handler::{self, Effect};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::names::{self, BUCKETS};
use vaultaire_runtime::grpc::streams;
use vaultaire_runtime::{admin, handlers};

use crate::inventory::context::AnalyticsContext;

/// The ids of the two inventories of the whole cluster.
pub const ALL: &str = "all";
pub const ACCESSES: &str = "accesses";

handlers! {
    context: AnalyticsContext;
    ListInventoriesRequest => list, handler::reads;
    SetClusterInventoryRequest => set, |request| Effect::on(&format!("{} {}", request.id, request.destination));
    WriteInventoriesRequest => write, |request| Effect::on(&request.bucket);
}

async fn list(
    ctx: &AnalyticsContext,
    request: admin::ListInventoriesRequest,
) -> Result<admin::ListInventoriesResponse, Error> {
    let mut inventories = Vec::new();
    for row in configured(ctx, named(ctx, &request.bucket).await?).await? {
        inventories.push(to_proto(ctx, row).await?);
    }
    Ok(admin::ListInventoriesResponse { inventories })
}

async fn set(
    ctx: &AnalyticsContext,
    request: admin::SetClusterInventoryRequest,
) -> Result<admin::SetClusterInventoryResponse, Error> {
    let subject = format!("inventory {}", request.id);
    let operation = match (request.id.as_str(), request.destination.as_str()) {
        (ALL | ACCESSES, "") => Operation::DeleteInventory { bucket: None, id: request.id },
        (ACCESSES, _) if !ctx.has_access_log => {
            return Err(Error::Unmet(
                "there is no access log: set `enabled = true` in `[access_log]`".to_owned(),
            ));
        }
        (ALL | ACCESSES, _) => Operation::PutInventory(of_cluster(ctx, request).await?),
        (id, _) => {
            return Err(Error::Usage(format!(
                "the cluster has the inventories {ALL} and {ACCESSES}, not {id:?}"
            )));
        }
    };
    ctx.control.propose_anywhere(&subject, operation).await?;
    Ok(admin::SetClusterInventoryResponse {})
}

async fn of_cluster(
    ctx: &AnalyticsContext,
    request: admin::SetClusterInventoryRequest,
) -> Result<Inventory, Error> {
    let admin::SetClusterInventoryRequest { id, destination, is_csv, has_all_versions } = request;
    let parts = destination
        .strip_prefix("s3://")
        .and_then(|rest| rest.trim_end_matches('/').split_once('/'));
    let Some((bucket, prefix)) = parts.filter(|(_, prefix)| prefix.len() <= PREFIX_BYTES_MAX)
    else {
        return Err(Error::Usage(format!(
            "{destination:?} is not a prefix such as s3://reports/cluster, of {PREFIX_BYTES_MAX} bytes at most"
        )));
    };
    let Bucket { name: bucket, owner, .. } =
        names::find_bucket_with_rows(&ctx.proposer, &format!("{BUCKETS}{bucket}")).await?;
    // Two inventories in one folder would remove each other's files.
    let others = list(ctx, admin::ListInventoriesRequest::default()).await?.inventories;
    let is_other = |other: &&admin::Inventory| other.id != id || !other.bucket.is_empty();
    if let Some(other) = others
        .iter()
        .filter(is_other)
        .find(|other| other.destination == format!("s3://{bucket}/{prefix}/"))
    {
        return Err(Error::Unmet(format!(
            "inventory {} already writes to this prefix: choose another",
            other.id
        )));
    }
    let prefix = Some(prefix.to_owned());
    Ok(Inventory {
        bucket: None,
        id,
        is_enabled: true,
        is_weekly: false,
        has_all_versions,
        prefix: None,
        fields: FIELDS
            .into_iter()
            .filter(|field| !columns::RARE.contains(field))
            .map(str::to_owned)
            .collect(),
        destination: InventoryDestination {
            bucket,
            owner,
            account: None,
            prefix,
            is_csv,
            key_id: None,
        },
        run: NightlyRun::default(),
    })
}

async fn write(
    ctx: &Arc<AnalyticsContext>,
    request: admin::WriteInventoriesRequest,
) -> Result<Answers<admin::WriteInventoriesResponse>, Error> {
    ctx.control.ensure_groups()?;
    let bucket = named(ctx, &request.bucket).await?;
    let mut rows = configured(ctx, bucket).await?;
    rows.retain(|row| row.bucket == bucket && row.is_enabled);
    if rows.is_empty() {
        return Err(Error::Unmet(match bucket {
            Some(_) => "the bucket has no enabled inventory: `aws s3api put-bucket-inventory-configuration` sets one",
            None => "the cluster has no inventory: `vaultaire analytics inventory all --to s3://BUCKET/FOLDER` sets one",
        }.to_owned()));
    }
    let (stop, ctx) = (&ctx.stop, Arc::clone(ctx));
    Ok(streams::start(stop, 1, |answers| async move {
        for mut row in rows {
            row.run.note(&run::attempt(&ctx, &row).await?);
            let inventory = Some(to_proto(&ctx, row).await?);
            // The remaining inventories are written even if the caller has disconnected.
            let _ = answers.send(Ok(admin::WriteInventoriesResponse { inventory })).await;
        }
        Ok(())
    }))
}

/// None for an empty name.
pub async fn named(ctx: &AnalyticsContext, bucket: &str) -> Result<Option<BucketId>, Error> {
    if bucket.is_empty() {
        Ok(None)
    } else {
        Ok(Some(names::find_bucket_with_rows(&ctx.proposer, bucket).await?.id))
    }
}

/// One bucket, or all buckets whose objects the catalog lists.
pub async fn covered(
    ctx: &AnalyticsContext,
    bucket: Option<BucketId>,
) -> Result<Vec<Bucket>, Error> {
    let mut all = match bucket {
        Some(id) => Vec::from_iter(
            queries::bucket_by_id(ctx.proposer.catalog(), Consistency::Linearizable, id).await?,
        ),
        None => buckets::all(&ctx.proposer).await?,
    };
    all.retain(|row| !row.rules.is_forwarded());
    Ok(all)
}

async fn configured(
    ctx: &AnalyticsContext,
    bucket: Option<BucketId>,
) -> Result<Vec<Inventory>, Error> {
    let catalog = ctx.proposer.catalog();
    match queries::knows(catalog, INVENTORY_LEVEL).await? {
        true => Ok(queries::inventories(catalog, Consistency::Linearizable, bucket).await?),
        false => Ok(Vec::new()),
    }
}

async fn to_proto(ctx: &AnalyticsContext, row: Inventory) -> Result<admin::Inventory, Error> {
    let source = match row.bucket {
        Some(id) => queries::bucket_by_id(ctx.proposer.catalog(), Consistency::Stale, id)
            .await?
            .map(|bucket| bucket.name),
        None => None,
    };
    Ok(admin::Inventory {
        destination: format!("s3://{}/{}", row.destination.bucket, folder(&row, source.as_ref())),
        bucket: source.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default(),
        id: row.id,
        is_enabled: row.is_enabled,
        run: Some(run_to_proto(row.run)),
    })
}

pub fn run_to_proto(NightlyRun { completed, rows, problem, .. }: NightlyRun) -> admin::NightlyRun {
    admin::NightlyRun { completed_ms: completed.map(|time| time.0), rows, problem }
}

/// Runs blocking work on a value outside the async runtime, and returns the value with the result.
pub async fn off_runtime<S: Send + 'static, T: Send + 'static>(
    mut state: S,
    work: impl FnOnce(&mut S) -> Result<T, Error> + Send + 'static,
) -> Result<(S, T), Error> {
    let done = tokio::task::spawn_blocking(move || work(&mut state).map(|result| (state, result)));
    done.await.map_err(|error| Error::engine("an inventory", error))?
}
