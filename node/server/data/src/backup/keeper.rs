//! Stores backups of the catalog by itself, where this node leads the control group. What is on the
//! backends says when the next one is due, so a new leader goes on where the former one stopped.
//!
//! Between two backups it stores what changes (`changes`), so that minutes are lost with a cluster and not
//! a day.

mod changes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::command_level::CommandLevelCheck;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::config::settings::BackupSettings;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backoff::Backoff;
use vaultaire_storage::registry::Registry;

use crate::backup::changes::StoredObject;
use crate::backup::create::BackupSource;
use crate::backup::keeper::changes::LoggedChanges;
use crate::backup::stored;

pub const PAUSE: Duration = Duration::from_secs(10);

/// How long to wait after the first failure. The wait doubles with each further one.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(20 * 256));

/// How long a backend is left alone after so many failures in a row.
fn pause_after(failures: u32) -> Duration {
    BACKOFF.nth(failures.saturating_sub(1))
}

#[derive(Debug)]
pub struct BackupKeeper {
    pub settings: BackupSettings,
    pub source: BackupSource,
    pub registry: Arc<Registry>,
    pub proposer: Proposer,
    pub support: CommandLevelCheck,
    pub metrics: Arc<Metrics>,
    /// When the last backup on each backend was taken, as far as this leader has looked.
    pub newest: BTreeMap<String, TimeMs>,
    /// How often in a row each backend has failed, and when it may be tried again.
    pub failures: BTreeMap<String, (u32, TimeMs)>,
    /// Which changes each backend has.
    pub logged: BTreeMap<String, LoggedChanges>,
}

impl BackupKeeper {
    /// Stores what is due. Stores are asked only at first and after each backup: they charge for it.
    pub async fn step(&mut self) {
        if !self.source.groups.replicas().first().is_some_and(|control| control.leads()) {
            self.metrics.backups_left();
            self.logged.clear();
            return self.newest.clear();
        }

        let destinations = match self.destinations().await {
            Ok(destinations) => destinations,
            Err(error) => {
                return tracing::warn!(%error, "backups are postponed: the backends are not known");
            }
        };
        // A disk that has left its list must not look like one whose backups are overdue.
        let mut tried = self.newest.keys().chain(self.failures.keys());
        if tried.any(|name| !destinations.contains(name)) {
            self.metrics.backups_left();
            self.newest.clear();
            self.failures.clear();
        }
        self.metrics.backups_due(destinations.iter().map(String::as_str), self.settings.every);

        if let Err(error) = self.keep_bytes().await {
            tracing::warn!(%error, "backups are postponed: the data that they refer to could be deleted");
            return;
        }
        for name in destinations {
            if self.waits(&name) {
                continue;
            }
            match self.store_due(&name).await {
                Ok(()) => drop(self.failures.remove(&name)),
                Err(error) => {
                    let pause = self.note_failure(&name);
                    tracing::warn!(backend = name, %error, ?pause, "a backup failed; will retry");
                }
            }
        }
    }

    /// The names of the backends that get backups. A tier with a list stands for each of its disks that
    /// is open on this node, so that backups outlast any one of them.
    async fn destinations(&self) -> Result<Vec<String>, Error> {
        let rows = queries::backends(self.proposer.catalog(), Consistency::Stale).await?;
        let is_here =
            |row: &&BackendRow| self.registry.get(row.id).is_ok_and(|open| !open.is_relayed());

        let mut names = Vec::new();
        for tier in &self.settings.to {
            let own = rows.iter().filter(is_here).filter(|row| row.tier() == tier);
            let own: Vec<String> = own.map(|row| row.name.clone()).collect();
            names.extend(if own.is_empty() { vec![tier.clone()] } else { own });
        }
        Ok(names)
    }

    fn waits(&self, name: &str) -> bool {
        let again = self.failures.get(name).map(|(_, again)| *again);
        again.is_some_and(|again| self.source.clock.now() < again)
    }

    /// Returns when to try again. A whole backup may have been sent in vain, and paid for.
    fn note_failure(&mut self, name: &str) -> Duration {
        let count = self.failures.get(name).map_or(0, |(count, _)| *count).saturating_add(1);
        let pause = pause_after(count).min(self.settings.every);
        let again = self.source.clock.now().plus_ms(millis(pause));
        self.failures.insert(name.to_owned(), (count, again));
        pause
    }

    /// Makes all nodes keep what a backup may refer to.
    async fn keep_bytes(&self) -> Result<(), Error> {
        let status = queries::cluster_status(self.proposer.catalog(), Consistency::Stale).await?;
        let kept_ms = self.settings.kept_ms;
        if status.kept_for_backups_ms == kept_ms {
            return Ok(());
        }
        let keep = Operation::KeepForBackups { kept_ms };
        self.support.ensure(&keep).await?;
        self.proposer.commit_accepted("backups", GroupId::CONTROL, keep).await?;
        Ok(())
    }

    /// Stores changes first: the backup then begins where they do, or later.
    async fn store_due(&mut self, name: &str) -> Result<(), Error> {
        let all = self.registry.all();
        let Some(backend) = all.into_iter().find(|backend| backend.name() == name) else {
            return Err(Error::Unmet("it is not open on this node".to_owned()));
        };
        self.store_changes(&backend).await?;
        self.store_backup(&backend).await
    }

    async fn store_backup(&mut self, backend: &Arc<dyn Backend>) -> Result<(), Error> {
        let (name, cluster) = (backend.name(), self.source.cluster.cluster);
        if !self.newest.contains_key(name) {
            let newest = stored::stored(backend, cluster).await?.last().map(|one| one.taken_at);
            self.note(name, newest.unwrap_or_default());
        }
        let due = self.newest.get(name).copied().unwrap_or_default();
        let within = self.logged.get(name).and_then(|logged| logged.backup_within);
        let every = self.settings.every.min(within.unwrap_or(Duration::MAX));
        if self.source.clock.now() < due.plus_ms(millis(every)) {
            return Ok(());
        }
        let passphrase = self.settings.passphrase.clone();
        let taken_at = stored::store(&self.source, backend, passphrase).await?;
        tracing::info!(backend = name, "a metadata backup was stored");
        self.note(name, taken_at);
        if let Some(logged) = self.logged.get_mut(name) {
            logged.backup_within = None;
        }
        self.delete_old(backend).await
    }

    fn note(&mut self, name: &str, taken_at: TimeMs) {
        self.metrics.backup_stored(name, taken_at);
        self.newest.insert(name.to_owned(), taken_at);
    }

    /// Deletes backups that refer to bytes which may be gone. The newest one always stays.
    async fn delete_old(&self, backend: &Arc<dyn Backend>) -> Result<(), Error> {
        let stored = stored::stored(backend, self.source.cluster.cluster).await?;
        let now = self.source.clock.now();
        let Some((_, former)) = stored.split_last() else { return Ok(()) };
        let is_old = |backup: &&StoredObject| backup.taken_at.plus_ms(self.settings.kept_ms) < now;
        let old: Vec<&StoredObject> = former.iter().filter(is_old).collect();
        if !old.is_empty() {
            backend.identify().await?;
        }
        for backup in old {
            backend.delete(&backup.key).await?;
        }
        // The last backup but one can still be followed by all changes, should the last be damaged.
        let needed_since = former.last().map_or(TimeMs(0), |backup| backup.taken_at);
        self.delete_changes(backend, needed_since).await
    }
}
