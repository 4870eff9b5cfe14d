//! Tracks configured backends that cannot be opened, most likely because a disk is not mounted. The node runs without
//! them, reports them, and keeps retrying. A path that holds a different backend is a configuration error, and fails
//! startup.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::blobs::{capped, reserve};
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_runtime::config::settings::NamedBackend;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::Claim;
use vaultaire_storage::registry::Registry;

/// Pause between two attempts to open them.
pub const PAUSE: Duration = Duration::from_secs(5);

const NO_BACKEND: &str = "A single node does not start without any backend: first add an empty disk \
    to the configuration file, and to `write_to`";

/// Backends that are configured and not open.
#[derive(Debug)]
pub struct MissingBackends {
    data_dir: PathBuf,
    node: NodeId,
    backends: RwLock<BTreeMap<BackendId, MissingBackend>>,
    /// The cluster-wide names of active disks that match no configured path.
    unlisted: RwLock<BTreeMap<BackendId, String>>,
    /// Backends that were never in use and cannot be opened, each with the reason.
    unusable: RwLock<Vec<(String, String)>>,
    /// The configured paths of former disks.
    unused: RwLock<Vec<Problem>>,
}

#[derive(Clone, Debug)]
struct MissingBackend {
    named: NamedBackend,
    opening: Claim,
    why: String,
}

impl MissingBackends {
    pub fn new(data_dir: &Path, node: NodeId) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            node,
            backends: RwLock::default(),
            unlisted: RwLock::default(),
            unusable: RwLock::default(),
            unused: RwLock::default(),
        }
    }

    /// Opens a backend. One that was in use before and is unreachable now counts as missing.
    pub async fn open(
        &self,
        named: &NamedBackend,
        opening: Claim,
        registry: &Registry,
    ) -> Result<(), Error> {
        // The caller decides about a new backend, whose failure is usually a configuration mistake.
        let in_use = opening.expect == vaultaire_storage::identity::ExpectedIdentity::Ours;
        match self.open_now(named, opening.clone(), registry).await {
            Ok(backend) => Ok(registry.insert(backend)?),
            Err(Error::Storage(error)) if in_use && !is_conflict(&error) => {
                let why = self.explain(named, &error);
                tracing::error!(
                    backend = named.name,
                    why,
                    "a backend cannot be reached; the node runs without it and keeps retrying, \
                     and requests for data on it are answered 503"
                );
                let missing = MissingBackend { named: named.clone(), opening, why };
                self.backends.write().insert(missing.opening.id, missing);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    async fn open_now(
        &self,
        named: &NamedBackend,
        opening: Claim,
        registry: &Registry,
    ) -> Result<Arc<dyn Backend>, Error> {
        let backend = registry.open(&named.config, opening).await?;
        match &named.config {
            BackendConfig::Disk(disk) => {
                reserve::reserve_space(backend, &disk.path, &self.data_dir)
                    .map_err(|source| Error::file("check the file system of", &disk.path, source))
            }
            store => {
                let caps = store.store().map(|store| store.month_max).unwrap_or_default();
                capped::cap(backend, caps, &self.data_dir)
            }
        }
    }

    /// Explains why a backend is missing, and what the operator can do if it does not return.
    fn explain(&self, named: &NamedBackend, error: &StorageError) -> String {
        if !named.kind().is_of_node() {
            return error.to_string();
        }
        let name = self.full_name(named);
        format!(
            "{error}; if it is permanently lost, run `vaultaire backend remove {name} --lost`, and then \
             restart this node to use a replacement"
        )
    }

    /// Why a backend is missing; `None` if it is not.
    pub fn why(&self, id: BackendId) -> Option<String> {
        let why = self.backends.read().get(&id).map(|missing| missing.why.clone());
        why.or_else(|| self.unlisted.read().get(&id).map(|name| unlisted_text(name)))
    }

    /// Reports a disk that is in use, and has no path in the configuration.
    pub fn note_unlisted(&self, row: &BackendRow) {
        let name = full_backend(row);
        tracing::error!(backend = name, why = unlisted_text(&name), "the node runs without a disk");
        self.unlisted.write().insert(row.id, name);
    }

    /// Reports a new backend that cannot be opened. It is not retried, because backends are registered only at startup.
    pub fn note_unusable(&self, named: &NamedBackend, why: &str) {
        let name = match &named.config {
            BackendConfig::Disk(disk) => format!("{} on node {}", disk.path.display(), self.node),
            _ => named.name.clone(),
        };
        let why = format!("it cannot be used: {why}. Correct that, and restart the node");

        tracing::error!(backend = name, why, "the node runs without a backend");
        self.unusable.write().push((name, why));
    }

    /// Reports the path of a former disk, since an operator may believe that a new disk works there.
    pub fn note_unused(&self, path: &str) {
        let subject = format!("{path} on node {}", self.node);
        let message = format!(
            "{subject} is not used: its disk was removed or declared lost, and it has no usable new one"
        );
        self.unused.write().push(Problem::with_next_step(Code::PathUnused, &subject, &message));
    }

    /// Reports a configuration section that still points to a removed backend.
    pub fn note_removed(&self, former: &BackendRow) {
        let subject = format!("[backends.{}] on node {}", former.name, self.node);
        let mut message = format!(
            "{subject} is not used, because it leads to a backend that was removed or declared lost: \
             delete the section, or give it an empty disk or prefix, and restart the node"
        );
        if former.state == BackendState::Lost && former.node.is_some() {
            message += &format!(
                ". Do not erase the disk while objects are unreadable: `vaultaire backend recover {} --from DIRECTORY` copies them",
                full_backend(former)
            );
        }
        self.unused.write().push(Problem::new(Code::PathUnused, &subject, message));
    }

    pub fn is_unlisted(&self, id: BackendId) -> bool {
        self.unlisted.read().contains_key(&id)
    }

    /// Stops reporting and retrying a disk that an operator has removed or declared lost.
    pub fn forget(&self, id: BackendId) {
        self.backends.write().remove(&id);
        self.unlisted.write().remove(&id);
    }

    /// Fails the start of a node whose only backend, with this name, is missing.
    pub fn refuse(&self, name: &str) -> Result<(), Error> {
        let backends = self.backends.read();
        match backends.values().find(|missing| missing.named.name == name) {
            Some(missing) => {
                let why = format!("{}. {NO_BACKEND}", missing.why);
                Err(Error::BackendAbsent { name: name.to_owned(), why })
            }
            None => Ok(()),
        }
    }

    /// The cluster-wide name of a backend, such as `hot@3`.
    fn full_name(&self, named: &NamedBackend) -> String {
        match named.kind().is_of_node() {
            true => name_with_node(&named.name, self.node),
            false => named.name.clone(),
        }
    }

    /// The cluster-wide name of each missing backend, and the reason.
    pub fn all(&self) -> Vec<(String, String)> {
        let backends = self.backends.read();
        let missing = backends.values().map(|one| (self.full_name(&one.named), one.why.clone()));

        let unlisted = self.unlisted.read();
        let unlisted = unlisted.values().map(|name| (name.clone(), unlisted_text(name)));
        missing.chain(unlisted).chain(self.unusable.read().clone()).collect()
    }

    pub fn names(&self) -> Vec<String> {
        self.backends.read().values().map(|missing| missing.named.name.clone()).collect()
    }

    /// Tries to open every missing backend again.
    pub async fn step(&self, registry: &Registry, metrics: &Metrics) {
        metrics.health.set("unused-paths", self.unused.read().clone());

        let waiting: Vec<MissingBackend> = self.backends.read().values().cloned().collect();
        for MissingBackend { named, opening, why: before } in waiting {
            let id = opening.id;
            let opened = self.open_now(&named, opening, registry).await;
            match opened.and_then(|backend| Ok(registry.insert(backend)?)) {
                Ok(()) => {
                    self.backends.write().remove(&id);
                    metrics.backend_opened(&named.name);
                    tracing::info!(backend = named.name, "a backend is reachable again");
                }
                Err(error) => {
                    let why = match &error {
                        Error::Storage(error) => self.explain(&named, error),
                        other => other.to_string(),
                    };
                    if why != before {
                        tracing::error!(backend = named.name, %error, "a backend still cannot be used");
                    }
                    if let Some(missing) = self.backends.write().get_mut(&id) {
                        missing.why = why;
                    }
                }
            }
        }
    }
}

fn unlisted_text(name: &str) -> String {
    format!(
        "it is in use, but the configuration has no path for it: add its path and restart the node, \
         or, if it is permanently lost, run `vaultaire backend remove {name} --lost`"
    )
}

/// Whether the error means that the location holds the wrong backend, or that this node must not use it. After any
/// other error the node keeps running, since the cluster needs its vote and its other backends.
pub fn is_conflict(error: &StorageError) -> bool {
    matches!(
        error,
        StorageError::IdentityMismatch { .. }
            | StorageError::Superseded { .. }
            | StorageError::InUse { .. }
            | StorageError::FormatTooNew { .. }
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_runtime::config::settings::Takes;
    use vaultaire_storage::config::DiskConfig;
    use vaultaire_storage::identity::ExpectedIdentity;

    use super::*;

    fn disk(path: &Path) -> NamedBackend {
        let config = BackendConfig::Disk(DiskConfig::new(path.to_owned()));
        NamedBackend { name: "hot".to_owned(), config, takes: Takes::NewObjects }
    }

    fn opening(cluster: &str, expect: ExpectedIdentity) -> Claim {
        let (id, name) = (BackendId(1), "hot".to_owned());
        Claim { id, name, cluster: cluster.to_owned(), generation: 1, recovered_node: None, expect }
    }

    #[tokio::test]
    async fn what_was_in_use_may_come_back_and_what_is_anothers_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mnt").join("hot");
        let (absent, registry) =
            (MissingBackends::new(folder.path(), NodeId(3)), Registry::default());
        let fresh = opening("c", ExpectedIdentity::FreshOrOurs);
        let refused = absent.open(&disk(&path), fresh.clone(), &registry).await;
        assert!(refused.is_err(), "a new backend whose parent is missing is a mistyped path");
        std::fs::create_dir(folder.path().join("mnt")).unwrap();
        absent.open(&disk(&path), fresh, &registry).await.unwrap();
        drop(registry.remove(BackendId(1)));
        // Its disk is not mounted: first the mount point is gone, then it is empty.
        let (aside, ours) = (folder.path().join("aside"), opening("c", ExpectedIdentity::Ours));
        std::fs::rename(folder.path().join("mnt"), &aside).unwrap();
        absent.open(&disk(&path), ours.clone(), &registry).await.unwrap();
        std::fs::create_dir_all(&path).unwrap();
        absent.open(&disk(&path), ours, &registry).await.unwrap();
        let why = absent.why(BackendId(1)).unwrap();
        assert!(
            why.contains("mount the correct disk") && why.contains("remove hot@3 --lost"),
            "{why}"
        );
        assert!(matches!(absent.refuse("hot"), Err(Error::BackendAbsent { .. })));
        let metrics = Metrics::default();
        absent.step(&registry, &metrics).await;
        assert!(registry.get(BackendId(1)).is_err());
        std::fs::remove_dir_all(folder.path().join("mnt")).unwrap();
        std::fs::rename(&aside, folder.path().join("mnt")).unwrap();
        absent.step(&registry, &metrics).await;
        assert_eq!(registry.get(BackendId(1)).unwrap().name(), "hot");
        assert!(absent.names().is_empty() && absent.refuse("hot").is_ok());
        drop(registry.remove(BackendId(1)));
        let other =
            absent.open(&disk(&path), opening("d", ExpectedIdentity::Ours), &registry).await;
        assert!(other.is_err(), "a disk of another cluster");
    }
}
