//! The actions that policies can name, and the type of resource that each applies to.

use super::Facts;
use super::pattern::Pattern;

/// The type of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Bucket,
    Object,
}

const OF_OBJECTS: &str = "\
    AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectTagging \
    DeleteObjectVersion DeleteObjectVersionTagging GetObject GetObjectAcl GetObjectAttributes \
    GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion \
    GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionForReplication \
    GetObjectVersionTagging GetObjectVersionTorrent InitiateReplication ListMultipartUploadParts \
    ObjectOwnerOverrideToBucketOwner PutObject PutObjectAcl PutObjectLegalHold PutObjectRetention \
    PutObjectTagging PutObjectVersionAcl PutObjectVersionTagging ReplicateDelete ReplicateObject \
    ReplicateTags RestoreObject UpdateObjectEncryption GetObjectAnnotation PutObjectAnnotation \
    DeleteObjectAnnotation GetObjectVersionAnnotation PutObjectVersionAnnotation \
    DeleteObjectVersionAnnotation";

const OF_BUCKETS: &str = "\
    CreateBucket CreateBucketMetadataTableConfiguration DeleteBucket \
    DeleteBucketMetadataTableConfiguration DeleteBucketPolicy DeleteBucketWebsite \
    GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAcl GetBucketCORS \
    GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration GetBucketNotification \
    GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy \
    GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging \
    GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration \
    GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration \
    GetMetricsConfiguration GetReplicationConfiguration ListBucket ListBucketMultipartUploads \
    ListBucketVersions PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketAcl \
    PutBucketCORS PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration \
    PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock PutBucketRequestPayment \
    PutBucketTagging PutBucketVersioning PutBucketWebsite PutEncryptionConfiguration \
    PutIntelligentTieringConfiguration PutInventoryConfiguration PutLifecycleConfiguration \
    PutMetricsConfiguration PutReplicationConfiguration ListTagsForResource TagResource \
    UntagResource GetBucketAbac PutBucketAbac ListAllMyBuckets";

/// The actions on the cluster, which the console asks for. Their resource is `*`.
pub const CLUSTER: &str = "vaultaire:";
pub const VIEW: &str = "vaultaire:View";
pub const OPERATE: &str = "vaultaire:Operate";

/// Creating a share link, and keeping it usable. Its resource is the object, or `bucket/prefix*`.
pub const SHARE: &str = "vaultaire:Share";

/// Creating, deactivating and deleting one's own access keys. Its resource is `*`.
pub const MANAGE_OWN_KEYS: &str = "vaultaire:ManageOwnKeys";

/// Starting a session of a role. Its resource is [`super::role_resource`].
pub const ASSUME_ROLE: &str = "sts:AssumeRole";

/// Adding a replication rule. Its resource is the [`super::role_resource`] with the name of the remote.
pub const PASS_ROLE: &str = "iam:PassRole";

/// The actions of STS that a policy can deny.
pub(super) const OF_STS: [&str; 3] =
    [ASSUME_ROLE, "sts:AssumeRoleWithWebIdentity", "sts:GetSessionToken"];

/// The one action that is about no bucket, so that only policies of users can name it.
pub const OF_NO_BUCKET: &str = "ListAllMyBuckets";

/// The actions that a pattern stands for.
pub fn matching(pattern: &Pattern) -> impl Iterator<Item = (&'static str, Level)> {
    let objects = OF_OBJECTS.split_whitespace().map(|name| (name, Level::Object));
    let buckets = OF_BUCKETS.split_whitespace().map(|name| (name, Level::Bucket));
    let nothing = Facts::new();
    objects.chain(buckets).filter(move |(name, _)| {
        pattern.matches(&format!("s3:{}", name.to_ascii_lowercase()), &nothing)
    })
}
