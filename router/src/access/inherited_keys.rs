//! Selects the policy condition keys that a write inherits instead of taking them from its own headers. A part or a
//! completion inherits them from its multipart upload, and a copy can inherit the tag keys from its source.

use crate::access::facts::{REQUEST_TAG, REQUEST_TAG_KEYS, RETENTION_DAYS};
use crate::call::Call;
use crate::operation::S3Operation;

/// The action of a copy that gives its source's tags to the new object.
pub const TAGGING: &[&str] = &["s3:PutObjectTagging"];

/// Selects condition keys.
pub type KeyFilter = fn(&str) -> bool;

/// The condition keys for which this write's own headers are ignored.
pub fn inherited_keys(call: &Call) -> Option<KeyFilter> {
    match call.operation {
        S3Operation::UploadPart
        | S3Operation::UploadPartCopy
        | S3Operation::CompleteMultipartUpload => Some(is_object_key),
        _ if copies_tags(call) => Some(is_tag_key),
        _ => None,
    }
}

pub fn copies_tags(call: &Call) -> bool {
    call.operation == S3Operation::CopyObject
        && call.header("x-amz-tagging-directive") != Some("REPLACE")
}

/// The keys besides tags that the first request of a write determines.
pub const KEYS: [&str; 14] = [
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    RETENTION_DAYS,
    "s3:x-amz-acl",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

pub fn is_tag_key(key: &str) -> bool {
    key == REQUEST_TAG_KEYS || key.starts_with(REQUEST_TAG)
}

fn is_object_key(key: &str) -> bool {
    is_tag_key(key) || KEYS.contains(&key)
}
