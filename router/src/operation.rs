//! The supported S3 operations, under S3's names.

use std::fmt::Debug;

macro_rules! operations {
    ($($name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum S3Operation {
            $($name,)*
        }

        impl S3Operation {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

operations! {
    ListBuckets, CreateBucket, DeleteBucket, HeadBucket, GetBucketLocation,
    GetBucketVersioning, PutBucketVersioning, GetBucketAcl, PutBucketAcl,
    GetBucketPolicy, GetBucketPolicyStatus, GetBucketCors, GetBucketTagging,
    GetBucketLifecycleConfiguration, PutBucketLifecycleConfiguration, GetBucketEncryption, PutBucketEncryption,
    DeleteBucketEncryption, GetBucketLogging,
    GetBucketNotificationConfiguration, GetBucketWebsite, GetBucketRequestPayment,
    GetBucketAccelerateConfiguration, GetBucketReplication, GetBucketOwnershipControls,
    DeleteBucketOwnershipControls, GetPublicAccessBlock, GetObjectLockConfiguration,
    PutObjectLockConfiguration, PutBucketCors, PutBucketTagging,
    PutBucketRequestPayment, PutBucketAccelerateConfiguration, PutBucketOwnershipControls,
    PutPublicAccessBlock, DeletePublicAccessBlock, PutBucketPolicy, PutBucketLogging, PutBucketNotificationConfiguration,
    DeleteBucketPolicy, DeleteBucketCors, DeleteBucketTagging, DeleteBucketLifecycle,
    PutBucketWebsite, DeleteBucketWebsite, PutBucketReplication, DeleteBucketReplication, Replicate,
    PutBucketInventoryConfiguration, GetBucketInventoryConfiguration, ListBucketInventoryConfigurations,
    DeleteBucketInventoryConfiguration,
    ListObjects, ListObjectsV2, ListObjectVersions, ListMultipartUploads,
    DeleteObjects, GetObject, HeadObject, PutObject, PostObject, CopyObject, DeleteObject,
    GetObjectAttributes, GetObjectAcl, PutObjectAcl,
    GetObjectTagging, PutObjectTagging, DeleteObjectTagging, ListObjectAnnotations, RestoreObject,
    GetObjectLegalHold, GetObjectRetention, PutObjectLegalHold, PutObjectRetention,
    CreateMultipartUpload, UploadPart, UploadPartCopy, ListParts,
    CompleteMultipartUpload, AbortMultipartUpload, Sts, MinioAdmin,
}

impl S3Operation {
    pub fn is_read(self) -> bool {
        ["Get", "Head", "List"].iter().any(|verb| self.name().starts_with(verb))
    }

    /// Whether the request's body becomes a whole object.
    pub fn puts_object(self) -> bool {
        matches!(self, Self::PutObject | Self::PostObject)
    }
}

/// Whether a request would show a client an outdated object. Writes and settings stay available, and so does
/// the list of versions: they may be needed to remove the cause of the lag.
pub fn reads_objects(operation: S3Operation) -> bool {
    matches!(
        operation,
        S3Operation::GetObject
            | S3Operation::HeadObject
            | S3Operation::GetObjectAttributes
            | S3Operation::GetObjectTagging
            | S3Operation::GetObjectLegalHold
            | S3Operation::GetObjectRetention
            | S3Operation::ListObjects
            | S3Operation::ListObjectsV2
            | S3Operation::CopyObject
            | S3Operation::UploadPartCopy
    )
}
