//! The advice in error messages for a node that cannot start, in one place because wrong advice loses data.
//! The data directory also holds keys, the identity and often object data, so no advice may say to remove or
//! to empty it.

/// For a node that may be the only one with this data.
pub const RESTORE: &str = "do not delete anything: run `vaultaire cluster restore` with this \
    node's --config or --data-dir, which uses the backups on its backends";

/// Only if the other voters have all data. A node can only join with an unused data directory.
pub const REJOIN: &str = "remove it with `vaultaire cluster remove NODE --keep-disks --wait` on \
    another node, then join it again with a new directory for `data_dir`; its disks keep their data";

/// Where it is not known whether the cluster has other voters.
pub const RESTORE_OR_REJOIN: &str = "do not delete anything. If other nodes still serve, run \
    `vaultaire cluster remove NODE --keep-disks --wait` on one of them, and join this node again \
    with a new directory for `data_dir`. If one is intact but has no quorum, preview \
    `vaultaire cluster recover` there, which says how to check whether the backups are newer. \
    Otherwise run `vaultaire cluster restore` with this node's --config or --data-dir";

/// For an operator who is about to restore. Neither procedure always has the newer metadata.
pub const COMPARE_WITH_RECOVERY: &str = "If a node is intact but has no quorum, first preview \
    `vaultaire cluster recover` there, which says how to compare the two: that node usually has \
    newer metadata than the backups, but not if it was down or behind";

/// For a node that has changes which the others lack, after machines were rolled back to an earlier moment.
/// It may be the only one with the newest acknowledged writes, so nobody but an operator can decide.
pub const AHEAD: &str = "nothing was changed in this directory. To keep this node's data, stop \
    all other nodes and run `vaultaire cluster recover` here. To keep the other nodes' data, \
    remove this node with `vaultaire cluster remove NODE --keep-disks` and join it again with a new \
    directory for `data_dir`; keep the old one until you know that nothing is missing";

/// For a node that the cluster has removed.
pub const JOIN_ANEW: &str = "to use this machine again, join it as a new node, with a new \
    directory for `data_dir`. If it was removed with --keep-disks, keep its disks and their data; \
    otherwise use new directories for the disks too";

/// For a node that was left out of a disaster recovery. The data on its disks is reused.
pub const JOIN_AFTER_SUCCESSION: &str = "to use this machine again, join it as a new node, \
    with a new directory for `data_dir`; its disks keep their data";

/// For a clone of a node that is also running.
pub const CLONED: &str = "do not remove that node. To move it here, stop it there and copy its \
    directories again; to add a node, join this machine with new directories for `data_dir` and \
    for its disks";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_advice_costs_data() {
        for advice in [
            RESTORE,
            REJOIN,
            RESTORE_OR_REJOIN,
            COMPARE_WITH_RECOVERY,
            AHEAD,
            JOIN_ANEW,
            JOIN_AFTER_SUCCESSION,
            CLONED,
        ] {
            for deadly in ["empty", "remove this node's data directory", "delete the"] {
                assert!(!advice.contains(deadly), "{advice}");
            }
        }
        assert!(!RESTORE.contains("rejoin"), "a sole voter has nobody to rejoin");
    }
}
