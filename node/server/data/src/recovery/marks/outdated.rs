//! Notices a disk that has returned with older content, as from a snapshot, and reports the copies that it
//! lacks to repair. Such a disk has an older mark than the last one that this node wrote to it. It keeps that
//! mark until the check is complete, so a restart repeats the check.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::BlobState;
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Class;

use super::MarkFolder;
use crate::data::DataContext;

const FILE: &str = "disk-marks.json";
const PAGE: usize = 512;

#[derive(Debug)]
pub struct OutdatedDisks {
    path: PathBuf,
    /// By the folder of the marks and the ID of the disk.
    last_marks: BTreeMap<String, u64>,
    /// The last copy that each check has reached.
    cursors: BTreeMap<BackendId, (GroupId, Location)>,
}

impl OutdatedDisks {
    /// If the file is lost or corrupt, only the scrub finds missing copies.
    pub fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self { path, last_marks: saved.unwrap_or_default(), cursors: BTreeMap::new() }
    }

    pub(super) async fn remember(&mut self, folder: &MarkFolder, disk: BackendId, mark: u64) {
        self.last_marks.retain(|name, _| name.starts_with(&folder.0));
        self.last_marks.insert(name_of(folder, disk), mark);

        let bytes = serde_json::to_vec(&self.last_marks).expect("a map of numbers can be written");
        let temporary = self.path.with_extension("new");
        let saving = async {
            tokio::fs::write(&temporary, bytes).await?;
            tokio::fs::rename(&temporary, &self.path).await
        };
        if let Err(error) = saving.await {
            tracing::debug!(%error, "the marks of the disks were not saved");
        }
    }

    /// Succeeds once repair knows every copy that the disk lacks. The next call resumes a cancelled one.
    pub(super) async fn check(
        &mut self,
        context: &DataContext,
        folder: &MarkFolder,
        disk: &Arc<dyn Backend>,
    ) -> Result<(), Error> {
        let name = name_of(folder, disk.id());
        let Some(last) = self.last_marks.get(&name) else { return Ok(()) };
        if folder.noted(disk).await?.iter().any(|(mark, _)| mark >= last) {
            return Ok(());
        }

        // An empty mount point has no mark either.
        disk.identify().await?;
        let start = first_location(disk.id());
        let (shard, after) = self.cursors.entry(disk.id()).or_insert_with(|| {
            tracing::warn!(
                backend = disk.name(),
                "a disk has older content than before; its missing copies are repaired"
            );
            (GroupId(1), start)
        });

        while shard.0 <= context.proposer.catalog().cluster().shards {
            if !report_missing(context, disk, *shard, after).await? {
                shard.0 += 1;
                *after = start;
            }
        }

        self.cursors.remove(&disk.id());
        self.last_marks.remove(&name);
        Ok(())
    }
}

fn name_of(folder: &MarkFolder, disk: BackendId) -> String {
    format!("{}{disk}", folder.0)
}

/// Checks one page, and advances `after`. Returns whether more copies may follow.
async fn report_missing(
    context: &DataContext,
    disk: &Arc<dyn Backend>,
    shard: GroupId,
    after: &mut Location,
) -> Result<bool, Error> {
    let catalog = context.proposer.catalog();
    let mut rows =
        queries::blobs(catalog, Consistency::Linearizable, shard, Some(*after), PAGE).await?;
    rows.retain(|(copy, _)| copy.backend == disk.id());

    let reports = &context.targets.damaged;
    for (copy, row) in &rows {
        if matches!(row.state, BlobState::Live(_))
            && let Err(error) = disk.head(&copy.key.backend_key(catalog.cluster().cluster)).await
        {
            if error.class() == Class::Transient {
                return Err(error.into());
            }
            if !reports.report(*copy) && !reports.is_reported(*copy) {
                return Err(Error::Unmet("the queue of repair is full".to_owned()));
            }
        }
        *after = *copy;
    }
    Ok(!rows.is_empty())
}
