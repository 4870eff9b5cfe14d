//! Digests of the object properties that a request has read before it writes. The state machine compares them again,
//! and rejects the command if the object has changed in between.

use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::guards::{Grantee, Permission, RetentionMode};
use super::{Body, Version};

/// A digest of the owner, tags and ACL of a version, or of its absence. Commands in the log carry
/// it, so its encoding must never change.
pub fn digest(version: Option<&Version>) -> [u8; 16] {
    let Some(version) = version else { return [0; 16] };
    let attributes = &version.attributes;
    let mut bytes = version.owner.0.to_be_bytes().to_vec();
    // The tags of such an object are at its source bucket.
    bytes.push(u8::from(matches!(version.body, Body::Original { is_retagged: false, .. })));

    // No UTF-8 text contains the separators 0xfe and 0xff.
    for text in attributes.tags.iter().flat_map(|(name, value)| [name, value]) {
        bytes.extend(text.as_bytes());
        bytes.push(0xff);
    }

    if let Some(acl) = &attributes.guards.acl {
        bytes.push(0xfe);
        for grant in &acl.grants {
            let (kind, user): (u8, u64) = match grant.grantee {
                Grantee::User(user) => (0, user.0),
                Grantee::Everyone => (1, 0),
                Grantee::Signers => (2, 0),
            };
            let permission: u8 = match grant.permission {
                Permission::Read => 0,
                Permission::Write => 1,
                Permission::ReadAcl => 2,
                Permission::WriteAcl => 3,
                Permission::FullControl => 4,
            };
            bytes.extend([kind, permission]);
            bytes.extend(user.to_be_bytes());
        }
    }

    xxh3_128(&bytes).to_be_bytes()
}

/// A digest of everything that a move takes from its source: of that, only tags and locks change under the
/// same version ID. Commands in the log carry the digest, so its encoding must never change.
pub fn source_digest(version: &Version) -> u64 {
    let mut bytes = version.id.to_string().into_bytes();
    for text in version.attributes.tags.iter().flat_map(|(name, value)| [name, value]) {
        bytes.push(0xff);
        bytes.extend(text.as_bytes());
    }

    let guards = &version.attributes.guards;
    bytes.extend([0xfe, u8::from(guards.legal_hold)]);
    if let Some(retention) = guards.retention {
        bytes.push(u8::from(retention.mode == RetentionMode::Compliance));
        bytes.extend(retention.until.0.to_be_bytes());
    }

    xxh3_64(&bytes)
}
