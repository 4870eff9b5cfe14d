//! At startup, determines which backend each path in a node's configured list of disks belongs to.
//!
//! The order of the list is irrelevant. A directory with an identity file is the backend that the file names. A
//! directory without one is an unmounted disk if a known disk of its tier is unaccounted for, and otherwise a new disk.
//! `survey` inspects the directories, and `assignment` matches them with the catalog.
//!
//! Once a node has a list, the catalog records the path and device of all its disks, so that devices can be compared
//! across tiers.

mod survey;
mod assignment;

#[cfg(test)]
mod tests;

use futures::future::join_all;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::disks::PutDisk;
use vaultaire_proto::row::{BackendRow, NodePhase, disk};
use vaultaire_proto::{Catalog, Consistency, NodeId};
use vaultaire_runtime::config::settings::{NamedBackend, Settings};
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::config::{BackendConfig, DiskConfig};

use self::assignment::Assigner;
use crate::backends::missing::MissingBackends;

/// A configured backend under the name that it has in the catalog.
#[derive(Clone, Debug)]
pub struct ResolvedBackend {
    pub named: NamedBackend,
    /// The name of its `[backends.NAME]` section.
    pub tier: String,
    /// The values for its catalog row. `None`: it is not a listed disk, or cannot be examined now.
    pub record: Option<PutDisk>,
}

/// Returns the backends that the node must open, in configuration order. Active disks that no longer have a configured
/// path are reported to `absent`.
pub async fn resolve(
    catalog: &dyn Catalog,
    node: NodeId,
    settings: &Settings,
    absent: &MissingBackends,
) -> Result<Vec<ResolvedBackend>, Error> {
    let rows = queries::backends(catalog, Consistency::Linearizable).await?;
    let as_configured = |named: &NamedBackend| ResolvedBackend {
        named: named.clone(),
        tier: named.name.clone(),
        record: None,
    };

    let disks = || settings.backends.iter().filter_map(|named| Some((named, disk_of(named)?)));
    if !disks().any(|(_, disk)| disk.is_listed()) && !has_listed_rows(&rows, node) {
        return Ok(settings.backends.iter().map(as_configured).collect());
    }

    let cluster = catalog.cluster().cluster;
    let surveys = disks().map(|(named, disk)| survey::examine(&named.name, &disk.path, cluster));
    let directories = join_all(surveys).await;

    let nodes = queries::nodes(catalog, Consistency::Linearizable).await?;
    let removed = nodes.iter().filter(|row| row.phase == NodePhase::Removed).map(|row| row.id);
    let assigner = Assigner {
        node,
        rows: &rows,
        removed_nodes: removed.collect(),
        sections: settings.backends.iter().map(|named| named.name.as_str()).collect(),
        taken_over: &settings.taken_over,
    };
    let assigned = assigner.assign(&directories)?;
    for row in assigned.unlisted {
        absent.note_unlisted(row);
    }
    for at in assigned.ignored {
        absent.note_unused(&directories[at].path);
    }
    for at in assigned.unusable {
        if let (Some((named, _)), survey::Content::Unusable(why)) =
            (disks().nth(at), &directories[at].content)
        {
            absent.note_unusable(named, why);
        }
    }

    let mut assignments = assigned.disks.into_iter();
    let resolved = settings.backends.iter().filter_map(|named| {
        if disk_of(named).is_none() {
            return Some(as_configured(named));
        }
        let assignment = assignments.next().flatten()?;
        Some(ResolvedBackend {
            named: NamedBackend { name: assignment.name, ..named.clone() },
            tier: named.name.clone(),
            record: assignment.record,
        })
    });
    Ok(resolved.collect())
}

/// The row of a configured backend, for a recovery that reads the rows of a stopped node. Blocks.
pub fn known_row<'rows>(
    rows: &'rows [BackendRow],
    node: NodeId,
    named: &NamedBackend,
) -> Option<&'rows BackendRow> {
    let owner = named.kind().is_of_node().then_some(node);
    let own = || rows.iter().filter(|row| !row.state.is_gone() && row.node == owner);
    let by_name = || own().find(|row| row.name == named.name);

    let listed = disk_of(named).filter(|disk| disk.is_listed() || has_listed_rows(rows, node));
    let Some(disk) = listed else { return by_name() };

    // Opening the backend checks the identity in full, and reports one that cannot be read.
    let id = identity::found_at(&disk.path).ok().flatten().map(|found| found.backend());
    let path = survey::recorded_path(&disk.path);
    own()
        .find(|row| Some(row.id) == id)
        .or_else(|| own().find(|row| has_path(row, &path)))
        .or_else(|| by_name().filter(|_| !disk.is_listed()))
}

fn disk_of(named: &NamedBackend) -> Option<&DiskConfig> {
    let BackendConfig::Disk(disk) = &named.config else { return None };
    Some(disk)
}

fn has_listed_rows(rows: &[BackendRow], node: NodeId) -> bool {
    rows.iter().any(|row| is_own(row, node) && row.disk.is_some())
}

/// Whether the row is a disk of this node. Rows from releases without multi-node support name no node.
fn is_own(row: &BackendRow, node: NodeId) -> bool {
    !row.state.is_gone() && row.kind == disk::KIND && row.node.is_none_or(|of| of == node)
}

fn has_path(row: &BackendRow, path: &str) -> bool {
    row.disk.as_ref().is_some_and(|disk| disk.path == path)
}
