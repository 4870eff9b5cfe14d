//! Maps each S3 operation to the IAM policy actions that it needs, such as `s3:GetObject`.

use http::HeaderMap;

use crate::access::grants;
use crate::object_lock;
use crate::operation::S3Operation;

/// The actions that a bucket policy cannot deny to the bucket's owner or to an operator, so that they can correct it.
pub const MANAGE_POLICY: [&str; 3] =
    ["s3:GetBucketPolicy", "s3:PutBucketPolicy", "s3:DeleteBucketPolicy"];

/// The actions that headers of a write need besides `s3:PutObject`. A retention mode without a date is refused
/// later, and so is a date without a mode.
const OF_OBJECT_HEADERS: [(&str, &str); 3] = [
    ("x-amz-tagging", "s3:PutObjectTagging"),
    (object_lock::MODE, "s3:PutObjectRetention"),
    (object_lock::HOLD, "s3:PutObjectLegalHold"),
];

/// The actions for the settings that a write's headers give to the new object.
pub fn of_new_object(headers: &HeaderMap) -> impl Iterator<Item = &'static str> {
    let sent = |(name, action): (&str, _)| headers.contains_key(name).then_some(action);
    let acl = grants::has_effect(headers).then_some("s3:PutObjectAcl");
    OF_OBJECT_HEADERS.into_iter().filter_map(sent).chain(acl)
}

/// The actions for the settings that the headers of CreateBucket give to the new bucket.
pub fn of_new_bucket(headers: &HeaderMap) -> Vec<&'static str> {
    let mut actions = Vec::new();
    if object_lock::is_for_bucket(headers) {
        actions.extend(["s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning"]);
    }
    if headers.contains_key("x-amz-object-ownership") {
        actions.push("s3:PutBucketOwnershipControls");
    }
    if grants::has_effect(headers) {
        actions.push("s3:PutBucketAcl");
    }
    actions
}

/// All actions that an operation needs. A request for a specific version has separate action names.
pub fn of(operation: S3Operation, is_versioned: bool) -> &'static [&'static str] {
    use S3Operation as Op;
    match (operation, is_versioned) {
        // They need no bucket.
        (Op::ListBuckets | Op::CreateBucket | Op::Sts, _) => &[],
        // Each object is checked by itself.
        (Op::DeleteObjects | Op::Replicate | Op::MinioAdmin, _) => &[],
        (Op::GetObject | Op::HeadObject, false) => &["s3:GetObject"],
        (Op::GetObject | Op::HeadObject, true) => &["s3:GetObjectVersion"],
        (Op::GetObjectAttributes, false) => &["s3:GetObject", "s3:GetObjectAttributes"],
        (Op::GetObjectAttributes, true) => {
            &["s3:GetObjectVersion", "s3:GetObjectVersionAttributes"]
        }
        (Op::DeleteObject, false) => &["s3:DeleteObject"],
        (Op::DeleteObject, true) => &["s3:DeleteObjectVersion"],
        (Op::GetObjectTagging, false) => &["s3:GetObjectTagging"],
        (Op::GetObjectTagging, true) => &["s3:GetObjectVersionTagging"],
        (Op::PutObjectTagging, false) => &["s3:PutObjectTagging"],
        (Op::PutObjectTagging, true) => &["s3:PutObjectVersionTagging"],
        (Op::DeleteObjectTagging, false) => &["s3:DeleteObjectTagging"],
        (Op::DeleteObjectTagging, true) => &["s3:DeleteObjectVersionTagging"],
        (Op::GetObjectAcl, false) => &["s3:GetObjectAcl"],
        (Op::GetObjectAcl, true) => &["s3:GetObjectVersionAcl"],
        (Op::PutObjectAcl, false) => &["s3:PutObjectAcl"],
        (Op::PutObjectAcl, true) => &["s3:PutObjectVersionAcl"],
        (Op::ListObjectAnnotations, _) => &["s3:GetObjectAnnotation"],
        (Op::RestoreObject, _) => &["s3:RestoreObject"],
        (Op::GetObjectLegalHold, _) => &["s3:GetObjectLegalHold"],
        (Op::PutObjectLegalHold, _) => &["s3:PutObjectLegalHold"],
        (Op::GetObjectRetention, _) => &["s3:GetObjectRetention"],
        (Op::PutObjectRetention, _) => &["s3:PutObjectRetention"],
        (
            Op::PutObject
            | Op::PostObject
            | Op::CopyObject
            | Op::CreateMultipartUpload
            | Op::UploadPart
            | Op::UploadPartCopy
            | Op::CompleteMultipartUpload,
            _,
        ) => &["s3:PutObject"],
        (Op::AbortMultipartUpload, _) => &["s3:AbortMultipartUpload"],
        (Op::ListParts, _) => &["s3:ListMultipartUploadParts"],
        (Op::ListMultipartUploads, _) => &["s3:ListBucketMultipartUploads"],
        (Op::HeadBucket | Op::ListObjects | Op::ListObjectsV2, _) => &["s3:ListBucket"],
        (Op::ListObjectVersions, _) => &["s3:ListBucketVersions"],
        (Op::DeleteBucket, _) => &["s3:DeleteBucket"],
        (Op::GetBucketLocation, _) => &["s3:GetBucketLocation"],
        (Op::GetBucketVersioning, _) => &["s3:GetBucketVersioning"],
        (Op::PutBucketVersioning, _) => &["s3:PutBucketVersioning"],
        (Op::GetBucketAcl, _) => &["s3:GetBucketAcl"],
        (Op::PutBucketAcl, _) => &["s3:PutBucketAcl"],
        (Op::GetBucketPolicy, _) => &["s3:GetBucketPolicy"],
        (Op::GetBucketPolicyStatus, _) => &["s3:GetBucketPolicyStatus"],
        (Op::PutBucketPolicy, _) => &["s3:PutBucketPolicy"],
        (Op::DeleteBucketPolicy, _) => &["s3:DeleteBucketPolicy"],
        (Op::GetBucketCors, _) => &["s3:GetBucketCORS"],
        (Op::PutBucketCors | Op::DeleteBucketCors, _) => &["s3:PutBucketCORS"],
        (Op::GetBucketTagging, _) => &["s3:GetBucketTagging"],
        (Op::PutBucketTagging | Op::DeleteBucketTagging, _) => &["s3:PutBucketTagging"],
        (Op::GetBucketLifecycleConfiguration, _) => &["s3:GetLifecycleConfiguration"],
        (Op::PutBucketLifecycleConfiguration | Op::DeleteBucketLifecycle, _) => {
            &["s3:PutLifecycleConfiguration"]
        }
        (Op::GetBucketEncryption, _) => &["s3:GetEncryptionConfiguration"],
        (Op::PutBucketEncryption | Op::DeleteBucketEncryption, _) => {
            &["s3:PutEncryptionConfiguration"]
        }
        (Op::GetBucketLogging, _) => &["s3:GetBucketLogging"],
        (Op::PutBucketLogging, _) => &["s3:PutBucketLogging"],
        (Op::GetBucketNotificationConfiguration, _) => &["s3:GetBucketNotification"],
        (Op::PutBucketNotificationConfiguration, _) => &["s3:PutBucketNotification"],
        (Op::GetBucketInventoryConfiguration | Op::ListBucketInventoryConfigurations, _) => {
            &["s3:GetInventoryConfiguration"]
        }
        (Op::PutBucketInventoryConfiguration | Op::DeleteBucketInventoryConfiguration, _) => {
            &["s3:PutInventoryConfiguration"]
        }
        (Op::GetBucketWebsite, _) => &["s3:GetBucketWebsite"],
        (Op::PutBucketWebsite, _) => &["s3:PutBucketWebsite"],
        (Op::DeleteBucketWebsite, _) => &["s3:DeleteBucketWebsite"],
        (Op::GetBucketRequestPayment, _) => &["s3:GetBucketRequestPayment"],
        (Op::PutBucketRequestPayment, _) => &["s3:PutBucketRequestPayment"],
        (Op::GetBucketAccelerateConfiguration, _) => &["s3:GetAccelerateConfiguration"],
        (Op::PutBucketAccelerateConfiguration, _) => &["s3:PutAccelerateConfiguration"],
        (Op::GetBucketReplication, _) => &["s3:GetReplicationConfiguration"],
        (Op::PutBucketReplication | Op::DeleteBucketReplication, _) => {
            &["s3:PutReplicationConfiguration"]
        }
        (Op::GetBucketOwnershipControls, _) => &["s3:GetBucketOwnershipControls"],
        (Op::PutBucketOwnershipControls | Op::DeleteBucketOwnershipControls, _) => {
            &["s3:PutBucketOwnershipControls"]
        }
        (Op::GetPublicAccessBlock, _) => &["s3:GetBucketPublicAccessBlock"],
        (Op::PutPublicAccessBlock | Op::DeletePublicAccessBlock, _) => {
            &["s3:PutBucketPublicAccessBlock"]
        }
        (Op::GetObjectLockConfiguration, _) => &["s3:GetBucketObjectLockConfiguration"],
        (Op::PutObjectLockConfiguration, _) => &["s3:PutBucketObjectLockConfiguration"],
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::policy::actions;
    use vaultaire_proto::policy::pattern::Pattern;

    use super::*;
    use crate::test_support;

    #[test]
    fn policies_can_name_what_every_operation_needs() {
        let headers = test_support::headers(&[
            ("x-amz-tagging", "a=b"),
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-acl", "public-read"),
            ("x-amz-bucket-object-lock-enabled", "true"),
            ("x-amz-object-ownership", "ObjectWriter"),
        ]);
        let of_headers: Vec<&str> =
            of_new_object(&headers).chain(of_new_bucket(&headers)).collect();
        assert_eq!(of_headers.len(), 8);
        let of_operations = S3Operation::ALL.iter().flat_map(|operation| {
            [false, true].into_iter().flat_map(|versioned| of(*operation, versioned)).copied()
        });
        for action in of_operations.chain(of_headers) {
            let pattern = Pattern::parse(&action.to_ascii_lowercase(), false).unwrap();
            assert_eq!(actions::matching(&pattern).count(), 1, "{action}");
        }
    }
}
