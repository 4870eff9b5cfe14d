//! Chooses the data disk for the log mirror.

use std::collections::BTreeMap;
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
}

/// `None`: the node needs no mirror, because other voters have its log, or because its metadata and all its
/// data are on one disk.
pub async fn choose(
    ctx: &KeeperContext,
    devices: &mut Devices,
    plans: &BTreeMap<String, Plan>,
    reports: &BTreeMap<String, Report>,
) -> Option<String> {
    if !ctx.source.groups.replicas().iter().all(|replica| replica.is_sole_voter()) {
        return None;
    }

    let own_device = devices.of(&ctx.data_dir).await;
    let has_list = ctx.disks.values().filter(|disk| disk.is_listed()).count() > 1;

    let mut candidates = Vec::new();
    for (name, plan) in plans {
        let (Some(backend), Some(disk)) = (&plan.backend, &plan.disk) else { continue };
        let shares_device = devices.of(disk).await == own_device;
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
