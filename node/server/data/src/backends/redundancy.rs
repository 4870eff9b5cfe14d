//! Counts the failure domains among the disks of a tier, and warns if they give less redundancy than an operator may
//! expect.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::NodeId;
use vaultaire_proto::row::{BackendRow, BackendState, Bucket};
use vaultaire_runtime::grpc::labels::full_backend;

/// The number of failure domains among some backends. All counts are zero for a cloud backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCount {
    pub nodes: u32,
    pub devices: u32,
    /// The most copies of one blob that the backends can hold. A node without a list of paths holds one.
    pub directories: u32,
}

impl DiskCount {
    pub fn of<'rows>(rows: impl IntoIterator<Item = &'rows BackendRow>) -> Self {
        let mut nodes = BTreeSet::new();
        let mut devices = BTreeSet::new();
        let mut directories = BTreeSet::new();

        for row in rows {
            let Some(node) = row.node else { continue };
            nodes.insert(node);
            devices.insert(row.device());
            directories.insert((node, row.disk.as_ref().map(|_| row.id)));
        }

        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        Self {
            nodes: count(nodes.len()),
            devices: count(devices.len()),
            directories: count(directories.len()),
        }
    }

    /// Counts the backends of a tier that accept new copies.
    pub fn of_tier(rows: &[BackendRow], tier: &str) -> Self {
        Self::of(rows.iter().filter(|row| row.tier() == tier && row.state == BackendState::Active))
    }
}

/// A warning for each device that holds several directories of one tier.
pub fn shared_devices(rows: &[BackendRow]) -> Vec<String> {
    let mut sharing: BTreeMap<(&str, (NodeId, u32)), Vec<String>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.state == BackendState::Active) {
        let Some(device) = row.device() else { continue };
        sharing.entry((row.tier(), device)).or_default().push(full_backend(row));
    }

    let shared = sharing.into_values().filter(|names| names.len() > 1);
    let warnings = shared.map(|names| {
        format!(
            "{} are directories on one device and count as one disk: if it fails, all their copies \
             are lost. Give each path a disk of its own",
            names.join(", ")
        )
    });
    warnings.collect()
}

/// A warning if a bucket's replication factor exceeds the number of disks in the tier for new objects.
pub fn shortfall(rows: &[BackendRow], tier: &str, bucket: &Bucket) -> Option<String> {
    let wanted = bucket.copies?.count;
    let disks = DiskCount::of_tier(rows, tier).devices;

    (1..wanted).contains(&disks).then(|| {
        format!(
            "bucket {} has a replication factor of {wanted}, but tier {tier} has only {disks} \
             disk(s): add a node, or add a disk to the tier's `paths`",
            bucket.name
        )
    })
}

/// A warning if a tier that spanned several nodes now has disks on only one.
pub fn last_node(rows: &[BackendRow], tier: &str) -> Option<String> {
    let all_time = DiskCount::of(rows.iter().filter(|row| row.tier() == tier));
    let now = DiskCount::of_tier(rows, tier);
    let in_cluster = DiskCount::of(rows.iter().filter(|row| row.state == BackendState::Active));

    (now.nodes == 1 && all_time.nodes > 1 && in_cluster.nodes > 1).then(|| {
        format!(
            "tier {tier} has disks on only one node now, so its objects may not survive the loss of that node: \
             add a disk to the tier on another node"
        )
    })
}

/// A warning if a tier that was able to keep two copies has one disk left.
pub fn last_disk(rows: &[BackendRow], tier: &str) -> Option<String> {
    let all_time = DiskCount::of(rows.iter().filter(|row| row.tier() == tier));
    let has_shrunk = DiskCount::of_tier(rows, tier).directories == 1 && all_time.directories > 1;

    has_shrunk.then(|| {
        format!(
            "tier {tier} has only one disk left, so it cannot keep two copies: add a node or a disk, or \
             accept that with `vaultaire bucket copies BUCKET 1`"
        )
    })
}
