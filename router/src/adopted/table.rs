//! Classifies each S3 operation on an adopted bucket as answered by the cluster, forwarded to the source bucket, or
//! refused. The cluster holds the access settings, and the source bucket holds the objects. No setting of the source
//! bucket is ever written.

use crate::operation::S3Operation;
use crate::source_errors::Unsupported;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The cluster answers, as for any other bucket.
    Here,
    /// The source bucket gets a GET or a HEAD.
    Read,
    /// The write is forwarded to the source bucket if the bucket is adopted in shared mode.
    Write,
    /// A copy, whose source, destination or both may be adopted.
    Copy,
    Refused(Unsupported),
}

pub fn way(operation: S3Operation) -> Way {
    use S3Operation as Op;
    match operation {
        Op::GetObject
        | Op::HeadObject
        | Op::GetObjectAttributes
        | Op::GetObjectAcl
        | Op::GetObjectTagging
        | Op::GetObjectLegalHold
        | Op::GetObjectRetention
        | Op::ListObjectAnnotations
        | Op::ListObjects
        | Op::ListObjectsV2
        | Op::ListObjectVersions
        | Op::ListMultipartUploads
        | Op::ListParts
        | Op::GetBucketVersioning
        | Op::GetBucketEncryption
        | Op::GetBucketLifecycleConfiguration
        | Op::GetObjectLockConfiguration => Way::Read,
        Op::PutObject
        | Op::PostObject
        | Op::DeleteObject
        | Op::DeleteObjects
        | Op::PutObjectTagging
        | Op::DeleteObjectTagging
        | Op::PutObjectLegalHold
        | Op::PutObjectRetention
        | Op::RestoreObject
        | Op::CreateMultipartUpload
        | Op::UploadPart
        | Op::CompleteMultipartUpload
        | Op::AbortMultipartUpload => Way::Write,
        Op::CopyObject | Op::UploadPartCopy => Way::Copy,
        Op::PutBucketVersioning
        | Op::PutBucketEncryption
        | Op::DeleteBucketEncryption
        | Op::PutBucketLifecycleConfiguration
        | Op::DeleteBucketLifecycle
        | Op::PutObjectLockConfiguration
        | Op::PutBucketNotificationConfiguration
        | Op::PutBucketReplication
        | Op::DeleteBucketReplication => Way::Refused(Unsupported::Setting),
        Op::DeleteBucket => Way::Refused(Unsupported::Deletion),
        Op::PutObjectAcl | Op::PutBucketOwnershipControls | Op::DeleteBucketOwnershipControls => {
            Way::Refused(Unsupported::AccessList)
        }
        Op::ListBuckets
        | Op::CreateBucket
        | Op::HeadBucket
        | Op::GetBucketLocation
        | Op::GetBucketAcl
        | Op::PutBucketAcl
        | Op::GetBucketOwnershipControls
        | Op::GetBucketPolicy
        | Op::GetBucketPolicyStatus
        | Op::PutBucketPolicy
        | Op::DeleteBucketPolicy
        | Op::GetPublicAccessBlock
        | Op::PutPublicAccessBlock
        | Op::DeletePublicAccessBlock
        | Op::GetBucketCors
        | Op::PutBucketCors
        | Op::DeleteBucketCors
        | Op::GetBucketTagging
        | Op::PutBucketTagging
        | Op::DeleteBucketTagging
        | Op::GetBucketInventoryConfiguration
        | Op::ListBucketInventoryConfigurations
        | Op::PutBucketInventoryConfiguration
        | Op::DeleteBucketInventoryConfiguration
        | Op::GetBucketWebsite
        | Op::PutBucketWebsite
        | Op::DeleteBucketWebsite
        | Op::GetBucketLogging
        | Op::PutBucketLogging
        | Op::GetBucketRequestPayment
        | Op::PutBucketRequestPayment
        | Op::GetBucketAccelerateConfiguration
        | Op::PutBucketAccelerateConfiguration
        | Op::GetBucketNotificationConfiguration
        | Op::GetBucketReplication
        | Op::Replicate
        | Op::MinioAdmin
        | Op::Sts => Way::Here,
    }
}
