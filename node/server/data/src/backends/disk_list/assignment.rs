//! Matches a node's configured directories with the catalog rows of its disks, and names the new disks. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_proto::command::disks::PutDisk;
use vaultaire_proto::row::disk::ListedDisk;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_runtime::grpc::labels::full_backend;

use super::survey::{Content, Device, Directory, OF_ANOTHER_CLUSTER};
use super::{has_path, is_own};

pub struct Assigner<'all> {
    pub node: NodeId,
    pub rows: &'all [BackendRow],
    pub removed_nodes: BTreeSet<NodeId>,
    /// The names of all `[backends.NAME]` sections. A disk must not be given the name of another tier.
    pub sections: BTreeSet<&'all str>,
    pub taken_over: &'all [String],
}

#[derive(Debug)]
pub struct Assigned<'all> {
    /// One for each directory. `None`: the node does not use it.
    pub disks: Vec<Option<Assignment>>,
    /// Active disks of the node that match no directory.
    pub unlisted: Vec<&'all BackendRow>,
    /// The positions of new directories that cannot be used.
    pub unusable: Vec<usize>,
    /// The positions of directories that belong to former disks and have no replacement.
    pub ignored: Vec<usize>,
}

#[derive(Debug)]
pub struct Assignment {
    pub name: String,
    /// `None`: the disk is missing, and its row stays as it is.
    pub record: Option<PutDisk>,
}

/// The disk that a directory was matched with.
#[derive(Clone, Copy)]
enum Match<'all> {
    Present(&'all BackendRow, Device),
    Missing(&'all BackendRow),
    /// A new disk. It has an ID if its identity file names a backend that a restored catalog lacks.
    New(Option<BackendId>, Device),
    Ignored,
    Unusable,
}

impl<'all> Match<'all> {
    fn row(self) -> Option<&'all BackendRow> {
        match self {
            Self::Present(row, _) | Self::Missing(row) => Some(row),
            Self::New(..) | Self::Ignored | Self::Unusable => None,
        }
    }

    fn device(self) -> Option<Device> {
        match self {
            Self::Present(_, device) | Self::New(_, device) => Some(device),
            Self::Missing(_) | Self::Ignored | Self::Unusable => None,
        }
    }
}

impl<'all> Assigner<'all> {
    pub fn assign(&self, directories: &[Directory]) -> Result<Assigned<'all>, Error> {
        let mut unmatched: Vec<&BackendRow> =
            self.rows.iter().filter(|row| is_own(row, self.node)).collect();
        let matches = self.match_all(directories, &mut unmatched)?;
        let devices = self.number_devices(&matches);

        let known = matches.iter().filter_map(|found| found.row());
        let mut names: BTreeSet<String> = known.map(|row| row.name.clone()).collect();
        let unusable =
            (0..matches.len()).filter(|at| matches!(matches[*at], Match::Unusable)).collect();
        let ignored =
            (0..matches.len()).filter(|at| matches!(matches[*at], Match::Ignored)).collect();
        let mut disks = Vec::new();

        for (Directory { tier, path, .. }, found) in directories.iter().zip(matches) {
            let (name, recovered) = match found {
                Match::Present(row, _) | Match::Missing(row) => (row.name.clone(), None),
                Match::New(recovered, _) => (self.free_name(tier, &names), recovered),
                Match::Ignored | Match::Unusable => {
                    disks.push(None);
                    continue;
                }
            };
            names.insert(name.clone());

            let device = found.device().and_then(|device| devices.get(&device.number));
            let record = device.map(|device| PutDisk {
                name: name.clone(),
                node: self.node,
                disk: ListedDisk { tier: tier.clone(), path: path.clone(), device: *device },
                recovered,
            });
            disks.push(Some(Assignment { name, record }));
        }

        unmatched.retain(|row| row.state == BackendState::Active);
        Ok(Assigned { disks, unlisted: unmatched, unusable, ignored })
    }

    /// Matches by identity file first, and then by recorded path. An empty directory does not become a new disk while
    /// an active disk of its tier is unaccounted for.
    fn match_all(
        &self,
        directories: &[Directory],
        unmatched: &mut Vec<&'all BackendRow>,
    ) -> Result<Vec<Match<'all>>, Error> {
        let mut matches = Vec::new();
        for directory in directories {
            matches.push(self.by_identity(directory, unmatched)?);
        }

        let rules: [fn(&BackendRow, &Directory) -> bool; 2] = [
            |row, directory| has_path(row, &directory.path),
            |row, directory| {
                // A section with a single path keeps its disk during a drain, too.
                row.state == BackendState::Active
                    || row.disk.is_none() && row.name == directory.tier
            },
        ];
        for fits in rules {
            let open = directories.iter().zip(&mut matches).filter(|(_, found)| found.is_none());
            for (directory, found) in open {
                let is_it =
                    |row: &&BackendRow| row.tier() == directory.tier && fits(row, directory);
                let Some(place) = unmatched.iter().position(is_it) else { continue };

                let row = unmatched.remove(place);
                *found = Some(match directory.content {
                    // An earlier start ended before it had written the identity.
                    Content::Empty(device) if !row.settled => Match::Present(row, device),
                    Content::Empty(_) | Content::Backend(..) | Content::Unusable(_) => {
                        Match::Missing(row)
                    }
                });
            }
        }

        let all = directories.iter().zip(matches);
        all.map(|(directory, found)| found.map_or_else(|| self.unknown(directory), Ok)).collect()
    }

    fn by_identity(
        &self,
        directory: &Directory,
        unmatched: &mut Vec<&'all BackendRow>,
    ) -> Result<Option<Match<'all>>, Error> {
        let Content::Backend(id, device) = directory.content else { return Ok(None) };
        let Some(row) = self.rows.iter().find(|row| row.id == id) else {
            return Ok(Some(Match::New(Some(id), device)));
        };
        let name = full_backend(row);

        if row.state.is_gone() && self.taken_over.contains(&directory.tier) {
            return Ok(Some(Match::New(None, device)));
        }
        if row.state.is_gone() {
            tracing::warn!(
                path = directory.path,
                backend = name,
                "a directory is not used, because its disk was removed or declared lost; take it out of the configuration"
            );
            return Ok(Some(Match::Ignored));
        }

        if row.tier() != directory.tier {
            let tier = row.tier();
            let why = format!(
                "it is the disk {name} of tier {tier}: leave it in [backends.{tier}], or drain, remove and erase it first"
            );
            return Err(refusal(directory, &why));
        }

        let place = unmatched.iter().position(|row| row.id == id);
        let has_moved = row.node.is_some_and(|node| self.removed_nodes.contains(&node));
        if place.map(|place| unmatched.remove(place)).is_none() && !has_moved {
            let why = format!(
                "it holds the disk {name}, which another path or node has too: mount the correct disk"
            );
            return Err(refusal(directory, &why));
        }
        Ok(Some(Match::Present(row, device)))
    }

    /// Classifies a directory without an identity file, in a tier where no disk is missing.
    fn unknown(&self, directory: &Directory) -> Result<Match<'all>, Error> {
        let is_former = |row: &&BackendRow| {
            row.state.is_gone() && row.node == Some(self.node) && has_path(row, &directory.path)
        };
        let former = self.rows.iter().rfind(is_former);

        // A machine that joins again has a new ID, and its disks are recorded under the removed one.
        let is_inherited = |row: &BackendRow| {
            row.node.is_some_and(|node| self.removed_nodes.contains(&node))
                && has_path(row, &directory.path)
        };
        let has_served =
            self.rows.iter().any(|row| row.settled && is_own(row, self.node) || is_inherited(row));

        let why = match (&directory.content, former) {
            (Content::Empty(device), Some(former)) if device.is_root && self.was_alone(former) => {
                "it is on the root file system"
            }
            (Content::Empty(device) | Content::Backend(_, device), _) => {
                return Ok(Match::New(None, *device));
            }
            (Content::Unusable(why), Some(_)) => why.as_str(),
            (Content::Unusable(why), None) if has_served && why != OF_ANOTHER_CLUSTER => {
                return Ok(Match::Unusable);
            }
            (Content::Unusable(why), None) => {
                let why = format!("{why}; mount an empty disk there, or correct the path");
                return Err(refusal(directory, &why));
            }
        };

        tracing::warn!(
            path = directory.path,
            why,
            "the directory of a former disk is not used; mount a new disk there, or take it out of the configuration"
        );
        Ok(Match::Ignored)
    }

    /// Whether the disk was the only one on its device.
    fn was_alone(&self, row: &BackendRow) -> bool {
        self.rows.iter().all(|other| other.state.is_gone() || other.device() != row.device())
    }

    /// Maps the kernel's device numbers to the stable ones in the catalog. A device keeps its stable number, so that
    /// the numbers of missing disks remain comparable.
    fn number_devices(&self, matches: &[Match<'_>]) -> BTreeMap<u64, u32> {
        let mut numbers = BTreeMap::new();

        for found in matches {
            let Match::Present(row, device) = found else { continue };
            let Some(disk) = row.disk.as_ref().filter(|_| row.node == Some(self.node)) else {
                continue;
            };
            if !numbers.values().any(|taken| *taken == disk.device) {
                numbers.entry(device.number).or_insert(disk.device);
            }
        }

        let own = self.rows.iter().filter(|row| row.node == Some(self.node));
        let mut last = own.filter_map(|row| Some(row.disk.as_ref()?.device)).max().unwrap_or(0);
        for device in matches.iter().filter_map(|found| found.device()) {
            numbers.entry(device.number).or_insert_with(|| {
                last = last.saturating_add(1);
                last
            });
        }
        numbers
    }

    /// The first of `hot`, `hot.2`, `hot.3` and so on that is free.
    fn free_name(&self, tier: &str, taken: &BTreeSet<String>) -> String {
        let is_taken = |name: &str| {
            let mut namesakes =
                self.rows.iter().filter(|row| !row.state.is_gone() && row.name == name);
            taken.contains(name)
                || name != tier && self.sections.contains(name)
                || namesakes.any(|row| row.node == Some(self.node) || row.tier() != tier)
        };

        let mut name = tier.to_owned();
        let mut number = 1;
        while is_taken(&name) {
            number += 1;
            name = format!("{tier}.{number}");
        }
        name
    }
}

fn refusal(directory: &Directory, why: &str) -> Error {
    let key = format!("backends.{}", directory.tier);
    Error::setting(key, format!("cannot use {}: {why}", directory.path))
}
