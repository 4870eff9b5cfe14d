//! Admin calls that manage buckets. They commit the same commands as the S3 API, on behalf of a named user. `export`
//! streams a bucket's objects.

pub mod export;
pub mod object_pages;
pub mod version_pages;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::{Proposer, accepted, rejected, request_id, unexpected};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::NewBucket;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::object::guards::RetentionMode;
use vaultaire_proto::row::lifecycle::LifecycleState;
use vaultaire_proto::row::{Bucket, BucketPhase, CopyPolicy, FailureDomain, Versioning};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketName, Consistency, GroupId, Operation, Rejection, Response, UserId};
use vaultaire_router::ops::delete_bucket::sites::wait_until_complete;
use vaultaire_router::reader::ObjectReader;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::grpc::pages::{bad_token, page_size};
use vaultaire_runtime::{admin, handlers};

use crate::backends::redundancy::DiskCount;

/// The maximum number of buckets on one page. Each costs a query per shard.
const PAGE_MAX: usize = 100;

/// The context of the admin calls for buckets.
#[derive(Debug)]
pub struct BucketsContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub targets: Arc<BackendSelector>,
    pub reader: ObjectReader,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

handlers! {
    context: BucketsContext;
    ListBucketsRequest => list, reads;
    GetBucketRequest => get, reads;
    CreateBucketRequest => create,
        |request| Effect::on(&request.name).with_id(&request.request_id);
    SetBucketCopiesRequest => set_copies, |request| {
        Effect::on(&request.name).with_id(&request.request_id).unless(request.validate_only)
    };
    SetBucketCompressionRequest => set_compression, |request| Effect::on(&request.name);
    TransferBucketRequest => transfer,
        |request| Effect::on(&format!("{} to {}", request.bucket, request.user));
    DeleteBucketRequest => delete,
        |request| Effect::on(&request.name).with_id(&request.request_id);
}

async fn list(
    ctx: &BucketsContext,
    request: admin::ListBucketsRequest,
) -> Result<admin::ListBucketsResponse, Error> {
    let limit = page_size(request.page_size, PAGE_MAX);
    let after = match request.page_token.as_str() {
        "" => None,
        token => Some(BucketName::parse(token).map_err(|_| bad_token())?),
    };
    let catalog = ctx.proposer.catalog();
    let fresh = Consistency::Linearizable;
    let rows = queries::buckets(catalog, fresh, after, request.prefix, limit).await?;
    let next_page_token = match rows.last() {
        Some(last) if rows.len() >= limit => last.name.to_string(),
        Some(_) | None => String::new(),
    };
    let mut buckets = Vec::new();
    for row in rows {
        if row.phase != BucketPhase::Deleted {
            buckets.push(to_proto(&ctx.proposer, row).await?);
        }
    }
    Ok(admin::ListBucketsResponse { buckets, next_page_token })
}

async fn get(
    ctx: &BucketsContext,
    request: admin::GetBucketRequest,
) -> Result<admin::GetBucketResponse, Error> {
    let row = names::find_any_bucket(&ctx.proposer, &request.name).await?;
    let protection = match row.rules.adoption {
        None => Some(protection(ctx, &row).await?),
        Some(_) => None,
    };
    Ok(admin::GetBucketResponse { bucket: Some(to_proto(&ctx.proposer, row).await?), protection })
}

async fn protection(ctx: &BucketsContext, row: &Bucket) -> Result<admin::BucketProtection, Error> {
    let catalog = ctx.proposer.catalog();
    let (sse_algorithm, kms_key_id) = if row.rules.encrypts {
        let extras = queries::bucket_extras(catalog, Consistency::Stale, row.id).await?;
        extras.encryption.key_id.map_or(("AES256", String::new()), |key| ("aws:kms", key))
    } else {
        // All new objects are encrypted once the keys have been exported.
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        (if status.exported_ring_key > 0 { "AES256" } else { "" }, String::new())
    };

    let retention = row.rules.lock.and_then(|lock| lock.retention);
    let retention_mode = retention.map_or("", |retention| match retention.mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    });
    Ok(admin::BucketProtection {
        has_object_lock: row.rules.lock.is_some(),
        retention_mode: retention_mode.to_owned(),
        retention_days: retention.map_or(0, |retention| retention.days),
        retention_years: retention.map_or(0, |retention| retention.years),
        sse_algorithm: sse_algorithm.to_owned(),
        kms_key_id,
    })
}

async fn create(
    ctx: &BucketsContext,
    request: admin::CreateBucketRequest,
) -> Result<admin::CreateBucketResponse, Error> {
    let name = names::new_bucket(&request.name)?;
    let owner = names::find_user(&ctx.proposer, &request.owner).await?;
    let catalog = ctx.proposer.catalog();
    let region = match request.region.as_str() {
        "" => catalog.cluster().region.clone(),
        region => region.to_owned(),
    };
    let subject = format!("bucket {name}");
    let id = request_id("CreateBucket", &request.name, &request.request_id);
    let operation = Operation::CreateBucket(NewBucket::plain(name, owner, region));
    let response = ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await?;
    let row = expect_bucket(accepted(&subject, response)?)?;
    // A bucket can be changed again only after all shards have applied its last change.
    let mut row = settle_bucket(catalog, row).await?;
    if let Some(versioning) = asked_versioning(request.versioning) {
        let operation = Operation::SetVersioning { bucket: row.id, versioning };
        let response = ctx.proposer.commit_accepted(&subject, GroupId::CONTROL, operation);
        row = settle_bucket(catalog, expect_bucket(response.await?)?).await?;
    }
    Ok(admin::CreateBucketResponse { bucket: Some(to_proto(&ctx.proposer, row).await?) })
}

/// The requested versioning, unless a new bucket has it anyway.
fn asked_versioning(asked: i32) -> Option<Versioning> {
    match admin::Versioning::try_from(asked) {
        Ok(admin::Versioning::Enabled) => Some(Versioning::Enabled),
        Ok(admin::Versioning::Suspended) => Some(Versioning::Suspended),
        Ok(admin::Versioning::Off | admin::Versioning::Unspecified) | Err(_) => None,
    }
}

/// Applies to every PUT that begins from now on. The repair worker adapts existing objects.
async fn set_copies(
    ctx: &BucketsContext,
    request: admin::SetBucketCopiesRequest,
) -> Result<admin::SetBucketCopiesResponse, Error> {
    let row = names::find_bucket_with_rows(&ctx.proposer, &request.name).await?;
    let failure_domain = match request.failure_domain() {
        admin::FailureDomain::Node | admin::FailureDomain::Unspecified => FailureDomain::Node,
        admin::FailureDomain::Zone => FailureDomain::Zone,
        admin::FailureDomain::Region => FailureDomain::Region,
    };
    if request.copies > CopyPolicy::COUNT_MAX {
        let most = CopyPolicy::COUNT_MAX;
        return Err(Error::Usage(format!(
            "the replication factor is limited to {most} copies at most"
        )));
    }
    let copies =
        (request.copies > 0).then_some(CopyPolicy { count: request.copies, failure_domain });
    let row = match request.validate_only {
        true => row,
        false => {
            let subject = format!("bucket {}", row.name);
            let id = request_id("SetBucketCopies", &request.name, &request.request_id);
            let operation = Operation::SetCopies { bucket: row.id, copies };
            let response = ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await?;
            expect_bucket(accepted(&subject, response)?)?
        }
    };

    let backends = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let tier = ctx.targets.hot_tier();
    let count = tier.as_ref().map(|tier| DiskCount::of_tier(&backends, tier)).unwrap_or_default();
    let wanted = row.copies.unwrap_or_default().count;

    Ok(admin::SetBucketCopiesResponse {
        bucket: Some(to_proto(&ctx.proposer, row).await?),
        tier: tier.map(|tier| format!("{}{tier}", names::TIERS)).unwrap_or_default(),
        nodes: count.nodes.min(wanted),
        disks: count.devices.min(wanted),
    })
}

async fn set_compression(
    ctx: &BucketsContext,
    request: admin::SetBucketCompressionRequest,
) -> Result<admin::SetBucketCompressionResponse, Error> {
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.name).await?;
    change(&ctx.control, &bucket, BucketChange::Compression(request.compresses)).await?;
    Ok(admin::SetBucketCompressionResponse {})
}

async fn transfer(
    ctx: &BucketsContext,
    request: admin::TransferBucketRequest,
) -> Result<admin::TransferBucketResponse, Error> {
    let bucket = names::find_any_bucket(&ctx.proposer, &request.bucket).await?;
    let owner = names::find_user(&ctx.proposer, &request.user).await?;
    change(&ctx.control, &bucket, BucketChange::Owner(owner)).await?;
    Ok(admin::TransferBucketResponse { has_policy: bucket.has_policy })
}

/// Changes a bucket, and waits until every shard knows it.
pub async fn change(
    control: &ControlPlane,
    bucket: &Bucket,
    change: BucketChange,
) -> Result<(), Error> {
    let (catalog, subject) = (control.proposer.catalog(), format!("bucket {}", bucket.name));
    let operation = Operation::ChangeBucket { bucket: bucket.id, change };
    control.ensure_supported(&operation).await?;
    // A bucket takes one change at a time.
    settle_bucket(catalog, bucket.clone()).await?;
    match control.proposer.commit(GroupId::CONTROL, operation).await? {
        Response::Bucket(row) => Ok(settle_bucket(catalog, row).await.map(drop)?),
        other => Err(unexpected(&subject, "change of a bucket", other)),
    }
}

async fn delete(
    ctx: &BucketsContext,
    request: admin::DeleteBucketRequest,
) -> Result<admin::DeleteBucketResponse, Error> {
    let row = names::find_bucket(&ctx.proposer, &request.name).await?;
    let subject = format!("bucket {}", row.name);
    if row.rules.is_mirrored {
        let waited = wait_until_complete(ctx.proposer.catalog(), ctx.proposer.clock(), &row).await;
        waited.map_err(|error| Error::Unmet(error.message().to_owned()))?;
    }

    // A bucket ID is never reused, so a repeat is harmless. A stored response could be that of an
    // earlier call, which found objects.
    let operation = Operation::DeleteBucket { bucket: row.id };
    let response = ctx.proposer.commit_anew(GroupId::CONTROL, operation).await?;
    let deleting = expect_bucket(accepted(&subject, response)?)?;
    let settled = settle_bucket(ctx.proposer.catalog(), deleting).await?;
    match settled.phase {
        BucketPhase::Deleted => Ok(admin::DeleteBucketResponse {}),
        BucketPhase::Open => Err(rejected(&subject, Rejection::BucketNotEmpty)),
        BucketPhase::Deleting => Err(rejected(&subject, Rejection::OperationAborted)),
    }
}

/// All buckets that are not deleted.
pub async fn all(proposer: &Proposer) -> Result<Vec<Bucket>, Error> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let catalog = proposer.catalog();
        let page = queries::buckets(
            catalog,
            Consistency::Linearizable,
            after,
            String::new(),
            queries::PAGE,
        )
        .await?;
        let Some(last) = page.last() else { return Ok(all) };
        after = Some(last.name.clone());
        all.extend(page.into_iter().filter(|row| row.phase != BucketPhase::Deleted));
    }
}

pub fn expect_bucket(response: Response) -> Result<Bucket, Error> {
    let Response::Bucket(row) = response else {
        return Err(Error::UnexpectedAnswer { question: "a bucket command" });
    };
    Ok(row)
}

/// Converts a bucket's row for the admin API, with its usage summed over all shards.
pub async fn to_proto(proposer: &Proposer, row: Bucket) -> Result<admin::Bucket, Error> {
    let catalog = proposer.catalog();
    let held = proposer
        .shards()
        .map(|shard| queries::shard_bucket(catalog, Consistency::Stale, shard, row.id));
    let (mut objects, mut size_bytes, mut compression_saved_bytes) = (0_u64, 0_u64, 0_u64);
    for held in futures::future::try_join_all(held).await?.into_iter().flatten() {
        objects = objects.saturating_add(held.objects);
        size_bytes = size_bytes.saturating_add(held.size_bytes);
        compression_saved_bytes =
            compression_saved_bytes.saturating_add(held.compression_saved_bytes);
    }
    let copies = row.copies.unwrap_or_default();
    Ok(admin::Bucket {
        name: format!("{}{}", names::BUCKETS, row.name),
        bucket_id: row.id.0,
        owner: owner(proposer, row.owner).await?,
        region: row.region,
        created_ms: row.created.0,
        versioning: versioning(row.versioning).into(),
        state: state(row.phase).into(),
        objects,
        size_bytes,
        compression_saved_bytes,
        compresses: row.rules.compresses,
        is_adopted: row.rules.adoption.is_some(),
        is_owned: row.rules.adoption.is_some_and(|mode| mode.is_owned()),
        is_lifecycle_held: row.rules.lifecycle == LifecycleState::Held,
        copies: copies.count,
        failure_domain: match copies.failure_domain {
            FailureDomain::Node => admin::FailureDomain::Node,
            FailureDomain::Zone => admin::FailureDomain::Zone,
            FailureDomain::Region => admin::FailureDomain::Region,
        }
        .into(),
    })
}

/// The name of a user, as `users/alice` or `users/alice (deleted)`.
pub async fn owner(proposer: &Proposer, id: UserId) -> Result<String, Error> {
    let found = queries::user(proposer.catalog(), Consistency::Stale, id).await?;
    let name = found.map_or_else(|| id.to_string(), |user| user.name);
    Ok(format!("{}{name}", names::USERS))
}

fn versioning(versioning: Versioning) -> admin::Versioning {
    match versioning {
        Versioning::Off => admin::Versioning::Off,
        Versioning::Enabled => admin::Versioning::Enabled,
        Versioning::Suspended => admin::Versioning::Suspended,
    }
}

fn state(phase: BucketPhase) -> admin::BucketState {
    match phase {
        BucketPhase::Open => admin::BucketState::Open,
        BucketPhase::Deleting => admin::BucketState::Deleting,
        BucketPhase::Deleted => admin::BucketState::Unspecified,
    }
}

/// Encodes a key like S3 inventories do.
pub fn url_encoded(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    for byte in key.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'/' => {
                text.push(char::from(byte));
            }
            other => text += &format!("%{other:02X}"),
        }
    }
    text
}
