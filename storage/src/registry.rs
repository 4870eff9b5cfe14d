//! The open backends of this node, by id. Which of them an object uses is decided elsewhere.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use vaultaire_proto::BackendId;

use crate::backend::Backend;
use crate::backends::cloud::{Cloud, Opening};
use crate::backends::disk::Disk;
use crate::backends::memory::Memory;
use crate::backends::trial_archive::{self, SystemClock, TrialArchive, TrialOptions};
use crate::config::BackendConfig;
use crate::error::Error;
use crate::identity::Claim;
use crate::pack::members::PackMembers;

/// The open backends. They change only when an operator adds or removes one.
#[derive(Debug, Default)]
pub struct Registry {
    backends: RwLock<BTreeMap<BackendId, Arc<dyn Backend>>>,
    writes_packs: Arc<AtomicBool>,
}

impl Registry {
    /// Like [`open`], for a backend that will be added to this registry.
    pub async fn open(
        &self,
        config: &BackendConfig,
        claim: Claim,
    ) -> Result<Arc<dyn Backend>, Error> {
        open_boxed(config, claim, Arc::clone(&self.writes_packs)).await
    }

    /// Lets the disks write packs of small blobs, which older releases cannot read.
    pub fn allow_packs(&self) {
        self.writes_packs.store(true, Ordering::Relaxed);
    }

    /// Adds a backend. Ids and names are unique.
    pub fn insert(&self, backend: Arc<dyn Backend>) -> Result<(), Error> {
        let mut backends = self.backends.write();
        let taken = |reason: &str| Error::Config {
            name: backend.name().to_owned(),
            reason: reason.to_owned(),
        };
        if backends.contains_key(&backend.id()) {
            return Err(taken("its id is taken; give it another"));
        }
        if backends.values().any(|other| other.name() == backend.name()) {
            return Err(taken("its name is taken; give it another"));
        }
        backends.insert(backend.id(), Arc::new(PackMembers(backend)));
        Ok(())
    }

    /// Removes a backend. Operations that use it can finish.
    pub fn remove(&self, id: BackendId) -> Option<Arc<dyn Backend>> {
        self.backends.write().remove(&id)
    }

    /// The backend that a placement refers to.
    pub fn get(&self, id: BackendId) -> Result<Arc<dyn Backend>, Error> {
        let found = self.backends.read().get(&id).cloned();
        found.ok_or_else(|| Error::UnknownBackend { name: id.to_string() })
    }

    /// All backends, ordered by id.
    pub fn all(&self) -> Vec<Arc<dyn Backend>> {
        self.backends.read().values().cloned().collect()
    }
}

/// The parameters for opening a backend, in a cluster that was never recovered from a single node.
pub type OpenOptions = Opening;

/// Opens a backend. A cluster that was recovered from a single node must name that node with
/// [`Opening::of_recovered_node`], because the location could belong to another recovered node.
pub async fn open(
    config: &BackendConfig,
    claim: impl Into<Claim>,
) -> Result<Arc<dyn Backend>, Error> {
    open_boxed(config, claim.into(), Arc::default()).await
}

/// Boxed, so that every backend is compiled here and not in the crate that awaits it.
#[inline(never)]
fn open_boxed(
    config: &BackendConfig,
    claim: Claim,
    writes_packs: Arc<AtomicBool>,
) -> BoxFuture<'_, Result<Arc<dyn Backend>, Error>> {
    Box::pin(open_kind(config, claim, writes_packs))
}

async fn open_kind(
    config: &BackendConfig,
    claim: Claim,
    writes_packs: Arc<AtomicBool>,
) -> Result<Arc<dyn Backend>, Error> {
    match config {
        BackendConfig::Disk(config) => {
            let path = config.path.clone();
            let journal = path.join(trial_archive::JOURNAL);
            let disk = Disk::open_at(path, claim).await?;
            if config.acts_as.is_none() {
                return Ok(Arc::new(disk.with_packs(writes_packs)));
            }
            let delay = Duration::from_secs(config.restore_seconds);
            let options = TrialOptions { journal, delay, clock: Arc::new(SystemClock) };
            Ok(Arc::new(TrialArchive::open(Arc::new(disk), options)?))
        }
        BackendConfig::Memory(_) => Ok(Arc::new(Memory::new(claim.id, claim.name))),
        BackendConfig::S3(config) => Ok(Arc::new(Cloud::open_s3(claim, config).await?)),
        BackendConfig::Azure(config) => Ok(Arc::new(Cloud::open_azure(claim, config).await?)),
        BackendConfig::Google(config) => Ok(Arc::new(Cloud::open_google(claim, config).await?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{DiskConfig, MemoryConfig};
    use crate::identity::ExpectedIdentity;

    fn opening(id: u32, name: &str) -> OpenOptions {
        let (id, name, cluster) = (BackendId(id), name.to_owned(), "c".to_owned());
        OpenOptions { id, name, cluster, generation: 1, expect: ExpectedIdentity::FreshOrOurs }
    }

    #[tokio::test]
    async fn backends_are_found_by_id_and_told_apart_by_name() {
        let registry = Registry::default();
        let folder = tempfile::tempdir().unwrap();
        let disk = BackendConfig::Disk(DiskConfig::new(folder.path().to_owned()));
        let memory = BackendConfig::Memory(MemoryConfig {});
        registry.insert(open(&disk, opening(1, "fast")).await.unwrap()).unwrap();
        registry.insert(open(&memory, opening(2, "slow")).await.unwrap()).unwrap();
        assert_eq!(registry.get(BackendId(1)).unwrap().name(), "fast");
        assert_eq!(registry.get(BackendId(2)).unwrap().name(), "slow");
        assert!(matches!(registry.get(BackendId(3)), Err(Error::UnknownBackend { .. })));
        for taken in [opening(1, "other"), opening(3, "slow")] {
            let again = open(&memory, taken).await.unwrap();
            assert!(matches!(registry.insert(again), Err(Error::Config { .. })));
        }
        assert_eq!(registry.all().len(), 2);
        assert!(registry.remove(BackendId(2)).is_some());
        assert!(registry.get(BackendId(2)).is_err());
    }
}
