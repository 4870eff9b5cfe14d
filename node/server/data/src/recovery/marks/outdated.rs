//! Detects a disk that has returned with older content, for example from a snapshot, and reports its missing copies to
//! repair. Such a disk has an older progress mark (the log position that the node records on it) than the last one
//! written. It keeps that mark until the copies are repaired, so a restart, which loses the reports, repeats the check.
//!
//! A node that has rejoined does not know the last marks of its disks, and checks them all once.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Class;

use super::MarkFolder;
use crate::data::DataContext;
use crate::repair::damage_records;

const FILE: &str = "disk-marks.json";
const PAGE: usize = 512;

/// A check waits for repair while this many of its reports are open.
const OPEN_REPORTS_MAX: usize = 8192;

#[derive(Debug)]
pub struct OutdatedDisks {
    path: PathBuf,
    /// The last mark written, keyed by the folder of the marks and the ID of the disk.
    last_marks: BTreeMap<String, u64>,
    checks: BTreeMap<BackendId, Check>,
    /// A full disk gets no new mark after its check, and must not be checked again and again.
    checked: BTreeSet<BackendId>,
}

/// The search for the copies that one disk lacks.
#[derive(Debug)]
struct Check {
    shard: GroupId,
    /// The last copy of the shard that was examined.
    after: Location,
    /// The missing copies that repair has neither replaced nor recorded as damaged.
    open_reports: BTreeSet<Location>,
}

impl OutdatedDisks {
    /// Loads the last marks from the data directory. If that file is lost or corrupt, only the scrub finds missing
    /// copies.
    pub fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let saved = std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            path,
            last_marks: saved.unwrap_or_default(),
            checks: BTreeMap::new(),
            checked: BTreeSet::new(),
        }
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

    /// Reports the disks whose checks are not complete.
    pub(super) fn publish(&self, context: &DataContext) {
        let disks = self.checks.keys().filter_map(|id| context.registry.get(*id).ok());
        let problem = |disk: Arc<dyn Backend>| {
            let message = format!(
                "disk {} may have older content, and is checked for missing copies",
                disk.name()
            );
            Problem::with_next_step(Code::CopiesInRepair, CLUSTER, &message)
        };
        context.metrics.health.set("outdated-disks", disks.map(problem));
    }

    /// Succeeds once repair has handled every copy that the disk lacks. The next call resumes a cancelled one.
    pub(super) async fn check(
        &mut self,
        context: &DataContext,
        folder: &MarkFolder,
        disk: &Arc<dyn Backend>,
    ) -> Result<(), Error> {
        let name = name_of(folder, disk.id());
        let is_suspect = match self.last_marks.get(&name) {
            Some(last) => folder.noted(disk).await?.iter().all(|(mark, _)| mark < last),
            None => !self.checked.contains(&disk.id()) && folder.is_inherited(disk).await?,
        };
        if !is_suspect {
            return Ok(());
        }

        // An empty mount point has no mark either.
        disk.identify().await?;
        if let Entry::Vacant(entry) = self.checks.entry(disk.id()) {
            let after = first_location(disk.id());
            entry.insert(Check { shard: GroupId(1), after, open_reports: BTreeSet::new() });

            // A disk taken over from another node is usually complete. It is reported only if its check outlasts this
            // step.
            if self.last_marks.contains_key(&name) {
                tracing::warn!(
                    backend = disk.name(),
                    "a disk has older content than before; its missing copies are repaired"
                );
                self.publish(context);
            }
        }

        let Some(check) = self.checks.get_mut(&disk.id()) else { return Ok(()) };
        check.advance(context, disk).await?;

        self.checks.remove(&disk.id());
        self.checked.insert(disk.id());
        self.last_marks.remove(&name);
        Ok(())
    }
}

fn name_of(folder: &MarkFolder, disk: BackendId) -> String {
    format!("{}{disk}", folder.0)
}

impl Check {
    /// Succeeds once all shards are examined, and no report is open.
    async fn advance(
        &mut self,
        context: &DataContext,
        disk: &Arc<dyn Backend>,
    ) -> Result<(), Error> {
        self.review_reports(context, disk).await?;

        let shards = context.proposer.catalog().cluster().shards;
        while self.shard.0 <= shards && self.open_reports.len() < OPEN_REPORTS_MAX {
            if !self.examine_page(context, disk).await? {
                self.shard.0 += 1;
                self.after = first_location(disk.id());
            }
        }

        if self.open_reports.is_empty() {
            return Ok(());
        }
        Err(Error::Unmet("missing copies are waiting for repair".to_owned()))
    }

    /// Closes the reports that repair has handled, and repeats the others, since its queue may drop some.
    async fn review_reports(
        &mut self,
        context: &DataContext,
        disk: &Arc<dyn Backend>,
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();

        for copy in self.open_reports.clone() {
            let is_open = match queries::blob_row(catalog, Consistency::Stale, copy).await? {
                Some(row) => is_missing(context, disk, copy, &row).await?,
                None => false,
            };

            if is_open && !damage_records::is_recorded(catalog, copy).await? {
                context.targets.damaged.request_repair(copy);
            } else {
                self.open_reports.remove(&copy);
            }
        }
        Ok(())
    }

    /// Returns whether more copies of the shard may follow.
    async fn examine_page(
        &mut self,
        context: &DataContext,
        disk: &Arc<dyn Backend>,
    ) -> Result<bool, Error> {
        let catalog = context.proposer.catalog();
        let after = Some(self.after);
        let mut rows =
            queries::blobs(catalog, Consistency::Linearizable, self.shard, after, PAGE).await?;
        rows.retain(|(copy, _)| copy.backend == disk.id());

        for (copy, row) in &rows {
            if is_missing(context, disk, *copy, row).await? {
                context.targets.damaged.report(*copy);
                self.open_reports.insert(*copy);
            }
            self.after = *copy;
        }
        Ok(!rows.is_empty())
    }
}

/// Whether the disk lacks a copy that an object or a backup needs.
async fn is_missing(
    context: &DataContext,
    disk: &Arc<dyn Backend>,
    copy: Location,
    row: &BlobRow,
) -> Result<bool, Error> {
    let is_needed = matches!(row.state, BlobState::Live(_))
        || context.retention().await?.is_some_and(|retention| retention.covers(copy, row));
    if !is_needed {
        return Ok(false);
    }

    match disk.head(&copy.key.backend_key(context.proposer.catalog().cluster().cluster)).await {
        Ok(_) => Ok(false),
        Err(error) if error.class() == Class::Transient => Err(error.into()),
        Err(_) => Ok(true),
    }
}
