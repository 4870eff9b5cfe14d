//! One S3 operation per file, or those of one small setting; `serve` selects the file. Each first checks the caller's
//! permission, and returns a response or an error. None of them knows HTTP connections, Raft, or how a backend stores
//! bytes.

pub mod abort_multipart_upload;
pub mod absent_configuration;
pub mod bucket_cors;
pub mod bucket_encryption;
pub mod bucket_lifecycle;
pub mod bucket_notification;
pub mod bucket_policy;
pub mod bucket_replication;
pub mod bucket_tagging;
pub mod bucket_inventory;
pub mod bucket_website;
pub mod complete_multipart_upload;
pub mod copy_object;
pub mod create_bucket;
pub mod create_multipart_upload;
pub mod delete_bucket;
pub mod delete_object;
pub mod delete_object_tagging;
pub mod delete_objects;
pub mod fixed_configuration;
pub mod get_acl;
pub mod get_bucket_location;
pub mod get_bucket_versioning;
pub mod get_object;
pub mod get_object_attributes;
pub mod get_object_tagging;
pub mod head_bucket;
pub mod list_buckets;
pub mod list_multipart_uploads;
pub mod list_object_annotations;
pub mod list_object_versions;
pub mod list_objects;
pub mod list_objects_v2;
pub mod list_parts;
pub mod minio_admin;
pub mod object_lock;
pub mod object_lock_configuration;
pub mod ownership_controls;
pub mod public_access_block;
pub mod put_acl;
pub mod put_bucket_versioning;
pub mod put_object;
pub mod put_object_tagging;
pub mod replicate;
pub mod restore_object;
pub mod sts;
pub mod upload_part;
pub mod upload_part_copy;

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::operation::S3Operation;
use crate::reply::Reply;

/// Answers from the cluster's own rows and backends.
///
/// Each operation has a future of its own size. One for all would be as large as the largest, and every
/// small GET would allocate and copy that much.
pub(crate) fn serve(ctx: &Arc<Context>, call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
    match call.operation {
        S3Operation::ListBuckets => list_buckets::handle(ctx, call).boxed(),
        S3Operation::CreateBucket => create_bucket::handle(ctx, call).boxed(),
        S3Operation::DeleteBucket => delete_bucket::handle(ctx, call).boxed(),
        S3Operation::HeadBucket => head_bucket::handle(ctx, call).boxed(),
        S3Operation::GetBucketLocation => get_bucket_location::handle(ctx, call).boxed(),
        S3Operation::GetBucketVersioning => get_bucket_versioning::handle(ctx, call).boxed(),
        S3Operation::PutBucketVersioning => put_bucket_versioning::handle(ctx, call).boxed(),
        S3Operation::GetBucketAcl | S3Operation::GetObjectAcl => get_acl::handle(ctx, call).boxed(),
        S3Operation::PutBucketAcl | S3Operation::PutObjectAcl => put_acl::handle(ctx, call).boxed(),
        S3Operation::GetBucketLifecycleConfiguration
        | S3Operation::PutBucketLifecycleConfiguration
        | S3Operation::DeleteBucketLifecycle => bucket_lifecycle::handle(ctx, call).boxed(),
        S3Operation::GetBucketLogging
        | S3Operation::GetBucketRequestPayment
        | S3Operation::GetBucketAccelerateConfiguration => {
            absent_configuration::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketInventoryConfiguration
        | S3Operation::ListBucketInventoryConfigurations
        | S3Operation::PutBucketInventoryConfiguration
        | S3Operation::DeleteBucketInventoryConfiguration => {
            bucket_inventory::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketWebsite
        | S3Operation::PutBucketWebsite
        | S3Operation::DeleteBucketWebsite => bucket_website::handle(ctx, call).boxed(),
        S3Operation::Sts => sts::handle(ctx, call).boxed(),
        S3Operation::GetBucketReplication
        | S3Operation::PutBucketReplication
        | S3Operation::DeleteBucketReplication => bucket_replication::handle(ctx, call).boxed(),
        S3Operation::MinioAdmin => minio_admin::handle(ctx, call).boxed(),
        S3Operation::Replicate => replicate::handle(ctx, call).boxed(),
        S3Operation::GetBucketPolicy
        | S3Operation::GetBucketPolicyStatus
        | S3Operation::PutBucketPolicy
        | S3Operation::DeleteBucketPolicy => bucket_policy::handle(ctx, call).boxed(),
        S3Operation::GetPublicAccessBlock
        | S3Operation::PutPublicAccessBlock
        | S3Operation::DeletePublicAccessBlock => public_access_block::handle(ctx, call).boxed(),
        S3Operation::GetBucketCors | S3Operation::PutBucketCors | S3Operation::DeleteBucketCors => {
            bucket_cors::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketEncryption
        | S3Operation::PutBucketEncryption
        | S3Operation::DeleteBucketEncryption => bucket_encryption::handle(ctx, call).boxed(),
        S3Operation::GetBucketTagging
        | S3Operation::PutBucketTagging
        | S3Operation::DeleteBucketTagging => bucket_tagging::handle(ctx, call).boxed(),
        S3Operation::PutBucketRequestPayment
        | S3Operation::PutBucketAccelerateConfiguration
        | S3Operation::PutBucketLogging => fixed_configuration::handle(ctx, call).boxed(),
        S3Operation::GetBucketNotificationConfiguration
        | S3Operation::PutBucketNotificationConfiguration => {
            bucket_notification::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketOwnershipControls
        | S3Operation::PutBucketOwnershipControls
        | S3Operation::DeleteBucketOwnershipControls => {
            ownership_controls::handle(ctx, call).boxed()
        }
        S3Operation::GetObjectLockConfiguration | S3Operation::PutObjectLockConfiguration => {
            object_lock_configuration::handle(ctx, call).boxed()
        }
        S3Operation::GetObjectLegalHold
        | S3Operation::GetObjectRetention
        | S3Operation::PutObjectLegalHold
        | S3Operation::PutObjectRetention => object_lock::handle(ctx, call).boxed(),
        S3Operation::ListObjects => list_objects::handle(ctx, call).boxed(),
        S3Operation::ListObjectsV2 => list_objects_v2::handle(ctx, call).boxed(),
        S3Operation::ListObjectVersions => list_object_versions::handle(ctx, call).boxed(),
        S3Operation::ListMultipartUploads => list_multipart_uploads::handle(ctx, call).boxed(),
        S3Operation::DeleteObjects => delete_objects::handle(ctx, call).boxed(),
        S3Operation::GetObject | S3Operation::HeadObject => get_object::handle(ctx, call).boxed(),
        // A form arrives here, as the equivalent PUT, if a cutover has overtaken it.
        S3Operation::PutObject | S3Operation::PostObject => put_object::handle(ctx, call).boxed(),
        S3Operation::CopyObject => copy_object::handle(ctx, call).boxed(),
        S3Operation::DeleteObject => delete_object::handle(ctx, call).boxed(),
        S3Operation::GetObjectAttributes => get_object_attributes::handle(ctx, call).boxed(),
        S3Operation::GetObjectTagging => get_object_tagging::handle(ctx, call).boxed(),
        S3Operation::PutObjectTagging => put_object_tagging::handle(ctx, call).boxed(),
        S3Operation::DeleteObjectTagging => delete_object_tagging::handle(ctx, call).boxed(),
        S3Operation::ListObjectAnnotations => list_object_annotations::handle(ctx, call).boxed(),
        S3Operation::RestoreObject => restore_object::handle(ctx, call).boxed(),
        S3Operation::CreateMultipartUpload => create_multipart_upload::handle(ctx, call).boxed(),
        S3Operation::UploadPart => upload_part::handle(ctx, call).boxed(),
        S3Operation::UploadPartCopy => upload_part_copy::handle(ctx, call).boxed(),
        S3Operation::ListParts => list_parts::handle(ctx, call).boxed(),
        S3Operation::CompleteMultipartUpload => {
            complete_multipart_upload::handle(ctx, call).boxed()
        }
        S3Operation::AbortMultipartUpload => abort_multipart_upload::handle(ctx, call).boxed(),
    }
}
