//! Decides whether a restore may have missed newer metadata.

use std::time::{Duration, UNIX_EPOCH};

use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::view::View;
use vaultaire_proto::row::{BackendRow, Tier};
use vaultaire_proto::state::key::{self, Prefix};
use vaultaire_proto::state::{backend, cluster_status, rows};
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_storage::backend::BackendKind;

use crate::backup::keeper::plan::is_cloud;
use crate::recovery::replay::{ReplayOutcome, Scope};
use crate::recovery::sources::Sources;

/// Each reason why newer metadata may exist.
pub fn doubts(
    control: &View,
    sources: &Sources,
    outcome: &ReplayOutcome,
    scope: Scope,
) -> Vec<String> {
    let status = cluster_status::get(control);
    let is_scheduled = status.kept_for_backups_ms > 0;

    // A chosen file only claims to be continued by its own chain, or by one of the scheduled ones.
    if scope == Scope::Nothing || (scope == Scope::Chosen && !is_scheduled && !outcome.has_chain) {
        return Vec::new();
    }
    let mut doubts = Vec::from_iter(outcome.gap.iter().map(|(_, why)| why.clone()));

    // The disks of every node get the same scheduled backups, so one chain stands for all of them.
    let needs_disks = scope == Scope::All || !outcome.has_chain;

    let tiers: Vec<Tier> = rows::all(control, &key::all(Prefix::Tier));
    let may_have_backups = |row: &BackendRow| {
        let is_archive =
            tiers.iter().any(|tier| tier.name == row.tier() && tier.archive_class().is_some());
        let is_used_cloud = is_cloud(row) && (is_scheduled || status.cloud_backups == Some(true));
        !row.state.is_gone()
            && !is_archive
            && (is_used_cloud || (needs_disks && row.kind == BackendKind::Disk.as_str()))
    };

    let mut unexamined = backend::all(control);
    unexamined.retain(|row| {
        may_have_backups(row)
            && !sources.examined.iter().any(|source| source.backend.id() == row.id)
    });
    if !unexamined.is_empty() {
        let names = Vec::from_iter(unexamined.iter().map(full_backend));
        doubts.push(format!("not examined: {}", names.join(", ")));
        doubts.extend(sources.failures.iter().cloned());
    }
    doubts
}

pub fn refusal(outcome: &ReplayOutcome, doubts: &[String]) -> Error {
    let until = UNIX_EPOCH + Duration::from_millis(outcome.complete_until.0);
    Error::Unmet(format!(
        "nothing was changed. The restore would reach {}, but newer metadata may exist:\n  {}\nMake the \
         missing backends available, or compare this time on the other nodes, and run the command again. \
         To restore to this time, add --accept-incomplete",
        humantime::format_rfc3339_seconds(until),
        doubts.join("\n  ")
    ))
}
