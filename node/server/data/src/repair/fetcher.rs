//! The other regions from which repair can fetch a blob.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_router::encryption::ring::KeyRing;
use vaultaire_router::reader::ObjectReader;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::region_clients::RegionClients;
use crate::region_clients::holders::{Holders, Rests};

/// Bytes that are damaged over there too show that only at their end, and each attempt is paid for.
const BROKEN_REST_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug)]
pub struct Fetcher {
    pub reader: ObjectReader,
    pub holders: Holders,
    pub keys: Arc<KeyRing>,
    pub throttle: Arc<Throttle>,
    /// Copies whose bytes have not arrived whole from a remote.
    pub broken: Rests<(Location, String)>,
}

impl Fetcher {
    pub fn new(
        reader: ObjectReader,
        clients: Arc<RegionClients>,
        keys: Arc<KeyRing>,
        throttle: Arc<Throttle>,
    ) -> Self {
        Self {
            reader,
            holders: Holders::new(clients),
            keys,
            throttle,
            broken: Rests::new(BROKEN_REST_MAX),
        }
    }

    pub async fn master_key(&self, blob: &Blob) -> Result<Option<MasterKey>, Error> {
        match &blob.blob_encryption {
            Some(blob_encryption) if !blob.has_customer_key() => {
                Ok(Some(self.keys.get(blob_encryption.ring_key).await?))
            }
            Some(_) | None => Ok(None),
        }
    }
}
