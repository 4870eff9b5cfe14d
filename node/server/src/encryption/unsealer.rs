//! Decrypts secret keys for the router, which knows nothing of key files.

use std::sync::Arc;

use vaultaire_cluster::data_dir::secrets::Sealer;
use vaultaire_proto::row::{AccessKey, RingKey};
use vaultaire_router::auth::{Secret, Unseal};

#[derive(Debug)]
pub struct SecretUnsealer(pub Arc<Sealer>);

impl Unseal for SecretUnsealer {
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
            tracing::error!(number = row.number, %path, "a key that objects are encrypted with cannot be opened with this file");
        }
        key
    }
}
