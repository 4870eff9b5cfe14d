//! Disks that respond and accept writes, but do not keep data intact. No probe finds them, so repair
//! draws the conclusion from the damage that it sees. The disk's row records it until an operator acts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendRow, BackendState, CopyPolicy};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, Response};
use vaultaire_storage::backends::disk::pack;

use crate::backends::blob_check::CopyStatus;
use crate::backends::condition::is_on_disk;
use crate::backends::redundancy::DiskCount;
use crate::data::DataContext;
use crate::repair::damaged_packs::pack_of;

const COUNTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// A drain that no operator has planned leaves this share of the other disks to new objects.
const SPARED_PART: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskError {
    Corrupt,
    Unreadable,
}

impl DiskError {
    /// A missing file is no such error: a healthy disk lacks many after it was restored from a snapshot.
    pub fn of(status: &CopyStatus) -> Option<Self> {
        match status {
            CopyStatus::WrongSize { .. } | CopyStatus::WrongChecksum { .. } => Some(Self::Corrupt),
            CopyStatus::Unreadable { .. } => Some(Self::Unreadable),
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

        let file = if size_bytes <= pack::MEMBER_BYTES_MAX { pack_of(copy) } else { copy.stored() };
        if !self.reaches_limit(file, error) {
            return Ok(());
        }

        let evidence = format!("{} files were damaged within a day: {error:?}", error.files_max());
        record(context, copy.backend, &evidence).await
    }

    /// The count begins again at the limit, so a disk that an operator trusts again has a clean record.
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

/// Begins to drain a failing disk, if the other disks of its tier can take its place.
pub async fn drain(context: &DataContext) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let is_waiting = |row: &BackendRow| row.is_failing && row.state == BackendState::Active;
    if !queries::backends(catalog, Consistency::Stale).await?.iter().any(is_waiting) {
        return Ok(());
    }

    let rows = queries::backends(catalog, Consistency::Linearizable).await?;
    let live = queries::live_data(catalog, Consistency::Stale).await?;
    let live_bytes = |row: &BackendRow| live.get(&row.id).map_or(0, |(_, bytes)| *bytes);

    let is_replaceable = |row: &&BackendRow| {
        let tier = Vec::from_iter(rows.iter().filter(|other| other.tier() == row.tier()));
        let draining = tier.iter().filter(|other| other.state == BackendState::Draining);
        let moving_bytes = live_bytes(row) + draining.map(|other| live_bytes(other)).sum::<u64>();
        can_be_replaced(context, &tier, moving_bytes)
    };
    let Some(row) = rows.iter().filter(|row| is_waiting(row)).find(is_replaceable) else {
        return Ok(());
    };

    let set = Operation::SetBackendState { backend: row.id, state: BackendState::Draining };
    let draining = match context.proposer.commit(GroupId::CONTROL, set).await? {
        Response::Backend(row) => row,
        other => return Err(unexpected("a failing disk", "set backend state", other)),
    };
    settle_backend(catalog, draining).await?;

    tracing::warn!(backend = row.name, id = %row.id, "a failing disk is being drained");
    Ok(())
}

/// Whether the healthy disks of a tier have room, and keep new objects as safe as all its disks do.
fn can_be_replaced(context: &DataContext, tier: &[&BackendRow], moving_bytes: u64) -> bool {
    let DataContext { targets, registry, .. } = context;
    let active = tier.iter().copied().filter(|row| row.state == BackendState::Active);
    let is_healthy = |row: &&BackendRow| !row.is_failing && targets.is_reachable(registry, row.id);
    let healthy = Vec::from_iter(active.clone().filter(is_healthy));

    let offered = |disks: DiskCount| {
        [disks.nodes, disks.devices, disks.directories]
            .map(|count| count.min(CopyPolicy::default().count))
    };
    let is_as_safe =
        offered(DiskCount::of(healthy.iter().copied())) == offered(DiskCount::of(active));

    let room_bytes = healthy.iter().map(|row| {
        let space = targets.condition(row.id).space;
        space.map_or(0, |space| space.free_bytes.saturating_sub(space.total_bytes / SPARED_PART))
    });
    !healthy.is_empty() && is_as_safe && room_bytes.sum::<u64>() >= moving_bytes
}
