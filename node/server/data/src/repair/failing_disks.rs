//! Detects failing disks, which respond and accept writes but do not keep data intact. Probes cannot find them, so
//! repair infers the failure from the damage that it sees. The disk's catalog row stays marked until an operator acts,
//! and repair meanwhile rebuilds its copies elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, GroupId, Operation};

use crate::backends::blob_check::CopyStatus;
use crate::backends::condition::is_on_disk;
use crate::data::DataContext;
use crate::repair::damaged_packs::file_of;

const COUNTED_FOR: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskError {
    Corrupt,
    Unreadable,
}

impl DiskError {
    /// The disk error that a check shows. A missing file is none: a healthy disk lacks many after it was restored from
    /// a snapshot.
    pub fn of(status: &CopyStatus) -> Option<Self> {
        match status {
            CopyStatus::WrongSize { .. } | CopyStatus::WrongChecksum { .. } => Some(Self::Corrupt),
            CopyStatus::Unreadable { why } => (!is_of_host(why)).then_some(Self::Unreadable),
            CopyStatus::Intact { .. }
            | CopyStatus::Missing
            | CopyStatus::NoAnswer { .. }
            | CopyStatus::NotAsked { .. } => None,
        }
    }

    /// How many files with this error make a disk count as failing.
    pub const fn files_max(self) -> usize {
        match self {
            Self::Corrupt => 100,
            Self::Unreadable => 10,
        }
    }
}

/// Whether an error is the host's and not the disk's. A host that is out of memory or file descriptors cannot read any
/// disk.
pub fn is_of_host(why: &str) -> bool {
    const ENOMEM: i32 = 12;
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;

    let errors = [ENOMEM, ENFILE, EMFILE].map(std::io::Error::from_raw_os_error);
    errors.iter().any(|error| why.contains(&error.to_string()))
}

#[derive(Debug)]
struct DamagedFiles {
    since: Instant,
    files: BTreeSet<Location>,
}

/// The damaged files that this node has found on each disk. The page cache can hide a failing disk from
/// the check of a new copy.
#[derive(Debug, Default)]
pub struct DiskErrors(Mutex<BTreeMap<(BackendId, DiskError), DamagedFiles>>);

impl DiskErrors {
    pub async fn count(
        &self,
        context: &DataContext,
        copy: Location,
        size_bytes: u64,
        error: DiskError,
    ) -> Result<(), Error> {
        if !is_on_disk(&context.registry, copy) {
            return Ok(());
        }

        if !self.reaches_limit(file_of(copy, size_bytes), error) {
            return Ok(());
        }

        let evidence = format!("{} files were damaged within a day: {error:?}", error.files_max());
        record(context, copy.backend, &evidence).await
    }

    /// The count restarts at the limit, so a disk that an operator trusts again starts from zero.
    fn reaches_limit(&self, file: Location, error: DiskError) -> bool {
        let mut disks = self.0.lock();
        disks.retain(|_, damaged| damaged.since.elapsed() < COUNTED_FOR);

        let none = || DamagedFiles { since: Instant::now(), files: BTreeSet::new() };
        let files = &mut disks.entry((file.backend, error)).or_insert_with(none).files;
        files.insert(file);

        let is_reached = files.len() >= error.files_max();
        if is_reached {
            files.clear();
        }
        is_reached
    }
}

pub async fn record(
    context: &DataContext,
    backend: BackendId,
    evidence: &str,
) -> Result<(), Error> {
    if context.targets.is_failing(backend) {
        return Ok(());
    }
    tracing::error!(%backend, evidence, "a disk does not keep data intact: replace it");

    if context.proposer.catalog().supports(PLACEMENT_LEVEL) {
        let set = Operation::SetDiskFailing { backend, is_failing: true };
        context.proposer.commit_accepted("a failing disk", GroupId::CONTROL, set).await?;
    }
    Ok(())
}
