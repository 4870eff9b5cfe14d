//! The supported S3 operations, under S3's names.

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
    CompleteMultipartUpload, AbortMultipartUpload, Sts,
}

impl S3Operation {
    pub fn is_read(self) -> bool {
        ["Get", "Head", "List"].iter().any(|verb| self.name().starts_with(verb))
    }
}
