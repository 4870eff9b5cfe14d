//! Wraps and unwraps named encryption keys through an external key manager with the API of Vault's transit engine.
//! The manager sees those keys, but never object data.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_proto::row::named_key::{KeyManager, NamedKey};
use vaultaire_runtime::outside::request::Request;
use vaultaire_runtime::outside::{self, Failure};

#[derive(Deserialize)]
struct Answer {
    data: Text,
}

#[derive(Deserialize)]
struct Text {
    #[serde(rename = "ciphertext", alias = "plaintext")]
    text: String,
}

/// Whether a status is a deliberate refusal by the manager, and not a transient failure.
pub fn is_refusal(status: StatusCode) -> bool {
    [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN, StatusCode::NOT_FOUND].contains(&status)
}

/// Returns the ciphertext that the catalog stores for a new key.
pub async fn encrypt(
    cipher: &SecretCipher,
    row: &NamedKey,
    key: &[u8; 32],
) -> Result<Vec<u8>, Failure> {
    let Some(manager) = &row.manager else { return Ok(cipher.encrypt_named_key(row.number, key)) };
    let body = json!({ "plaintext": BASE64.encode(key) });
    let encrypted = ask(cipher, row.number, manager, "encrypt", &body).await?;
    Ok(cipher.encrypt_named_key(row.number, encrypted.as_bytes()))
}

pub async fn open(cipher: &SecretCipher, row: &NamedKey) -> Result<[u8; 32], Failure> {
    let stored =
        cipher.decrypt_named_key(row.number, &row.encrypted_key).ok_or_else(|| foreign(cipher))?;
    let key = match &row.manager {
        None => stored,
        Some(manager) => {
            let body = json!({ "ciphertext": String::from_utf8_lossy(&stored) });
            let key = ask(cipher, row.number, manager, "decrypt", &body).await?;
            BASE64.decode(key).unwrap_or_default()
        }
    };
    key.try_into().map_err(|_| Failure::Other("the response is not a key".to_owned()))
}

/// The version of Vault's key that a ciphertext names, as in `vault:v2:`.
pub fn version(cipher: &SecretCipher, row: &NamedKey) -> Option<u64> {
    let stored = cipher.decrypt_named_key(row.number, &row.encrypted_key)?;
    let (version, _ciphertext) =
        str::from_utf8(&stored).ok()?.strip_prefix("vault:v")?.split_once(':')?;
    version.parse().ok()
}

async fn ask(
    cipher: &SecretCipher,
    number: u32,
    manager: &KeyManager,
    action: &str,
    body: &Value,
) -> Result<String, Failure> {
    let url = format!("{}/{action}/{}", manager.url, manager.key);
    let request = request(cipher, number, manager, Method::POST, &url)?.body(body.to_string());
    Ok(outside::json::<Answer>(request).await?.data.text)
}

/// A request that carries the token of a key's manager.
pub(super) fn request(
    cipher: &SecretCipher,
    number: u32,
    manager: &KeyManager,
    method: Method,
    url: &str,
) -> Result<Request, Failure> {
    let token = cipher
        .decrypt_manager_token(number, &manager.encrypted_token)
        .ok_or_else(|| foreign(cipher))?;
    Request::to_key_manager(manager, method, url)?.header("x-vault-token", token.expose())
}

fn foreign(cipher: &SecretCipher) -> Failure {
    Failure::Other(format!("it was not sealed with {}", cipher.path().display()))
}
