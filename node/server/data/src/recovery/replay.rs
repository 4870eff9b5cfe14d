//! Brings the rows of a backup up to date with what the cluster has stored since: the entries of its log.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::{Entry as Record, Position};
use vaultaire_cluster::raft::log_store::entry;
use vaultaire_cluster::raft::state_machine::decode_next;
use vaultaire_cluster::tables::Store;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_cluster::tables::table::{Table, Work, WorkResult};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{BackendKey, GroupId, NodeId, TimeMs, state};
use vaultaire_runtime::config::settings::Settings;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backends::identity::ANY_GENERATION;
use vaultaire_storage::registry;

use crate::backup::changes;
use crate::recovery::former_cluster::FormerCluster;

/// Changes on a backend, with the time when they were stored.
type Stored = (TimeMs, Arc<dyn Backend>, BackendKey);

/// Applies all changes that follow the rows without a gap. Returns their number.
///
/// What one backend lacks, another may have under a later time. So changes that do not follow yet are tried
/// again until none does.
pub async fn replay(
    store: &Store,
    former: &FormerCluster,
    settings: &Settings,
    node: NodeId,
) -> Result<u64, Error> {
    let groups = (0..=former.cluster.shards).map(|group| store.table(GroupId(group)));
    let tables: Vec<Arc<Table>> = groups.collect::<Result<_, Error>>()?;
    let mut waiting = found(former, settings, node).await;
    let mut replayed = 0_u64;
    loop {
        let (tried, before) = (std::mem::take(&mut waiting), replayed);
        for stored in tried {
            let (entries, is_whole) = apply_stored(&tables, &stored).await?;
            replayed = replayed.saturating_add(entries);
            if !is_whole {
                waiting.push(stored);
            }
        }
        if replayed == before {
            break;
        }
    }
    if let Some((since, ..)) = waiting.first() {
        tracing::warn!(
            since_ms = since.0,
            "an earlier incremental backup is missing on all backends, so later changes could not be applied"
        );
    }
    Ok(replayed)
}

/// Applies the changes of all groups that they follow. Returns the number of entries, and whether nothing
/// is left to try again.
async fn apply_stored(
    tables: &[Arc<Table>],
    (_, backend, key): &Stored,
) -> Result<(u64, bool), Error> {
    let groups = match changes::load(backend, key).await {
        Ok(Some(changes)) => changes.groups,
        Ok(None) => {
            tracing::warn!(backend = backend.name(), %key, "an incremental backup is corrupt");
            return Ok((0, true));
        }
        Err(error) => {
            tracing::warn!(backend = backend.name(), %key, %error, "an incremental backup cannot be read");
            return Ok((0, false));
        }
    };
    let table_of = |changes: &wire::GroupChanges| {
        let table = usize::try_from(changes.group).ok().and_then(|group| tables.get(group));
        table.ok_or_else(foreign)
    };
    // The shards refer to rows of the control group, and never get ahead of it.
    for changes in groups.iter().filter(|changes| changes.group == u32::from(GroupId::CONTROL.0)) {
        if !follows(table_of(changes)?, changes)? {
            return Ok((0, false));
        }
    }
    let (mut applied, mut is_whole) = (0_u64, true);
    for changes in groups {
        let table = table_of(&changes)?;
        if follows(table, &changes)? {
            applied = applied.saturating_add(apply(table, changes.entries).await?);
        } else {
            is_whole = false;
        }
    }
    Ok((applied, is_whole))
}

/// The changes on all configured backends, the oldest first.
async fn found(former: &FormerCluster, settings: &Settings, node: NodeId) -> Vec<Stored> {
    let cluster = &former.cluster;
    let mut all = Vec::new();
    for named in &settings.backends {
        let Some(opening) = former.opening(named, node, ANY_GENERATION) else { continue };
        let listed = match registry::open(&named.config, opening).await {
            Ok(backend) => {
                let stored = changes::stored(&backend, cluster.cluster, cluster.generation).await;
                stored.map(|stored| (backend, stored))
            }
            Err(error) => Err(error.into()),
        };
        match listed {
            Ok((backend, stored)) => all.extend(
                stored.into_iter().map(|one| (one.taken_at, Arc::clone(&backend), one.key)),
            ),
            Err(error) => {
                tracing::warn!(backend = named.name, %error, "the incremental backups on a backend could not be listed");
            }
        }
    }
    all.sort_by_key(|(taken_at, ..)| *taken_at);
    all
}

fn foreign() -> Error {
    Error::Found("the incremental backup is from a cluster with different Raft groups".to_owned())
}

/// Whether a group has everything that came before these changes.
fn follows(table: &Arc<Table>, changes: &wire::GroupChanges) -> Result<bool, Error> {
    let applied = table.meta_of(&table.view())?.applied.map_or(0, |applied| applied.index);
    let indexes = changes.entries.iter().filter_map(|entry| Some(entry.id.as_ref()?.index));
    let first = indexes.into_iter().find(|index| *index > applied);
    Ok(first.unwrap_or(changes.next_index) <= applied.saturating_add(1))
}

/// Applies the entries that a group lacks. Returns their number.
async fn apply(table: &Arc<Table>, entries: Vec<wire::LogEntry>) -> Result<u64, Error> {
    let mut meta = table.meta_of(&table.view())?;
    let applied = meta.applied.map_or(0, |applied| applied.index);
    let mut ready = Vec::new();
    for wire::LogEntry { id, payload } in entries {
        let id = id.unwrap_or_default();
        if id.index <= applied {
            continue;
        }
        let position = Position { term: id.term, index: id.index };
        let next =
            entry(Record { position, payload }).and_then(|entry| decode_next(&mut meta, entry));
        let commands = next.map_err(|error| Error::engine("the stored changes", error))?;
        ready.push((id.index, commands));
    }
    let count = u64::try_from(ready.len()).unwrap_or(u64::MAX);
    if count == 0 {
        return Ok(0);
    }
    // The new node's log begins after these rows.
    let (meta, group) = (Meta { installed: meta.applied, ..meta }, table.group());
    let work: Work = Box::new(move |tables| {
        for (index, commands) in ready {
            if let Some(entry) = commands {
                state::apply_entry(tables, group, index, &entry);
            }
        }
        WorkResult { meta, then: Box::new(|| ()) }
    });
    table.apply(work).await.map_err(|error| Error::engine("the stored changes", error))?;
    Ok(count)
}
