//! Reports how well the metadata is protected: as warnings, as metrics, and for `backup list`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use vaultaire_cluster::data_dir::replaced;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::row::{BackendRow, ClusterStatus};
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::metrics::BackupState;

use super::{BackupKeeper, plan};

/// A destination is overdue after two of its intervals, but not sooner than this.
const LAG_LIMIT_MIN: Duration = Duration::from_secs(15 * 60);

const SECRET_NOT_SAVED: &str = "the recovery secret is not saved. If the metadata disk is lost, encrypted \
    objects, access keys and cloud backups need it: run `vaultaire backup secret FILE`, and keep the \
    file away from these servers";

const NO_MIRROR: &str = "the latest metadata has a single copy, because no data disk has the log mirror \
    now; `vaultaire backup list` shows the state of each disk";

impl BackupKeeper {
    pub async fn warnings(&self) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();

        let status =
            queries::cluster_status(self.ctx.proposer.catalog(), Consistency::Stale).await?;
        if self.lacks_secret(&status) {
            warnings.push(SECRET_NOT_SAVED.to_owned());
        }
        if status.kinds >= DEFAULT_BACKUPS_LEVEL {
            warnings.extend(self.cloud_warning(&status).await?);
        }
        warnings.extend(self.node_warnings());
        Ok(warnings)
    }

    /// The warnings that other nodes cannot derive from the metadata.
    pub(super) fn node_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.lacks_mirror() {
            warnings.push(NO_MIRROR.to_owned());
        }

        let now = self.ctx.source.clock.now();
        for (name, one) in self.running.lock().iter() {
            let report = one.report.lock().clone();
            let is_overdue =
                now > report.restorable_until.max(one.since).plus_ms(millis(lag_limit(&one.plan)));
            let problem =
                report.problem.or(is_overdue.then(|| "the running backup is overdue".to_owned()));
            warnings.extend(problem.map(|why| format!("metadata backups to {name} fail: {why}")));
        }

        let replaced = replaced::folder(&self.ctx.data_dir);
        if replaced.exists() {
            warnings.push(format!(
                "the metadata of this node was repaired or restored, and the former files are in {}: check \
                 that disk, and then delete the directory",
                replaced.display()
            ));
        }
        warnings
    }

    /// For data in clouds whose names would be lost with the servers.
    async fn cloud_warning(&self, status: &ClusterStatus) -> Result<Option<String>, Error> {
        let catalog = self.ctx.proposer.catalog();
        let with_data = plan::backends_with_data(catalog).await?;
        let has_data = |row: &BackendRow| plan::is_cloud(row) && with_data.contains(&row.id);
        let all = queries::backends(catalog, Consistency::Stale).await?;
        let eligible = plan::eligible_backends(catalog).await?;

        let mut scheduled = self.ctx.settings.iter().flat_map(|settings| &settings.to);
        let is_scheduled = scheduled
            .any(|tier| eligible.iter().any(|row| plan::is_cloud(row) && row.tier() == tier));
        if is_scheduled || !all.iter().any(has_data) {
            return Ok(None);
        }

        let advice = match (status.cloud_backups, eligible.iter().any(has_data)) {
            (Some(false), _) | (Some(true), true) => return Ok(None),
            (None, true) => {
                "`vaultaire backup cloud on` stores one full and about 300 incremental backups there each day"
            }
            (None | Some(true), false) => {
                "Archives cannot hold backups: name another cloud backend in `backup.to`"
            }
        };
        Ok(Some(format!(
            "the cloud tiers have no backup of the metadata, so their objects would be lost with these \
             servers. {advice}. `vaultaire backup cloud off` accepts the risk"
        )))
    }

    pub fn destinations(&self) -> Vec<admin::BackupDestination> {
        let destinations =
            self.reports().into_iter().map(|(name, report)| admin::BackupDestination {
                backend: format!("{}{name}", names::BACKENDS),
                restorable_until_ms: report.restorable_until.0,
                has_log_mirror: report.mirror.is_attached(),
                problem: report.problem.unwrap_or_default(),
            });
        destinations.collect()
    }

    pub(super) async fn publish_metrics(&self) {
        let metrics = &self.ctx.metrics;
        if let Ok(status) =
            queries::cluster_status(self.ctx.proposer.catalog(), Consistency::Stale).await
        {
            metrics.recovery_secret_unsaved(self.lacks_secret(&status));
        }
        metrics.log_mirror_missing(self.lacks_mirror());

        let running = self.running.lock();
        let states = running.iter().map(|(name, one)| {
            let report = one.report.lock();
            BackupState {
                backend: name.clone(),
                schedule: one.plan.is_scheduled.then_some(one.plan.every),
                full_at: report.full_at,
                restorable_until: report.restorable_until,
                lag_limit: lag_limit(&one.plan),
            }
        });
        metrics.backups(&Vec::from_iter(states));
    }

    /// The passphrase of `[backup]` opens every backup too.
    fn lacks_secret(&self, status: &ClusterStatus) -> bool {
        status.kinds >= DEFAULT_BACKUPS_LEVEL
            && !status.has_saved_secret()
            && status.kept_for_backups_ms == 0
    }

    fn lacks_mirror(&self) -> bool {
        self.needs_mirror.load(Ordering::Relaxed) && !self.has_mirror()
    }
}

fn lag_limit(plan: &plan::Plan) -> Duration {
    LAG_LIMIT_MIN.max(plan.changes_every.unwrap_or(plan.every).saturating_mul(2))
}
