//! Encrypts and decrypts secret keys for the router, which knows nothing of key files.

use std::sync::Arc;

use async_trait::async_trait;
use reqwest::StatusCode;
use vaultaire_cluster::data_dir::secrets::{self, Sealer};
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::origin::OriginBucket;
use vaultaire_proto::row::{AccessKey, RingKey};
use vaultaire_router::auth::{Secret, Secrets};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_runtime::outside::Failure;

use crate::encryption::manager;

#[derive(Debug)]
pub struct SecretUnsealer(pub Arc<Sealer>);

#[async_trait]
impl Secrets for SecretUnsealer {
    fn seal(&self, access_key: &str, secret: &Secret) -> Vec<u8> {
        self.0.seal(access_key, &secrets::Secret::new(secret.expose()))
    }

    fn unseal(&self, row: &AccessKey) -> Option<Secret> {
        match self.0.unseal(&row.access_key, &row.sealed_secret) {
            Ok(secret) => Some(Secret::new(secret.expose().to_owned())),
            Err(error) => {
                tracing::error!(%error, "a request is refused");
                None
            }
        }
    }

    fn unseal_ring_key(&self, row: &RingKey) -> Option<[u8; 32]> {
        let key = self.0.unseal_ring_key(row.number, &row.sealed_key);
        if key.is_none() {
            let path = self.0.path().display();
            tracing::error!(number = row.number, %path, "an object encryption key cannot be decrypted with this file");
        }
        key
    }

    fn unseal_origin(&self, row: &OriginBucket) -> Result<Option<Secret>, S3Error> {
        let secret = self.0.unseal_origin_secret(row).map_err(|error| {
            tracing::error!(%error, origin = row.name, "the access key of an adopted bucket cannot be decrypted");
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
