//! Checks, without changing them, whether a node's journal and metadata tables are intact and consistent enough to
//! start.

use std::path::Path;
use std::sync::Arc;

use futures::future::join_all;
use vaultaire_cluster::data_dir::identity::Identity;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::data_dir::{files, recovery_hints};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal;
use vaultaire_cluster::journal::handle::Journal;
use vaultaire_cluster::raft::agreement;
use vaultaire_cluster::raft::startup::CLUSTER_FILE;
use vaultaire_cluster::tables::inspection::{self, GroupState};
use vaultaire_proto::ClusterId;
use vaultaire_proto::id::SHARDS_MAX;
use vaultaire_proto::wire::v1::HistoryPoint;
use vaultaire_runtime::config::settings::Settings;
use vaultaire_storage::backends::disk::identity as disk_identity;
use vaultaire_storage::config::BackendConfig;

use crate::backends::existing::read_disk;
use crate::backup::history::{self, Points};
use crate::backup::mirror::MirrorFile;

pub struct Diagnosis {
    pub cluster: ClusterId,
    pub generation: u32,
    /// The journal, opened read-only, or the error that refuses startup because it is lost.
    pub journal: Result<Journal, Error>,
    /// The state of each group, or a description of the corruption.
    pub tables: Result<Vec<GroupState>, String>,
    has_cluster_file: bool,
}

impl Diagnosis {
    /// Fails for problems that no repair may touch, such as the files of a newer release. Blocks.
    pub fn of(data_dir: &Path, identity: &Identity) -> Result<Self, Error> {
        let cluster = identity.cluster(data_dir)?;
        let journal = inspect_journal(data_dir, cluster, identity)?;
        let tables = inspection::inspect(&data_dir.join("tables"))?;

        let row = tables.as_ref().ok().and_then(|groups| groups[0].cluster.as_ref());
        if let Some(other) = row.filter(|row| row.cluster != cluster) {
            return Err(Error::OtherCluster {
                path: data_dir.to_owned(),
                found: other.cluster.to_string(),
                expected: cluster.to_string(),
                expected_by: "its identity.json",
            });
        }

        let generation = row.map_or(0, |row| row.generation).max(identity.generation);
        let named = files::read(&data_dir.join("tables").join(CLUSTER_FILE))?.unwrap_or_default();
        let has_cluster_file = named.trim_ascii_end() == cluster.to_string().as_bytes();
        Ok(Self { cluster, generation, journal, tables, has_cluster_file })
    }

    /// Whether the node was stopped in its first start after a join, before it had a journal.
    pub fn is_unused(&self) -> bool {
        let is_empty = self.tables.as_ref().is_ok_and(|groups| groups[0].meta.applied.is_none());
        is_empty && self.has_cluster_file && matches!(self.journal, Err(Error::Damaged { .. }))
    }

    pub fn has_other_voters(&self) -> bool {
        self.tables.iter().flatten().any(|group| agreement::voters(&group.meta) > 1)
    }

    /// Why the tables cannot be used with the log.
    pub fn tables_problem(&self) -> Option<String> {
        let groups = match &self.tables {
            Ok(groups) => groups,
            Err(problem) => return Some(problem.clone()),
        };
        if !self.has_cluster_file {
            return Some(format!("tables/{CLUSTER_FILE} is missing or corrupt"));
        }

        let applied =
            Vec::from_iter(groups.iter().map(|group| group.meta.applied.unwrap_or_default().index));
        purged_after(self.journal.as_ref().ok()?, &applied)
    }

    /// The end of a log mirror that has entries which this node lacks: its data directory is an older
    /// copy, or has lost the end of its journal.
    pub async fn newer_mirror(
        &self,
        settings: &Settings,
        cipher: &Arc<SecretCipher>,
    ) -> Option<Points> {
        let own = self.log_ends()?;
        let reads = settings.backends.iter().filter_map(|named| {
            let BackendConfig::Disk(disk) = &named.config else { return None };
            let cipher = Arc::clone(cipher);
            let owner = (self.cluster, self.generation);
            Some(read_disk(&disk.path, move |path| mirror_end(path, owner, &cipher)))
        });

        // A failed disk must not keep the node from starting. `rollback` still looks for a rollback.
        let ends = join_all(reads).await.into_iter().flatten().flatten();
        let newest = ends.max_by_key(|end| last_stamp(end))?;

        // The mirror of a history that a rollback abandoned can be longer than this log, but not more recent.
        let is_longer = newest.iter().zip(&own).any(|(mirror, own)| mirror.index > own.index);
        (is_longer && last_stamp(&newest) >= last_stamp(&own)).then_some(newest)
    }

    fn log_ends(&self) -> Option<Points> {
        let journal = self.journal.as_ref().ok()?;
        let groups = self.tables.as_deref().unwrap_or_default();

        let ends = (0..=SHARDS_MAX).map(|group| {
            let table = groups.get(usize::from(group)).cloned().unwrap_or_default();
            let last = journal.state(group).last.max(table.meta.applied).unwrap_or_default();
            let logged = history::in_log(journal, group, last.index).unwrap_or_default();
            HistoryPoint {
                term: last.term,
                index: last.index,
                stamped_at_ms: logged.stamped_at_ms.max(table.clock.0),
            }
        });
        Some(ends.collect())
    }
}

/// Describes a group whose log no longer has the entries after its applied index.
pub fn purged_after(journal: &Journal, applied: &[u64]) -> Option<String> {
    (0..=SHARDS_MAX).find_map(|group| {
        let purged = journal.state(group).purged?.index;
        let applied = applied.get(usize::from(group)).copied().unwrap_or_default();
        (applied < purged || applied == 0)
            .then(|| format!("group {group} has applied entries up to {applied}, and its log begins after {purged}"))
    })
}

fn inspect_journal(
    data_dir: &Path,
    cluster: ClusterId,
    identity: &Identity,
) -> Result<Result<Journal, Error>, Error> {
    let path = data_dir.join("journal");
    let owner = journal::Identity { cluster: cluster.0, node: identity.node().0 };

    match Journal::inspect(&path, owner) {
        Ok(journal) => Ok(Ok(journal)),
        Err(journal::Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
            Ok(Err(files::damaged(path, "missing".to_owned())))
        }
        Err(journal::Error::Io { source, .. }) if files::shows_damage(&source) => {
            let why = format!("it cannot be read: {source}; {}", recovery_hints::RESTORE_OR_REJOIN);
            Ok(Err(Error::engine("the journal", why)))
        }
        Err(error @ (journal::Error::Damaged { .. } | journal::Error::Hole { .. })) => {
            Ok(Err(Error::engine("the journal", error)))
        }
        Err(error) => Err(Error::engine("the journal", error)),
    }
}

fn mirror_end(
    disk: &Path,
    (cluster, generation): (ClusterId, u32),
    cipher: &SecretCipher,
) -> Result<Option<Points>, Error> {
    let is_current = |file: &MirrorFile| file.generation == generation && file.was_attached();
    let Some(newest) = MirrorFile::list(disk)?.into_iter().rfind(is_current) else {
        return Ok(None);
    };

    let owner =
        disk_identity::found_at(disk).map_err(|source| Error::file("read", disk, source))?;
    if owner.is_none_or(|owner| {
        owner.cluster() != cluster.to_string() || owner.generation() > generation
    }) {
        return Ok(None);
    }
    Ok(newest
        .read(Some(cipher))?
        .map(|log| log.changes.groups.iter().map(history::end_of).collect()))
}

fn last_stamp(points: &[HistoryPoint]) -> Option<u64> {
    points.iter().map(|point| point.stamped_at_ms).max()
}
