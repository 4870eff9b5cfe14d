//! Chooses the data disk for the log mirror, which is a synchronous second copy of a sole voter's newest log entries.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use super::KeeperContext;
use super::destination::Report;
use super::plan::Plan;

const STAT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The devices of directories. Each is looked up once, since a lookup on a hung disk occupies a thread.
#[derive(Debug, Default)]
pub struct Devices(BTreeMap<PathBuf, Option<u64>>);

impl Devices {
    async fn of(&mut self, path: &Path) -> Option<u64> {
        if !self.0.contains_key(path) {
            let found = timeout(STAT_WAIT_MAX, tokio::fs::metadata(path)).await;
            self.0
                .insert(path.to_owned(), found.ok().and_then(Result::ok).map(|found| found.dev()));
        }
        self.0[path]
    }

    /// The names of the disks that do not fail together with the data directory.
    pub async fn separate_disks(
        &mut self,
        data_dir: &Path,
        plans: &BTreeMap<String, Plan>,
    ) -> BTreeSet<String> {
        let own_device = self.of(data_dir).await;

        let mut names = BTreeSet::new();
        for (name, plan) in plans {
            if let (Some(_), Some(disk)) = (&plan.backend, &plan.disk)
                && self.of(disk).await != own_device
            {
                names.insert(name.clone());
            }
        }
        names
    }
}

/// `None`: the node needs no mirror, because other voters have its log, or because its metadata and all its
/// data are on one disk.
pub fn choose(
    ctx: &KeeperContext,
    separate_disks: &BTreeSet<String>,
    plans: &BTreeMap<String, Plan>,
    reports: &BTreeMap<String, Report>,
) -> Option<String> {
    if !ctx.source.groups.replicas().iter().all(|replica| replica.is_sole_voter()) {
        return None;
    }

    let has_list = ctx.disks.values().filter(|disk| disk.is_listed()).count() > 1;

    let mut candidates = Vec::new();
    for (name, plan) in plans {
        let (Some(backend), Some(_)) = (&plan.backend, &plan.disk) else { continue };
        let shares_device = !separate_disks.contains(name);
        let report = reports.get(name).cloned().unwrap_or_default();
        let is_failing =
            report.problem.is_some() || ctx.targets.condition(backend.id()).problem.is_some();

        if has_list || !shares_device {
            candidates.push((
                is_failing,
                shares_device,
                !report.mirror.is_attached(),
                backend.id(),
                name,
            ));
        }
    }
    candidates.into_iter().min().map(|(.., name)| name.clone())
}
