//! The condition keys that a request can have.

/// The keys that a request can have. A policy with another one would never work as it was meant.
const KEYS: [&str; 47] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:principalaccount",
    "aws:principalarn",
    "aws:principaltype",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "jwt:iss",
    "jwt:sub",
    "s3:authtype",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:object-lock-remaining-retention-days",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:resourceaccount",
    "s3:signatureage",
    "s3:signatureversion",
    "s3:tlsversion",
    "s3:versionid",
    "s3:x-amz-acl",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
    BUCKET_OWNER_GROUP,
    FUNCTION,
    OBJECT_CREATION,
    PASSED_TO_SERVICE,
    ROLE_SESSION_NAME,
];

/// The key that is false for the requests of a multipart upload that do not yet create the object.
pub const OBJECT_CREATION: &str = "s3:objectcreationoperation";

/// The key whose value is `s3.amazonaws.com` when a replication rule is added.
pub const PASSED_TO_SERVICE: &str = "iam:passedtoservice";

/// The key whose value is the session name in a request to assume a role.
pub const ROLE_SESSION_NAME: &str = "sts:rolesessionname";

/// The key whose values are the groups of the bucket's owner. In a request on no existing bucket, they
/// are those of the signer, who would own a new one.
pub const BUCKET_OWNER_GROUP: &str = "vaultaire:bucketownergroup";

/// The key whose value is the function of a GET or HEAD with its arguments, such as `thumb,320`. A request
/// that could return the original object never has this key.
pub const FUNCTION: &str = "vaultaire:function";

/// The prefix of the condition keys for the object's existing tags.
pub const EXISTING_TAG: &str = "s3:existingobjecttag/";

/// The beginnings of keys that end with the name of a tag.
const TAG_KEYS: [&str; 2] = [EXISTING_TAG, "s3:requestobjecttag/"];

/// Whether a request can have this key, which is in lower case.
pub fn is_known(key: &str) -> bool {
    KEYS.contains(&key)
        || TAG_KEYS.iter().any(|start| key.strip_prefix(start).is_some_and(|tag| !tag.is_empty()))
}
