//! Stores what changes between two backups, and deletes what later backups have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{GroupId, TimeMs};
use vaultaire_runtime::config::gc::millis;
use vaultaire_storage::backend::Backend;

use crate::backup::keeper::BackupKeeper;
use crate::backup::{changes, file};

/// The most payload of one group in an object. More follows in the next one, ten seconds later.
const GROUP_BYTES_MAX: u64 = 8 << 20;

/// The least time between two backups that are made because the log was shortened too early.
const BACKUP_PAUSE: Duration = Duration::from_secs(3600);

/// Which changes a backend has.
#[derive(Clone, Debug, Default)]
pub struct LoggedChanges {
    /// The first entry of each group that it lacks.
    next: BTreeMap<GroupId, u64>,
    stored_at: TimeMs,
    /// How soon a backup has to follow the last one, since changes are missing between that and these.
    pub backup_within: Option<Duration>,
}

impl BackupKeeper {
    /// Stores what has changed since the last time, if that is long ago.
    pub(super) async fn store_changes(&mut self, backend: &Arc<dyn Backend>) -> Result<(), Error> {
        let Some(every) = self.settings.changes_every else { return Ok(()) };
        let mut logged = match self.logged.remove(backend.name()) {
            Some(logged) => logged,
            None => self.last_logged(backend).await?,
        };
        let now = self.source.clock.now();
        if now >= logged.stored_at.plus_ms(millis(every)) {
            self.store_next(backend, &mut logged, now).await?;
        }
        self.logged.insert(backend.name().to_owned(), logged);
        Ok(())
    }

    /// Where a former leader stopped. What damaged changes had is stored again, as far as the log has it.
    async fn last_logged(&self, backend: &Arc<dyn Backend>) -> Result<LoggedChanges, Error> {
        let cluster = &self.source.cluster;
        let stored = changes::stored(backend, cluster.cluster, cluster.generation).await?;
        for last in stored.iter().rev() {
            let Some(found) = changes::load(backend, &last.key).await? else {
                tracing::warn!(backend = backend.name(), key = %last.key, "an incremental backup is corrupt and will be stored again");
                continue;
            };
            let next = found.groups.into_iter().filter_map(|group| {
                Some((GroupId(u16::try_from(group.group).ok()?), group.next_index))
            });
            let (next, stored_at) = (next.collect(), last.taken_at);
            return Ok(LoggedChanges { next, stored_at, backup_within: None });
        }
        // This happens once in a generation, as its first changes stay for a while.
        Ok(LoggedChanges { backup_within: Some(Duration::ZERO), ..LoggedChanges::default() })
    }

    async fn store_next(
        &self,
        backend: &Arc<dyn Backend>,
        logged: &mut LoggedChanges,
        now: TimeMs,
    ) -> Result<(), Error> {
        let (mut groups, mut is_all) = (Vec::new(), true);
        for group in file::groups(self.source.cluster.shards) {
            let replicas = self.source.groups.replicas();
            let Some(replica) = replicas.iter().find(|replica| replica.id == group) else {
                return Err(Error::Unmet(format!("this node has no log of group {group}")));
            };
            let applied = replica.table.applied().map_or(0, |applied| applied.index);
            let wanted = logged.next.get(&group).copied().unwrap_or(1);
            let entries = replica.logged(wanted..applied.saturating_add(1), GROUP_BYTES_MAX)?;
            let begins_later = entries.first().is_some_and(|first| first.position.index > wanted);
            if begins_later || entries.is_empty() && wanted <= applied {
                // The log was shortened since.
                logged.backup_within.get_or_insert(BACKUP_PAUSE);
            }
            let next =
                entries.last().map_or(wanted.max(applied + 1), |last| last.position.index + 1);
            is_all &= next > applied;
            let entries = entries.into_iter().map(|entry| wire::LogEntry {
                id: Some(wire::LogId { term: entry.position.term, index: entry.position.index }),
                payload: entry.payload,
            });
            let (group, entries) = (u32::from(group.0), entries.collect());
            groups.push(wire::GroupChanges { group, entries, next_index: next });
        }
        let next = groups.iter().filter_map(|changes| {
            Some((GroupId(u16::try_from(changes.group).ok()?), changes.next_index))
        });
        let next = next.collect();
        if groups.iter().any(|group| !group.entries.is_empty()) {
            let of = (self.source.cluster.cluster, self.source.cluster.generation);
            changes::store(backend, of, &wire::StoredChanges { groups }, now).await?;
        }
        logged.next = next;
        logged.stored_at = if is_all { now } else { TimeMs(0) };
        Ok(())
    }

    /// Deletes the changes that a backup of this time has, and those of former generations.
    pub(super) async fn delete_changes(
        &self,
        backend: &Arc<dyn Backend>,
        needed_since: TimeMs,
    ) -> Result<(), Error> {
        let stored = changes::list(backend, &changes::prefix(self.source.cluster.cluster)).await?;
        for object in stored.iter().filter(|object| object.taken_at < needed_since) {
            backend.delete(&object.key).await?;
        }
        Ok(())
    }
}
