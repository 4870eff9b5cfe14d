//! Encryption keys that clients select by name (SSE-KMS), as with AWS's key management service.

use crate::row::endpoint::EndpointOptions;
use crate::time::TimeMs;

/// Numbers of named keys begin here. Lower ones belong to the cluster's key ring, so one number identifies either
/// kind.
pub const NUMBER_MIN: u32 = 1 << 31;

/// What AWS calls the key that it uses if `aws:kms` names none. Here that is the ring's newest.
pub const OF_RING: &str = "aws/s3";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedKey {
    pub name: String,
    /// Random, so that a cluster that was rolled back never gives one twice.
    pub number: u32,
    /// Encrypted with `secrets.key`: the key itself, or the key as wrapped by its key manager.
    pub encrypted_key: Vec<u8>,
    /// None: the cluster keeps the key.
    pub manager: Option<KeyManager>,
    pub created: TimeMs,
    /// The name can be reused. The key material stays, for uploads that were in progress and for rows in backups.
    pub is_deleted: bool,
}

/// A service with the interface of Vault's transit engine, which is required to decrypt the key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyManager {
    /// Where the engine is mounted, such as `https://vault.example.com/v1/transit`.
    pub url: String,
    /// The name of its own key, which encrypts ours.
    pub key: String,
    /// Encrypted with `secrets.key`.
    pub encrypted_token: Vec<u8>,
    /// Certificates that are trusted for it, as PEM. Empty: those of the system.
    pub authority: String,
    pub endpoint: EndpointOptions,
}

/// The name in a key id, which may be an alias or an ARN of any region and account.
pub fn name_of(id: &str) -> &str {
    // MinIO's ARNs have neither a region nor an account.
    if let Some(name) = id.strip_prefix("arn:aws:kms:").filter(|name| !name.contains(':')) {
        return name;
    }

    let resource = id.strip_prefix("arn:").and_then(|arn| arn.splitn(5, ':').nth(4)).unwrap_or(id);
    let named = resource.strip_prefix("alias/").or_else(|| resource.strip_prefix("key/"));
    named.unwrap_or(resource)
}

/// The one spelling in which policies compare the IDs of keys.
pub fn arn_of(id: &str) -> String {
    format!("arn:aws:kms::000000000000:key/{}", name_of(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_named_in_every_form_of_aws() {
        let arn = "arn:aws:kms:eu-west-1:123456789012";
        for id in ["pay", "alias/pay", &format!("{arn}:key/pay"), &format!("{arn}:alias/pay")] {
            assert_eq!(name_of(id), "pay", "{id}");
        }
        assert_eq!(name_of("arn:aws:kms:pay"), "pay");
        assert_eq!(name_of("alias/aws/s3"), OF_RING);
    }
}
