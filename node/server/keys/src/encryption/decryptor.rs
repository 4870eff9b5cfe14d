//! Encrypts and decrypts secret keys on behalf of the router, which has no access to the node's key file.

use std::sync::Arc;

use async_trait::async_trait;
use reqwest::StatusCode;
use vaultaire_cluster::data_dir::secrets::{self, SecretCipher};
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_proto::row::{AccessKey, RingKey};
use vaultaire_router::auth::{Secret, Secrets};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_runtime::outside::Failure;

use crate::encryption::manager;

#[derive(Debug)]
pub struct SecretDecryptor(pub Arc<SecretCipher>);

#[async_trait]
impl Secrets for SecretDecryptor {
    fn encrypt(&self, access_key: &str, secret: &Secret) -> Vec<u8> {
        self.0.encrypt_secret_key(access_key, &secrets::Secret::new(secret.expose()))
    }

    fn decrypt(&self, row: &AccessKey) -> Option<Secret> {
        match self.0.decrypt_secret_key(&row.access_key, &row.encrypted_secret) {
            Ok(secret) => Some(Secret::new(secret.expose().to_owned())),
            Err(error) => {
                tracing::error!(%error, "a request is refused");
                None
            }
        }
    }

    fn decrypt_ring_key(&self, row: &RingKey) -> Option<[u8; 32]> {
        let key = self.0.decrypt_ring_key(row.number, &row.encrypted_key);
        if key.is_none() {
            let path = self.0.path().display();
            tracing::error!(number = row.number, %path, "an object encryption key cannot be decrypted with this file");
        }
        key
    }

    fn decrypt_source_secret_key(&self, row: &SourceBucket) -> Result<Option<Secret>, S3Error> {
        let secret = self.0.decrypt_source_secret(row).map_err(|error| {
            tracing::error!(%error, source_bucket = row.name, "the access key of an adopted bucket cannot be decrypted");
            S3Error::new(Code::InternalError)
        })?;
        Ok(secret.map(|secret| Secret::new(secret.expose().to_owned())))
    }

    async fn open_named_key(&self, row: &NamedKey) -> Result<[u8; 32], S3Error> {
        manager::open(&self.0, row).await.map_err(|failure| {
            tracing::error!(key = row.name, %failure, "a named key cannot be decrypted");
            match failure {
                Failure::Status(status, _) if manager::is_refusal(status) => {
                    let message = format!("The key manager cannot decrypt key {}.", row.name);
                    S3Error::foreign(
                        "KMS.DisabledException",
                        StatusCode::BAD_REQUEST,
                        Some(message),
                    )
                }
                Failure::Status(..) | Failure::Invalid(_) | Failure::Other(_) => {
                    let message = format!("Key {} cannot be decrypted at the moment.", row.name);
                    S3Error::with(Code::ServiceUnavailable, message)
                }
            }
        })
    }
}
