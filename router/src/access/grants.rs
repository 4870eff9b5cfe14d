//! Decides whether the grants of an access control list (ACL) allow a request.

use http::HeaderMap;
use http::header::HeaderValue;
use vaultaire_proto::UserId;
use vaultaire_proto::object::guards::{Acl, Grant, Grantee, Permission};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::rules::ObjectOwnership;

use crate::call::Context;

pub(crate) const CANNED: &str = "x-amz-acl";

pub(crate) const GRANTS: [(&str, Permission); 5] = [
    ("x-amz-grant-full-control", Permission::FullControl),
    ("x-amz-grant-read", Permission::Read),
    ("x-amz-grant-read-acp", Permission::ReadAcl),
    ("x-amz-grant-write", Permission::Write),
    ("x-amz-grant-write-acp", Permission::WriteAcl),
];

/// The canned ACLs that are accepted while ACLs are disabled, because they change nothing.
const WITHOUT_EFFECT: [&str; 3] = ["private", "bucket-owner-full-control", "bucket-owner-read"];

/// The bucket's Object Ownership setting, or the cluster's default.
pub fn ownership(ctx: &Context, bucket: &Bucket) -> ObjectOwnership {
    bucket.rules.ownership.unwrap_or(ctx.defaults().object_ownership)
}

pub fn are_enabled(ctx: &Context, bucket: &Bucket) -> bool {
    ownership(ctx, bucket) != ObjectOwnership::BucketOwnerEnforced
}

/// Whether headers grant a permission that the grantee would not have anyway.
pub fn has_effect(headers: &HeaderMap) -> bool {
    let is_idle =
        |value: &HeaderValue| WITHOUT_EFFECT.iter().any(|name| value.as_bytes() == name.as_bytes());
    headers.get(CANNED).is_some_and(|value| !is_idle(value))
        || GRANTS.iter().any(|(name, _)| headers.contains_key(*name))
}

/// The permission that an action needs, and whether it must be in the bucket's ACL or in the object's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    OfBucket(Permission),
    OfObject(Permission),
}

/// The ACL permission that an action needs. `None`: no ACL can allow the action.
pub fn needed(action: &str) -> Option<Needed> {
    Some(match action {
        "s3:ListBucket" | "s3:ListBucketVersions" | "s3:ListBucketMultipartUploads" => {
            Needed::OfBucket(Permission::Read)
        }
        "s3:PutObject"
        | "s3:DeleteObject"
        | "s3:AbortMultipartUpload"
        | "s3:ListMultipartUploadParts" => Needed::OfBucket(Permission::Write),
        "s3:GetBucketAcl" => Needed::OfBucket(Permission::ReadAcl),
        "s3:PutBucketAcl" => Needed::OfBucket(Permission::WriteAcl),
        "s3:GetObject" | "s3:GetObjectVersion" => Needed::OfObject(Permission::Read),
        "s3:GetObjectAcl" | "s3:GetObjectVersionAcl" => Needed::OfObject(Permission::ReadAcl),
        "s3:PutObjectAcl" | "s3:PutObjectVersionAcl" => Needed::OfObject(Permission::WriteAcl),
        _ => return None,
    })
}

/// Whether an ACL gives a user a permission.
pub fn allows(acl: &Acl, user: Option<UserId>, needed: Permission, ignores_public: bool) -> bool {
    acl.grants.iter().any(|grant| {
        let is_named = match grant.grantee {
            Grantee::User(id) => user == Some(id),
            Grantee::Everyone => !ignores_public,
            Grantee::Signers => !ignores_public && user.is_some(),
        };
        is_named && gives(grant, needed)
    })
}

/// Whether an ACL gives a permission to all authenticated users.
pub fn allows_all_signers(acl: &Acl, needed: Permission) -> bool {
    let is_public = |grant: &Grant| matches!(grant.grantee, Grantee::Everyone | Grantee::Signers);
    acl.grants.iter().any(|grant| is_public(grant) && gives(grant, needed))
}

fn gives(grant: &Grant, needed: Permission) -> bool {
    grant.permission == needed || grant.permission == Permission::FullControl
}
