//! This node's cache of the *key ring*: the cluster's numbered master keys for SSE-S3. It is refreshed from the catalog
//! every few seconds, and whenever a blob names an unknown key. Objects are encrypted by default only after a key has
//! been *exported*, so that a copy of it exists outside the cluster.

pub mod named;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::named_key;
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::auth::Secrets;
use crate::error::Error;
use crate::key_ring::named::NamedKeys;

/// How late a node may learn that new objects are encrypted, or get a new key.
pub(crate) const READ_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct KeyRing {
    catalog: Arc<dyn Catalog>,
    secrets: Arc<dyn Secrets>,
    known: Mutex<KnownKeys>,
    pub named: NamedKeys,
}

#[derive(Debug, Default)]
struct KnownKeys {
    keys: BTreeMap<u32, MasterKey>,
    /// The newest key that was exported. 0: none was, so encrypted data would be lost with the cluster's keys.
    exported: u32,
    read_at: Option<Instant>,
}

impl KnownKeys {
    fn current(&self) -> Option<MasterKey> {
        let last = if self.exported > 0 { self.exported } else { u32::MAX };
        self.keys.range(..=last).next_back().map(|(_, key)| key.clone())
    }
}

impl KeyRing {
    pub fn new(catalog: Arc<dyn Catalog>, secrets: Arc<dyn Secrets>) -> Self {
        let named = NamedKeys::new(Arc::clone(&catalog), Arc::clone(&secrets));
        Self { catalog, secrets, known: Mutex::default(), named }
    }

    /// Whether objects are encrypted by default.
    pub async fn is_default(&self) -> Result<bool, Error> {
        self.refresh().await?;
        Ok(self.known.lock().exported > 0)
    }

    /// The key for new objects: the newest that was exported, if any was. `None`: there is none yet.
    pub async fn current(&self) -> Result<Option<MasterKey>, Error> {
        self.refresh().await?;
        let current = || self.known.lock().current();
        match current() {
            Some(key) => Ok(Some(key)),
            None => {
                self.read(Consistency::Linearizable).await?;
                Ok(current())
            }
        }
    }

    /// Whether the cluster may have been restored without its recovery secret. Only that removes the first key.
    pub async fn has_lost_keys(&self) -> bool {
        if self.refresh().await.is_err() {
            // An error is no proof, so the caller must check its key.
            return true;
        }
        self.known.lock().keys.first_key_value().is_some_and(|(number, _)| *number > 1)
    }

    /// Whether the cluster no longer has this key. The outage of a key manager is an error, and no loss.
    pub async fn is_lost(&self, number: u32) -> Result<bool, Error> {
        if number >= named_key::NUMBER_MIN {
            return self.named.is_lost(number).await;
        }

        let is_known = || self.known.lock().keys.contains_key(&number);
        if !is_known() {
            self.read(Consistency::Linearizable).await?;
        }
        Ok(!is_known())
    }

    /// The key that a blob names.
    pub async fn get(&self, number: u32) -> Result<MasterKey, StorageError> {
        if number >= named_key::NUMBER_MIN {
            let key = Box::pin(self.named.by_number(number)).await;
            return key.map_err(|error| StorageError::Body { source: Box::new(error) });
        }
        let known = || self.known.lock().keys.get(&number).cloned();
        if let Some(key) = known() {
            return Ok(key);
        }
        if let Err(error) = self.read(Consistency::Linearizable).await {
            return Err(StorageError::Body { source: Box::new(error) });
        }
        known().ok_or_else(|| StorageError::Corrupt {
            subject: format!("master key {number}"),
            reason: "it is missing or cannot be decrypted on this node; restore it from an export \
                with `vaultaire encryption import`"
                .to_owned(),
        })
    }

    /// Reloads the keys if they are older than `READ_EVERY`. After an error the cached ones stay in use. The first
    /// load must succeed, since nothing may be stored before it is known whether it must be encrypted.
    async fn refresh(&self) -> Result<(), Error> {
        let former = self.known.lock().read_at;
        let Some(read_at) = former else {
            return self.read_first().await;
        };
        if read_at.elapsed() >= READ_EVERY {
            // Concurrent requests continue with the cached keys.
            self.known.lock().read_at = Some(Instant::now());
            if let Err(error) = self.read(Consistency::Stale).await {
                tracing::debug!(%error, "the master keys could not be read");
            }
        }
        Ok(())
    }

    async fn read_first(&self) -> Result<(), Error> {
        if let Err(error) = self.read(Consistency::Linearizable).await {
            // A gateway may ask a node of an earlier release, which does not know this query. There are no keys
            // yet in that case, which the cluster status confirms.
            let status = queries::cluster_status(&*self.catalog, Consistency::Linearizable).await?;
            if status.exported_ring_key != 0 {
                return Err(error);
            }
        }
        self.known.lock().read_at = Some(Instant::now());
        Ok(())
    }

    async fn read(&self, consistency: Consistency) -> Result<(), Error> {
        let (keys, exported) = queries::key_ring(&*self.catalog, consistency).await?;
        for row in &keys {
            if self.known.lock().keys.contains_key(&row.number) {
                continue;
            }
            if let Some(bytes) = self.secrets.decrypt_ring_key(row) {
                let key = MasterKey::new(row.number, bytes);
                self.known.lock().keys.insert(row.number, key);
            }
        }
        self.known.lock().exported = exported;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use vaultaire_proto::local_catalog::LocalCatalog;
    use vaultaire_proto::row::ClusterRow;
    use vaultaire_proto::{
        Answer, CatalogError, Command, GroupId, Operation, Query, Response, TimeMs,
    };

    use super::*;
    use crate::key_ring::{KeyRing, READ_EVERY};
    use crate::request_id;
    use crate::test_support::world::{InvertedSecrets, RealClock};

    /// A cluster that is electing a leader.
    #[derive(Debug)]
    struct Electing(LocalCatalog);

    #[async_trait]
    impl Catalog for Electing {
        fn cluster(&self) -> &ClusterRow {
            self.0.cluster()
        }

        async fn query(&self, _: Query, _: Consistency) -> Result<Answer, CatalogError> {
            Err(CatalogError::NoLeader { group: GroupId::CONTROL })
        }

        async fn commit_within(&self, _: Command, _: Duration) -> Result<Response, CatalogError> {
            Err(CatalogError::NoLeader { group: GroupId::CONTROL })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_key_waits_for_its_export() {
        let catalog = Arc::new(LocalCatalog::new(1, Arc::new(RealClock)));
        let ring = KeyRing::new(catalog.clone(), Arc::new(InvertedSecrets));
        let add = |number| Operation::AddRingKey { number, encrypted_key: vec![!7; 32] };
        let export = |number| Operation::NoteKeyExport { number };
        for (operation, current) in
            [(add(1), 1), (add(2), 2), (export(2), 2), (add(3), 2), (export(3), 3)]
        {
            let (group, request) = (GroupId::CONTROL, request_id::fresh());
            let command = Command { group, request, not_after: TimeMs(u64::MAX), operation };
            assert_eq!(catalog.commit(command).await.unwrap(), Response::Done);
            tokio::time::sleep(READ_EVERY).await;
            assert_eq!(ring.current().await.unwrap().unwrap().number, current);
        }
    }

    #[tokio::test]
    async fn a_node_that_knows_nothing_yet_does_not_take_encryption_for_off() {
        let catalog = Electing(LocalCatalog::new(1, Arc::new(RealClock)));
        let ring = KeyRing::new(Arc::new(catalog), Arc::new(InvertedSecrets));
        assert!(ring.is_default().await.is_err());
    }

    #[tokio::test]
    async fn an_outage_is_not_the_loss_of_a_key() {
        let catalog = || LocalCatalog::new(1, Arc::new(RealClock));
        let empty = KeyRing::new(Arc::new(catalog()), Arc::new(InvertedSecrets));
        let electing = KeyRing::new(Arc::new(Electing(catalog())), Arc::new(InvertedSecrets));

        for number in [1, named_key::NUMBER_MIN] {
            assert!(empty.is_lost(number).await.unwrap());
            assert!(electing.is_lost(number).await.is_err());
        }
    }
}
