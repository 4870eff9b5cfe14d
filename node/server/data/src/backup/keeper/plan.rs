//! Decides which backends receive metadata backups from this node, and with which schedule and encryption.
//!
//! Every node writes to its own disks. The leader of the control group writes to the clouds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::row::{BackendRow, BackendState, ClusterStatus};
use vaultaire_proto::{BackendId, Catalog, Consistency, GroupId, TimeMs};
use vaultaire_runtime::config::backup::{CHANGES_EVERY, EVERY};
use vaultaire_storage::backend::{Backend, BackendKind};

use super::KeeperContext;

/// Disks get frequent incremental backups, because their requests cost nothing.
const DISK_CHANGES_EVERY: Duration = Duration::from_secs(60);

/// The backup settings for one backend.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// `None`: it is not open on this node.
    pub backend: Option<Arc<dyn Backend>>,
    /// The directory of a disk.
    pub disk: Option<PathBuf>,
    /// Whether `backup.to` names it.
    pub is_scheduled: bool,
    /// Whether `[backup]` asks for its incremental backups.
    pub has_scheduled_changes: bool,
    pub passphrase: Option<Secret>,
    pub is_encrypted: bool,
    pub every: Duration,
    pub changes_every: Option<Duration>,
    pub kept_ms: u64,
    /// Older backups are not deleted: after a recovery, they may have metadata that the cluster lacks.
    pub recovered_at: Option<TimeMs>,
    pub has_mirror: bool,
    /// The disks that record a failure of the mirror.
    pub other_disks: Vec<PathBuf>,
}

/// The plans by the names of their backends.
pub async fn all(
    ctx: &KeeperContext,
    status: &ClusterStatus,
) -> Result<BTreeMap<String, Plan>, Error> {
    let catalog = ctx.proposer.catalog();
    let rows = eligible_backends(catalog).await?;
    let has_defaults = status.command_level >= DEFAULT_BACKUPS_LEVEL;
    let with_data = backends_with_data(catalog).await?;

    let mut plans = BTreeMap::new();
    for row in rows.iter().filter(|row| row.node.map_or(ctx.leads(), |node| node == ctx.node)) {
        let mut plan = base_plan(ctx, status, row.tier());
        plan.backend = ctx.registry.get(row.id).ok();
        plan.disk = ctx.disks.get(&row.name).map(|disk| disk.path.clone());

        let is_cloud_with_data = is_cloud(row) && with_data.contains(&row.id);
        let is_active_disk = plan.disk.is_some() && row.state == BackendState::Active;
        let is_default =
            is_active_disk || (is_cloud_with_data && status.cloud_backups == Some(true));
        let is_wanted = plan.is_scheduled || (has_defaults && is_default);
        if !is_wanted {
            continue;
        }

        // Until an operator has saved a secret, encrypted backups would be unreadable after the loss of the data
        // directory.
        plan.is_encrypted = has_defaults
            && (plan.disk.is_none() || plan.passphrase.is_some() || status.has_saved_secret());
        if plan.disk.is_some() {
            plan.changes_every =
                Some(plan.changes_every.unwrap_or(Duration::MAX).min(DISK_CHANGES_EVERY));
        }
        plans.insert(row.name.clone(), plan);
    }

    // A destination in `backup.to` that has no backend must be reported as failing.
    for tier in ctx.settings.iter().flat_map(|settings| &settings.to) {
        if ctx.leads() && !rows.iter().any(|row| row.tier() == tier) {
            plans.insert(tier.clone(), base_plan(ctx, status, tier));
        }
    }
    Ok(plans)
}

fn base_plan(ctx: &KeeperContext, status: &ClusterStatus, tier: &str) -> Plan {
    let settings = ctx.settings.as_ref().filter(|settings| !settings.to.is_empty());
    let schedule = settings.filter(|settings| settings.to.iter().any(|name| name == tier));

    Plan {
        backend: None,
        disk: None,
        is_scheduled: schedule.is_some(),
        has_scheduled_changes: schedule.is_some_and(|settings| settings.changes_every.is_some()),
        passphrase: settings.map(|settings| settings.passphrase.clone()),
        is_encrypted: false,
        every: schedule.map_or(EVERY, |settings| settings.every),
        changes_every: schedule.map_or(Some(CHANGES_EVERY), |settings| settings.changes_every),
        kept_ms: status.kept_for_backups_ms.max(settings.map_or(0, |settings| settings.kept_ms)),
        recovered_at: status.unreconciled_since,
        has_mirror: false,
        other_disks: Vec::new(),
    }
}

/// The backends in use, without archives: a restore could not read those for hours.
pub async fn eligible_backends(catalog: &dyn Catalog) -> Result<Vec<BackendRow>, Error> {
    let (_, tiers) = queries::tiers(catalog, Consistency::Stale).await?;
    let is_archive =
        |name: &str| tiers.iter().any(|tier| tier.name == name && tier.archive_class().is_some());

    let mut rows = queries::backends(catalog, Consistency::Stale).await?;
    rows.retain(|row| !row.state.is_gone() && !is_archive(row.tier()));
    Ok(rows)
}

pub async fn backends_with_data(catalog: &dyn Catalog) -> Result<BTreeSet<BackendId>, Error> {
    let mut ids = BTreeSet::new();
    for shard in (1..=catalog.cluster().shards).map(GroupId) {
        let rows = queries::shard_backends(catalog, Consistency::Stale, shard).await?;
        ids.extend(rows.iter().filter(|(_, row)| row.live_blobs > 0).map(|(id, _)| *id));
    }
    Ok(ids)
}

pub fn is_cloud(row: &BackendRow) -> bool {
    [BackendKind::S3, BackendKind::Azure, BackendKind::Google]
        .iter()
        .any(|kind| kind.as_str() == row.kind)
}
