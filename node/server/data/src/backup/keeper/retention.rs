//! Deletes the metadata backups on a backend that newer ones have superseded.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::{ClusterId, TimeMs};
use vaultaire_storage::backend::Backend;

use super::plan::Plan;
use crate::backup::file::ChainLabel;
use crate::backup::{changes, stored};

/// A default (unscheduled) backup never has more successors than this, so older headers need not be read.
const DEFAULT_BACKUPS_MAX: usize = 3;

/// Deletes old backups, but keeps scheduled ones for their retention period. In case the newest full backup is corrupt,
/// the previous one and all later incremental backups are kept too, unless the encryption settings have changed since.
pub async fn delete_old(
    backend: &Arc<dyn Backend>,
    cluster: ClusterId,
    plan: &Plan,
    label: &ChainLabel,
) -> Result<(), Error> {
    let backups = stored::stored(backend, cluster).await?;
    let Some((newest, former)) = backups.split_last() else { return Ok(()) };

    let mut old = Vec::new();
    let mut changes_since = newest.taken_at;
    for (age, backup) in former.iter().rev().enumerate() {
        let header =
            if age < DEFAULT_BACKUPS_MAX { stored::header(backend, backup).await? } else { None };
        let chain = header.map(|header| header.chain).unwrap_or_default();

        let is_retained =
            !chain.is_default && backup.taken_at.plus_ms(plan.kept_ms) >= newest.taken_at;
        if age == 0 && (is_retained || chain.settings == label.settings) {
            changes_since = backup.taken_at;
        } else if !is_retained {
            old.push(backup.clone());
        }
    }

    let changes = changes::list(backend, &changes::prefix(cluster)).await?;
    old.extend(changes.into_iter().filter(|object| object.taken_at < changes_since));
    old.retain(|object| may_delete(plan, object.taken_at));

    if !old.is_empty() {
        backend.identify().await?;
    }
    for object in old {
        backend.delete(&object.key).await?;
    }
    Ok(())
}

pub fn may_delete(plan: &Plan, taken_at: TimeMs) -> bool {
    plan.recovered_at.is_none_or(|recovered_at| taken_at > recovered_at)
}
