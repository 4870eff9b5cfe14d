//! Writes a progress mark to each of this node's disks. If startup finds a mark that is ahead of the log, the metadata
//! was rolled back to an earlier state than the object data (`recovery/rollback.rs`).
//!
//! A mark is an empty blob whose name is the number of log entries that all shards have applied. That number only
//! rises, unless the metadata is rolled back.

mod outdated;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::{BackendId, BackendKey, Consistency, NodeId};
use vaultaire_storage::backend::{
    Backend, BlobAttributes, LIST_PAGE_MAX, ListedBlob, one_chunk_stream,
};
use vaultaire_storage::error::{Class, Error as StorageError};

use self::outdated::OutdatedDisks;
use crate::data::DataContext;

/// The interval between marks. A rollback that loses only the writes of the last interval may go undetected.
pub const PAUSE: Duration = Duration::from_secs(10);

/// The key prefix of all marks.
pub const FOLDER: &str = "p/";

/// Identifies the owner of marks. Each catalog generation has its own marks, since its logs may be shorter.
#[derive(Clone, Debug)]
pub struct MarkFolder(String);

impl MarkFolder {
    pub fn new(cluster: &ClusterRow, node: NodeId) -> Self {
        Self(format!("{FOLDER}{}/{}/{node}/", cluster.cluster, cluster.generation))
    }

    fn key(&self, applied: u64) -> Option<BackendKey> {
        BackendKey::parse(&format!("{}{applied}", self.0)).ok()
    }

    /// Lists the marks on a backend. Usually there is one.
    async fn noted(
        &self,
        backend: &Arc<dyn Backend>,
    ) -> Result<Vec<(u64, BackendKey)>, StorageError> {
        let page = backend.list(&self.0, None, LIST_PAGE_MAX).await?;
        let number = |key: &BackendKey| key.as_str().strip_prefix(&self.0)?.parse().ok();
        Ok(page.into_iter().filter_map(|blob| Some((number(&blob.key)?, blob.key))).collect())
    }

    /// Whether only other nodes of this generation have marked a disk, as after `cluster remove --keep-disks`.
    async fn is_inherited(&self, disk: &Arc<dyn Backend>) -> Result<bool, StorageError> {
        let generation = self.0.trim_end_matches('/').trim_end_matches(|last| last != '/');
        let marks = disk.list(generation, None, LIST_PAGE_MAX).await?;

        let is_own = |mark: &ListedBlob| mark.key.as_str().starts_with(&self.0);
        Ok(!marks.is_empty() && !marks.iter().any(is_own))
    }

    /// The number of applied entries in the backend's newest mark. `None`: it is unknown.
    pub async fn newest(&self, backend: &Arc<dyn Backend>) -> Option<u64> {
        let noted = self.noted(backend).await.ok()?;
        noted.into_iter().map(|(applied, _)| applied).max()
    }
}

/// Writes the marks. Cloud backends and archives get none, since they charge for each request.
#[derive(Debug)]
pub struct Marker {
    folder: MarkFolder,
    written: BTreeMap<BackendId, u64>,
    outdated: Option<OutdatedDisks>,
}

impl Marker {
    pub fn new(folder: MarkFolder) -> Self {
        Self { folder, written: BTreeMap::new(), outdated: None }
    }

    /// Saves the last marks in the data directory, to detect disks that return with older content.
    pub fn remembering_in(self, data_dir: &Path) -> Self {
        Self { outdated: Some(OutdatedDisks::open(data_dir)), ..self }
    }

    pub async fn step(&mut self, groups: &Groups, context: &DataContext) {
        let shards = groups.replicas().iter().filter(|replica| replica.id.is_shard());
        let applied = shards.filter_map(|shard| Some(shard.table.applied()?.index)).sum();
        let mut disks = self.current_disks(context).await;
        disks.retain(|backend| {
            // Other workers report what is wrong with a disk.
            let is_well = context.targets.condition(backend.id()).problem.is_none();
            is_well && self.written.get(&backend.id()) != Some(&applied)
        });
        if disks.is_empty() {
            return;
        }
        let Ok((_, tiers)) = queries::tiers(context.proposer.catalog(), Consistency::Stale).await
        else {
            return;
        };
        disks.retain(|disk| {
            !tiers.iter().any(|tier| tier.name == disk.name() && tier.archive_class().is_some())
        });
        for disk in disks {
            match timeout(PAUSE, self.write(&disk, applied)).await {
                Ok(Ok(())) => {
                    self.written.insert(disk.id(), applied);
                    if let Some(outdated) = &mut self.outdated {
                        outdated.remember(&self.folder, disk.id(), applied).await;
                    }
                }
                failed => tracing::debug!(backend = disk.name(), ?failed, "not noted"),
            }
        }
    }

    /// The disks of this node, without those that are still being checked for missing copies.
    async fn current_disks(&mut self, context: &DataContext) -> Vec<Arc<dyn Backend>> {
        let mut disks = context.registry.all();
        disks.retain(|backend| backend.kind().is_of_node() && !backend.is_relayed());
        let Some(outdated) = &mut self.outdated else { return disks };

        // Published before the checks, so that repair has had one interval to process the reports of a finished check.
        outdated.publish(context);

        let mut current = Vec::new();
        for disk in disks.into_iter().filter(|disk| !context.targets.is_doubtful(disk.id())) {
            match timeout(PAUSE, outdated.check(context, &self.folder, &disk)).await {
                Ok(Ok(())) => current.push(disk),
                outcome => tracing::debug!(
                    backend = disk.name(),
                    ?outcome,
                    "the check of a disk resumes later"
                ),
            }
        }
        current
    }

    /// Writes the new mark before it deletes the old ones, so that one always exists.
    async fn write(&self, backend: &Arc<dyn Backend>, applied: u64) -> Result<(), StorageError> {
        let Some(key) = self.folder.key(applied) else { return Ok(()) };
        let body = one_chunk_stream(Bytes::new());
        match backend.put(&key, &BlobAttributes::default(), Some(0), body).await {
            Ok(_) => {}
            Err(error) if error.class() == Class::Conflict => {}
            Err(error) => return Err(error),
        }
        for (noted, former) in self.folder.noted(backend).await? {
            if noted != applied {
                backend.delete(&former).await?;
            }
        }
        Ok(())
    }
}
