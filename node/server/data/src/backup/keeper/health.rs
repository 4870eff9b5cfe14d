//! Reports the state of the metadata backups: as warnings, as metrics, and for `backup list`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::data_dir::replaced;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::row::{BackendRow, BackendState, ClusterStatus};
use vaultaire_proto::{Consistency, TimeMs};
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem, backup_schedules, node_subject};
use vaultaire_runtime::metrics::BackupState;

use super::{BackupKeeper, plan};

/// A destination is overdue after two of its intervals, but not sooner than this.
const LAG_LIMIT_MIN: Duration = Duration::from_secs(15 * 60);

const SECRET_NOT_SAVED: &str = "the recovery secret is not saved. If the metadata disk is lost, encrypted \
    objects, access keys and cloud backups need it: run `vaultaire backup secret FILE`, and keep the \
    file away from these servers";

const NO_MIRROR: &str = "the latest metadata has a single copy, because no other disk has the log mirror \
    now; `vaultaire backup list` shows the state of each disk";

impl BackupKeeper {
    pub async fn cluster_problems(&self) -> Result<Vec<Problem>, Error> {
        let mut warnings = Vec::new();

        let status =
            queries::cluster_status(self.ctx.proposer.catalog(), Consistency::Stale).await?;
        if self.lacks_secret(&status) {
            warnings.push(Problem::new(Code::SecretNotSaved, CLUSTER, SECRET_NOT_SAVED));
        }
        if status.command_level >= DEFAULT_BACKUPS_LEVEL {
            let warning = self.cloud_warning(&status).await?;
            warnings
                .extend(warning.map(|text| Problem::new(Code::CloudBackupMissing, CLUSTER, text)));
        }
        Ok(warnings)
    }

    /// This node's schedule, for the comparison with those of the others. `None` if it stores no backups.
    pub fn schedule(&self) -> Option<String> {
        self.ctx.is_enabled.then(|| backup_schedules::describe(self.ctx.settings.as_ref()))
    }

    /// The warnings that other nodes cannot derive from the metadata.
    pub fn node_problems(&self) -> Vec<Problem> {
        let node = node_subject(self.ctx.node);
        let mut warnings = Vec::new();
        if self.lacks_mirror() {
            warnings.push(Problem::new(Code::LogMirrorMissing, &node, NO_MIRROR));
        }

        let now = self.ctx.source.clock.now();
        for (name, one) in self.running.lock().iter() {
            let report = one.report.lock().clone();
            let is_overdue =
                now > report.restorable_until.max(one.since).plus_ms(millis(lag_limit(&one.plan)));
            let problem =
                report.problem.or(is_overdue.then(|| "the running backup is overdue".to_owned()));

            let is_own_disk = self.ctx.disks.contains_key(name);
            let subject =
                if is_own_disk { name_with_node(name, self.ctx.node) } else { name.clone() };
            if let Some(why) = problem {
                let message = format!("metadata backups to {name} fail: {why}");
                warnings.push(Problem::new(Code::BackupsFailing, &subject, message));
            }

            let full_limit = LAG_LIMIT_MIN.max(one.plan.every.saturating_mul(2));
            if one.plan.is_scheduled
                && now > report.full_at.max(one.since).plus_ms(millis(full_limit))
            {
                let message = format!("backend {name} has no recent full backup");
                warnings.push(Problem::with_next_step(Code::BackupOld, &subject, &message));
            }
        }

        let replaced = replaced::folder(&self.ctx.data_dir);
        if replaced.exists() {
            let message = format!(
                "the metadata of this node was repaired or restored, and the former files are in {}: check \
                 that disk, and then delete the directory",
                replaced.display()
            );
            warnings.push(Problem::new(Code::MetadataReplaced, &node, message));
        }
        warnings
    }

    /// Warns if data is in clouds, but its metadata would be lost with the servers.
    async fn cloud_warning(&self, status: &ClusterStatus) -> Result<Option<String>, Error> {
        let catalog = self.ctx.proposer.catalog();
        let with_data = plan::backends_with_data(catalog).await?;
        let has_data = |row: &BackendRow| {
            plan::is_cloud(row) && !row.state.is_gone() && with_data.contains(&row.id)
        };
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

    /// The time up to which all scheduled destinations have backups.
    pub async fn scheduled_until(&self) -> Result<Option<TimeMs>, Error> {
        let rows = plan::eligible_backends(self.ctx.proposer.catalog()).await?;
        let mut tiers = self.ctx.settings.iter().flat_map(|settings| &settings.to);
        let has_cloud =
            tiers.any(|tier| rows.iter().any(|row| row.node.is_none() && row.tier() == tier));
        if has_cloud && !self.ctx.leads() {
            let why = "only the leader of group 0 knows the backups in clouds: run the command on that node, \
                       which `vaultaire info` shows";
            return Err(Error::Unmet(why.to_owned()));
        }

        // Otherwise a drained or failed disk would prevent the release of retained data on the others.
        let down = self.ctx.targets.down();
        let is_retired = |name: &String| {
            let own = rows.iter().find(|row| row.name == *name && row.node == Some(self.ctx.node));
            own.is_some_and(|row| row.state != BackendState::Active || down.contains(&row.id))
        };

        let running = self.running.lock();
        let scheduled =
            running.iter().filter(|(name, one)| one.plan.is_scheduled && !is_retired(name));
        Ok(scheduled.map(|(_, one)| one.report.lock().restorable_until).min())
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

    /// Whether an operator still has to save the recovery secret. The passphrase of `[backup]` also decrypts every
    /// backup, but only of the nodes that have the section.
    fn lacks_secret(&self, status: &ClusterStatus) -> bool {
        let lacks_schedule = self.schedule().is_some_and(|schedule| schedule.is_empty());

        status.command_level >= DEFAULT_BACKUPS_LEVEL
            && !status.has_saved_secret()
            && (status.kept_for_backups_ms == 0 || lacks_schedule)
    }

    /// Whether the settings send backups to a cloud.
    pub async fn has_cloud_backups(&self) -> Result<bool, Error> {
        let catalog = self.ctx.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        let clouds = Vec::from_iter(
            plan::eligible_backends(catalog).await?.into_iter().filter(plan::is_cloud),
        );

        let mut scheduled = self.ctx.settings.iter().flat_map(|settings| &settings.to);
        let is_scheduled = scheduled.any(|tier| clouds.iter().any(|row| row.tier() == tier));
        Ok(is_scheduled || (status.cloud_backups == Some(true) && !clouds.is_empty()))
    }

    /// A log mirror on the data directory's device protects only against corrupt files.
    pub fn has_mirror_on_other_device(&self) -> bool {
        let reports = self.reports();
        let separate_disks = self.separate_disks.lock();
        reports.iter().any(|(name, one)| one.mirror.is_attached() && separate_disks.contains(name))
    }

    fn lacks_mirror(&self) -> bool {
        let has_other_device = !self.separate_disks.lock().is_empty();
        let has_mirror =
            if has_other_device { self.has_mirror_on_other_device() } else { self.has_mirror() };

        self.needs_mirror.load(Ordering::Relaxed) && !has_mirror
    }
}

fn lag_limit(plan: &plan::Plan) -> Duration {
    LAG_LIMIT_MIN.max(plan.changes_every.unwrap_or(plan.every).saturating_mul(2))
}
