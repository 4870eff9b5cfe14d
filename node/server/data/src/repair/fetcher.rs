//! The state that repair needs to fetch lost blobs from other regions: their clients, the encryption keys, and
//! backoffs.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::reader::ObjectReader;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::region_clients::RegionClients;
use crate::region_clients::holders::{Holders, RetryDelays};

/// The longest backoff. Corruption in the remote copy shows only at the end of a transfer, and each attempt is billed.
const BROKEN_REST_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug)]
pub struct Fetcher {
    pub reader: ObjectReader,
    pub holders: Holders,
    pub keys: Arc<KeyRing>,
    pub throttle: Arc<Throttle>,
    /// The backoffs of copies whose transfer from a remote has failed.
    pub broken: RetryDelays<(Location, String)>,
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
            broken: RetryDelays::new(BROKEN_REST_MAX),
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
