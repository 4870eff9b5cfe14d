//! The format of named encryption keys in a key export file.

use serde::{Deserialize, Serialize};
use vaultaire_runtime::admin;

/// A key as the cluster stores it, in hexadecimal. A key that a key manager protects still needs that manager.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExportedKey {
    name: String,
    pub number: u32,
    created_ms: u64,
    is_deleted: bool,
    #[serde(rename = "sealed_key")]
    encrypted_key: String,
    manager: Option<ExportedManager>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ExportedManager {
    url: String,
    key: String,
    #[serde(rename = "sealed_token")]
    encrypted_token: String,
    authority: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pinned_certificates: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    proxy: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    allow_http: Option<bool>,
}

impl From<admin::NamedKey> for ExportedKey {
    fn from(key: admin::NamedKey) -> Self {
        let admin::NamedKey { name, number, encrypted_key, manager, created_ms, is_deleted } = key;
        let manager = manager.map(|manager| {
            let endpoint = manager.endpoint.unwrap_or_default();
            ExportedManager {
                url: manager.url,
                key: manager.key,
                encrypted_token: hex::encode(manager.encrypted_token),
                authority: manager.authority,
                pinned_certificates: endpoint.pinned_certificates,
                proxy: endpoint.proxy,
                allow_http: endpoint.allow_http,
            }
        });
        Self {
            name,
            number,
            created_ms,
            is_deleted,
            encrypted_key: hex::encode(encrypted_key),
            manager,
        }
    }
}

/// Invalid hexadecimal digits yield an empty key, which fails to decrypt.
impl From<ExportedKey> for admin::NamedKey {
    fn from(key: ExportedKey) -> Self {
        let ExportedKey { name, number, created_ms, is_deleted, encrypted_key, manager } = key;
        let bytes = |digits: String| hex::decode(digits).unwrap_or_default();
        let manager = manager.map(|manager| admin::KeyManager {
            url: manager.url,
            key: manager.key,
            encrypted_token: bytes(manager.encrypted_token),
            authority: manager.authority,
            endpoint: Some(admin::EndpointOptions {
                pinned_certificates: manager.pinned_certificates,
                proxy: manager.proxy,
                allow_http: manager.allow_http,
                has_authority: false,
            }),
        });
        Self { name, number, encrypted_key: bytes(encrypted_key), manager, created_ms, is_deleted }
    }
}
