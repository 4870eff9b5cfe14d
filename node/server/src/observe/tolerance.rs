//! Decides which hardware failures the cluster's data would survive now. It performs no IO, and reports a failure
//! as survivable only with evidence.

use std::collections::BTreeMap;

use vaultaire_router::place::Redundancy;
use vaultaire_runtime::admin::{FailureTolerance, NodeInfo};
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::cluster::is_voter;
use vaultaire_runtime::health::code::Code;

#[derive(Debug, Default)]
pub struct Evidence<'check> {
    pub blobs: BlobCounts,
    pub shards: u32,
    /// The redundancy of objects that are newer than the last repair scan. `None`: no object can be stored.
    pub new_objects: Option<Redundancy>,
    /// The redundancy of the metadata. A backup counts as a copy in a cloud.
    pub metadata: Redundancy,
    /// Whether a backend that has failed still counts as reachable.
    pub has_doubtful_backend: bool,
    /// After a restore or a recovery, the metadata can name copies that no longer exist.
    pub is_unreconciled: bool,
    pub has_remotes: bool,
    pub problems: &'check [Problem],
}

/// The redundancy of every acknowledged change, without backups and the log mirror. Commits wait only for a
/// majority of the voters.
pub fn of_voters(nodes: &[NodeInfo]) -> Redundancy {
    let voters = Vec::from_iter(nodes.iter().filter(|node| is_voter(node)));

    let mut by_region = BTreeMap::<&str, usize>::new();
    for voter in voters.iter().filter(|voter| voter.error.is_empty()) {
        *by_region.entry(&voter.region).or_default() += 1;
    }

    let responding = by_region.values().sum();
    let has_majority_in_one_region = by_region.values().any(|count| count * 2 > voters.len());
    Redundancy {
        devices: responding,
        nodes: responding,
        regions: if has_majority_in_one_region { 1 } else { by_region.len() },
        is_in_cloud: false,
    }
}

impl Evidence<'_> {
    pub fn tolerance(&self) -> Vec<FailureTolerance> {
        let BlobCounts { by_disks, on_one_node, in_one_region, .. } = self.blobs;
        let mut site = self.of("site", in_one_region, |copies| copies.regions);
        if site.survives == Some(false) && self.has_remotes {
            site.survives = None;
            site.reason =
                "only replicated buckets do; see `vaultaire replication status`".to_owned();
        }

        vec![
            self.of("disk", by_disks[0] + by_disks[1], |copies| copies.devices),
            self.of("node", on_one_node, |copies| copies.nodes),
            site,
        ]
    }

    fn of(
        &self,
        failure: &str,
        exposed_blobs: u64,
        domains: fn(Redundancy) -> usize,
    ) -> FailureTolerance {
        let has = |code| self.problems.iter().any(|problem| problem.code == code);
        let is_exposed = |copies: Redundancy| !copies.is_in_cloud && domains(copies) <= 1;
        let needs_backup = domains(self.metadata) <= 1;

        let (survives, reason) =
            if [Code::ObjectsUnreadable, Code::ObjectsUnavailable, Code::CopiesDamaged]
                .into_iter()
                .any(has)
            {
                (Some(false), "some copies are already lost, damaged or unavailable".to_owned())
            } else if exposed_blobs > 0 {
                (Some(false), format!("{exposed_blobs} blob(s) depend on one {failure}"))
            } else if self.new_objects.is_some_and(is_exposed) {
                (Some(false), format!("new objects depend on one {failure}"))
            } else if is_exposed(self.metadata) {
                (Some(false), format!("the metadata depends on one {failure}"))
            } else if (needs_backup || self.metadata.nodes <= 1) && has(Code::SecretNotSaved) {
                (Some(false), "the recovery secret is not saved".to_owned())
            } else if self.is_unreconciled {
                (
                    None,
                    "the cluster was restored or recovered; run `vaultaire cluster reconcile`"
                        .to_owned(),
                )
            } else if needs_backup {
                (
                    None,
                    "only up to the last backup in a cloud; see `vaultaire backup list`".to_owned(),
                )
            } else if self.has_doubtful_backend {
                (None, "a backend fails".to_owned())
            } else if has(Code::CopiesMissing) {
                (None, "some copies are missing".to_owned())
            } else if has(Code::CopiesInRepair) {
                (None, "copies are being repaired".to_owned())
            } else if self.blobs.current_shards < self.shards {
                (None, "the copies are being counted".to_owned())
            } else {
                (Some(true), String::new())
            };
        FailureTolerance { failure: failure.to_owned(), survives, reason }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_runtime::admin::{MemberPhase, MemberRole};

    use super::*;

    #[test]
    fn metadata_is_only_where_commits_wait_for_it() {
        let redundancy = |voters: &[&str], others: &[&str]| {
            let node = |role: MemberRole, region: &str| NodeInfo {
                role: role.into(),
                phase: MemberPhase::Member.into(),
                region: region.to_owned(),
                ..NodeInfo::default()
            };
            let voters = voters.iter().map(|region| node(MemberRole::Voter, region));
            let others = others.iter().map(|region| node(MemberRole::Learner, region));

            let found = of_voters(&Vec::from_iter(voters.chain(others)));
            (found.nodes, found.regions)
        };

        assert_eq!(redundancy(&["a"], &["b"]), (1, 1));
        assert_eq!(redundancy(&["a", "a", "b"], &["c"]), (3, 1));
        assert_eq!(redundancy(&["a", "b", "c"], &[]), (3, 3));
    }

    #[test]
    fn only_a_current_scan_without_exposed_data_says_yes() {
        let two_nodes = Redundancy { devices: 2, nodes: 2, regions: 1, is_in_cloud: false };
        let mut evidence = Evidence {
            shards: 1,
            new_objects: Some(two_nodes),
            metadata: two_nodes,
            ..Evidence::default()
        };
        let answers = |evidence: &Evidence<'_>| {
            Vec::from_iter(evidence.tolerance().iter().map(|one| one.survives))
        };
        assert_eq!(answers(&evidence), [None, None, Some(false)]);

        evidence.blobs.current_shards = 1;
        assert_eq!(answers(&evidence), [Some(true), Some(true), Some(false)]);

        let problems = [Problem::new(Code::CopiesInRepair, "", "")];
        assert_eq!(
            answers(&Evidence { problems: &problems, ..evidence }),
            [None, None, Some(false)]
        );

        evidence.blobs.count(Redundancy { nodes: 1, ..two_nodes });
        assert_eq!(answers(&evidence), [Some(true), Some(false), Some(false)]);

        evidence.metadata = Redundancy { devices: 1, nodes: 1, ..two_nodes };
        assert_eq!(answers(&evidence), [Some(false); 3]);
    }
}
