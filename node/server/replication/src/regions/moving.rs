//! The admin calls around moving clients between regions: the uploads that a switchover would strand, and
//! the override for a bucket that delays failback.

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::{BucketId, Consistency};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::regions::ReplicationContext;

const UPLOADS_PAGE: usize = 1000;
/// Pages that hold only the uploads of replicas are skipped, up to this many.
const UPLOAD_PAGES_MAX: usize = 100;

handlers! {
    context: ReplicationContext;
    ListOpenUploadsRequest => open_uploads, reads;
    AllowStaleReadsRequest => allow_stale_reads, |request| Effect::on(&request.bucket);
}

async fn open_uploads(
    ctx: &ReplicationContext,
    request: admin::ListOpenUploadsRequest,
) -> Result<admin::ListOpenUploadsResponse, Error> {
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    open_uploads_of(ctx, bucket.id).await
}

pub(crate) async fn open_uploads_of(
    ctx: &ReplicationContext,
    bucket: BucketId,
) -> Result<admin::ListOpenUploadsResponse, Error> {
    let mut list = ListUploads { bucket, limit: UPLOADS_PAGE, ..ListUploads::default() };
    let mut answer = admin::ListOpenUploadsResponse::default();

    for _ in 0..UPLOAD_PAGES_MAX {
        let catalog = ctx.proposer.catalog();
        let page = queries::list_uploads(catalog, Consistency::Linearizable, list.clone()).await?;
        for item in page.items {
            let ListItem::Entry(upload) = item else { continue };
            list.key_marker = upload.key.to_string();
            list.upload_marker = Some(upload.id);

            // The upload of a replica is named by a hash, and no client waits for it.
            if upload.id.created.is_of_version() {
                answer.keys.push(upload.key.to_string());
            }
        }

        answer.is_truncated = page.truncated;
        if !page.truncated || !answer.keys.is_empty() {
            break;
        }
    }
    Ok(answer)
}

async fn allow_stale_reads(
    ctx: &ReplicationContext,
    request: admin::AllowStaleReadsRequest,
) -> Result<admin::AllowStaleReadsResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let until = ctx.proposer.clock().now().plus_ms(request.duration_ms);
    let until = (request.duration_ms > 0).then_some(until);

    buckets::change(&ctx.control, &bucket, BucketChange::AllowStaleReads(until)).await?;
    Ok(admin::AllowStaleReadsResponse {})
}
