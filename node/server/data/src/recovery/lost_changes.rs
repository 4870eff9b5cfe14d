//! Finds metadata backups with changes that the survivor of a quorum recovery has not received.
//!
//! Before the recovery, only the survivor's own backends can be examined. The disks of the other nodes return later, so
//! the survivor records how far its metadata reached, and a worker compares each backend with that record until the
//! reconciliation ends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::wire::v1::GroupChanges;
use vaultaire_proto::{BackendId, ClusterId, Consistency, TimeMs};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::registry::Registry;

use crate::backup::{changes, history};

pub const PAUSE: Duration = Duration::from_secs(10);

const FILE: &str = "survivor.json";
const PROBLEMS: &str = "lost-changes";

/// An unresponsive backend must not hide the backups on the others.
const BACKEND_WAIT_MAX: Duration = Duration::from_secs(30);

/// How far the metadata of the survivor reached in the generation that the recovery ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivorState {
    pub generation: u32,
    /// The time of each group's last change, the control group first.
    pub changed_ms: Vec<u64>,
}

/// A backup with changes that the survivor has not received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewerBackup {
    pub backend: String,
    /// The survivor has all changes up to this time.
    pub since: TimeMs,
    pub changed: TimeMs,
}

/// The worker that reports newer backups on the recovered node.
#[derive(Debug, Default)]
pub struct LostChanges {
    examined: BTreeSet<BackendId>,
    found: BTreeMap<BackendId, NewerBackup>,
}

impl SurvivorState {
    pub fn save(&self, data_dir: &Path) -> Result<(), Error> {
        files::write_json(&data_dir.join(FILE), self, Readers::Everyone)
    }

    pub fn changed(&self) -> TimeMs {
        TimeMs(self.changed_ms.iter().copied().max().unwrap_or_default())
    }

    /// An incremental backup follows every full one and names the end of every group, so the newest is enough.
    pub async fn newer_backup(
        &self,
        backend: &Arc<dyn Backend>,
        cluster: ClusterId,
        cipher: Option<&SecretCipher>,
    ) -> Result<Option<NewerBackup>, Error> {
        let Some(newest) = changes::stored(backend, cluster, self.generation).await?.pop() else {
            return Ok(None);
        };

        let period = match changes::load(backend, &newest.key, cipher).await? {
            Some(loaded) => self.missed_period(&loaded.groups),
            // A backup that cannot be read may have any change up to its own time.
            None => (newest.taken_at > self.changed()).then(|| (self.changed(), newest.taken_at)),
        };

        let backend = backend.name().to_owned();
        Ok(period.map(|(since, changed)| NewerBackup { backend, since, changed }))
    }

    /// Compares each group by itself: a late write to a shard must not hide a missed revocation in the control group.
    fn missed_period(&self, groups: &[GroupChanges]) -> Option<(TimeMs, TimeMs)> {
        let missed = groups.iter().filter_map(|group| {
            let own_ms = self.changed_ms.get(group.group as usize).copied().unwrap_or_default();
            let stored_ms = history::end_of(group).stamped_at_ms;
            (stored_ms > own_ms).then_some((TimeMs(own_ms), TimeMs(stored_ms)))
        });
        missed.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))
    }
}

impl LostChanges {
    pub async fn step(
        &mut self,
        context: &WorkerContext,
        registry: &Registry,
        cipher: &SecretCipher,
        data_dir: &Path,
    ) {
        if let Err(error) = self.examine(context, registry, cipher, data_dir).await {
            tracing::warn!(%error, "the backups were not compared with the recovered metadata; will retry");
        }

        context.metrics.health.set(PROBLEMS, self.found.values().map(problem));
    }

    async fn examine(
        &mut self,
        context: &WorkerContext,
        registry: &Registry,
        cipher: &SecretCipher,
        data_dir: &Path,
    ) -> Result<(), Error> {
        let path = data_dir.join(FILE);
        let Some(survivor) = files::read_json::<SurvivorState>(&path)? else { return Ok(()) };

        let catalog = context.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Linearizable).await?;
        if status.unreconciled_since.is_none() {
            *self = Self::default();
            return std::fs::remove_file(&path)
                .map_err(|source| Error::file("remove", &path, source));
        }

        for backend in registry.all() {
            if self.examined.contains(&backend.id()) {
                continue;
            }

            // Health reports a backend that does not respond, and the next step tries it again.
            let search = survivor.newer_backup(&backend, catalog.cluster().cluster, Some(cipher));
            if let Ok(Ok(newer)) = timeout(BACKEND_WAIT_MAX, search).await {
                self.examined.insert(backend.id());
                self.found.extend(newer.map(|newer| (backend.id(), newer)));
            }
        }
        Ok(())
    }
}

fn problem(NewerBackup { backend, since, changed }: &NewerBackup) -> Problem {
    let [since, changed] = [since, changed]
        .map(|at| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(at.0)));
    let message = format!(
        "the quorum recovery has lost changes made between {since} and {changed}, as a backup on \
         {backend} shows"
    );

    Problem::with_next_step(Code::ChangesLost, backend, &message)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::wire::v1::HistoryPoint;

    use super::*;

    fn backup(changed_ms: [u64; 2]) -> Vec<GroupChanges> {
        let groups = (0..).zip(changed_ms).map(|(group, stamped_at_ms)| GroupChanges {
            group,
            predecessor: Some(HistoryPoint { stamped_at_ms, ..HistoryPoint::default() }),
            ..GroupChanges::default()
        });
        groups.collect()
    }

    #[test]
    fn a_later_change_of_a_shard_does_not_hide_a_missed_one_of_the_control_group() {
        let survivor = SurvivorState { generation: 1, changed_ms: vec![10, 50] };

        assert_eq!(survivor.missed_period(&backup([10, 50])), None);
        assert_eq!(survivor.missed_period(&backup([20, 40])), Some((TimeMs(10), TimeMs(20))));
        assert_eq!(survivor.missed_period(&backup([20, 60])), Some((TimeMs(10), TimeMs(60))));
    }
}
