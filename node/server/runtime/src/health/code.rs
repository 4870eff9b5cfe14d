//! The kinds of problems. The names are part of the API, and `deploy/alerts.yml` has a rule for each.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data or service is affected, or is about to be.
    Critical,
    Error,
    /// It does not change the exit code of `vaultaire info`.
    Warning,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

macro_rules! codes {
    ($($code:ident = $name:literal, $severity:ident, $next_step:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $($code,)*
        }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$code),*];

            pub fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            pub fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)* }
            }

            pub fn next_step(self) -> &'static str {
                match self { $(Self::$code => $next_step,)* }
            }
        }
    };
}

codes! {
    NoQuorum = "no_quorum", Critical,
        "Start the other voters, and check their peer ports. If they are permanently lost, see `vaultaire cluster recover --help`.";
    NodeUnreachable = "node_unreachable", Critical,
        "Restart the node, or check its network. If it is permanently lost, run `vaultaire cluster remove N --lost`.";
    NodeNotReady = "node_not_ready", Critical,
        "`/readyz` on its HTTP port shows the reason.";
    ClockWrong = "clock_wrong", Error,
        "Correct the wrong clock, and enable NTP.";
    TimeUnconfirmed = "time_unconfirmed", Error,
        "Correct the clock if it is wrong. If it is right, run `vaultaire cluster confirm-time` with today's date.";
    CertificateExpiring = "certificate_expiring", Critical,
        "Replace the certificate files; the node reloads them automatically.";
    DataDirFull = "data_dir_full", Critical,
        "Free space in the file system of its `data_dir`, or enlarge it.";
    DataDirMissing = "data_dir_missing", Critical,
        "Mount the file system of its `data_dir` again, and restart the node. If the files were deleted, restart it and follow its message: a member of a cluster must join again.";
    SecretFileDamaged = "secret_file_damaged", Critical,
        "Copy the recovery secret, or the same file of another node, to that path before the node restarts.";
    WritesRefused = "writes_refused", Critical,
        "Bring back failed disks or nodes, add others, or free space. `vaultaire info` shows what uses the space.";
    BackendFailed = "backend_failed", Error,
        "Repair the backend. If a disk is permanently lost, run `vaultaire backend remove NAME --lost`.";
    ReadsRefused = "reads_refused", Critical,
        "Allow the backend's key to read its data, restore the data that a lifecycle rule has archived, or raise the limit that is reached. `vaultaire verify` names the affected versions.";
    ProviderRuleHarmful = "provider_rule_harmful", Error,
        "Remove the rule at the provider, or limit it to another prefix. Then run `vaultaire verify`.";
    DiskFailing = "disk_failing", Error,
        "Replace the disk, as `vaultaire info` describes. If you have fixed the cause, run `vaultaire backend activate NAME`.";
    BackendFull = "backend_full", Error,
        "Add a disk to its tier, or free space. `vaultaire info` shows what uses the space.";
    DiskWithoutNode = "disk_without_node", Warning,
        "Join that machine again, or run `vaultaire backend remove NAME --lost`.";
    PathUnused = "path_unused", Warning,
        "Mount an empty disk at that path, or remove the path from the configuration. Then run `vaultaire setup` again, or restart a node that it did not set up.";
    ObjectsUnreadable = "objects_unreadable", Critical,
        "Do not erase any disk. After a restore, also of a cloud store, run `vaultaire cluster reconcile` first. `vaultaire verify` names the versions with corrupt or missing copies, and `vaultaire backend losses NAME` those on a lost backend. Recover or delete them (with `vaultaire site purge` if they are deleted versions), and run `vaultaire verify` again. A locked version cannot be deleted until its lock ends.";
    ObjectsUnavailable = "objects_unavailable", Critical,
        "Bring back the unreachable nodes or backends, and do not erase their disks.";
    CopiesMissing = "copies_missing", Error,
        "Start the node that is down, or add a node or a disk to the tier. A drain waits until then, or until the replication factor is lowered.";
    CopiesUnreachable = "copies_unreachable", Warning,
        "They are rebuilt after `repair.rebuild_after`. `vaultaire backend list` shows the unreachable disks.";
    CopiesInRepair = "copies_in_repair", Warning,
        "Repair replaces the affected copies. Until it has finished, do not remove or erase any disk.";
    CopiesDamaged = "copies_damaged", Error,
        "Make the other copies reachable and their tier writable; repair keeps retrying.";
    RetainedDataLost = "retained_data_lost", Error,
        "Bring back any failed disk. Otherwise accept the loss with `vaultaire backend remove NAME --lost`, or with `vaultaire backup release`, which gives up all retained data.";
    RepairFailing = "repair_failing", Warning,
        "The log of the node gives the cause with \"could not be moved\" or \"cannot be read\".";
    ScrubFailing = "scrub_failing", Warning,
        "Give the backend's key the permission to list its bucket, or fix the cause that `vaultaire info` shows.";
    ReplicasDiffer = "replicas_differ", Critical,
        "`vaultaire cluster compare` names the node to replace.";
    Maintenance = "maintenance", Warning,
        "`vaultaire backend maintenance 0s` ends the maintenance window.";
    DeletionsPaused = "deletions_paused", Warning,
        "`vaultaire info` shows the reason, and the command that ends the pause.";
    DeletionsHeld = "deletions_held", Warning,
        "If the deletions are intended, run `vaultaire backend allow-deletions`.";
    DeletionsFailing = "deletions_failing", Warning,
        "Give the backend's key the permission to delete, or fix the cause that `vaultaire info` shows.";
    BackupsFailing = "backups_failing", Warning,
        "`vaultaire backup list` on that node shows why its backups fail.";
    BackupOld = "backup_old", Warning,
        "Run `vaultaire backup list` on that node, and check `vaultaire backend list`.";
    BackupScheduleIgnored = "backup_schedule_ignored", Warning,
        "Give every node the same `[backup]` section, and restart the changed nodes. To end the schedule instead, reduce the section to `keep = \"0s\"` on every node.";
    LogMirrorMissing = "log_mirror_missing", Warning,
        "`vaultaire backup list` shows why no data disk accepts the log mirror.";
    SecretNotSaved = "secret_not_saved", Warning,
        "Run `vaultaire backup secret FILE` on a node, and keep the file away from the servers.";
    CloudBackupMissing = "cloud_backup_missing", Warning,
        "Run `vaultaire backup cloud on`, or accept the risk with `vaultaire backup cloud off`.";
    MetadataReplaced = "metadata_replaced", Warning,
        "Check its disk, and delete the directory that `vaultaire info` names.";
    ChangesLost = "changes_lost", Warning,
        "Repeat the revocations, legal holds, retentions and lifecycle changes of the period that `vaultaire info` names. Then run `vaultaire cluster reconcile`.";
    MovesSuspended = "moves_suspended", Error,
        "Fix the cause that the node's log gives with \"is suspended\", then run `vaultaire tier resume`.";
    MovesBlocked = "moves_blocked", Warning,
        "Give the tier the backends or the permission that `vaultaire info` names, or send the objects elsewhere with `vaultaire tier move`.";
    ErasureOverdue = "erasure_overdue", Error,
        "The node's log gives the cause with \"erasure is overdue\".";
    WatermarkBlocked = "watermark_blocked", Error,
        "`vaultaire info` gives the cause.";
    MigrationBlocked = "migration_blocked", Warning,
        "`vaultaire adopt status` names the bucket, the cause and the next step.";
    SourceBucketFailed = "source_bucket_failed", Error,
        "`vaultaire adopt status` gives the cause.";
    EventsWaiting = "events_waiting", Warning,
        "`vaultaire bucket webhook list` or `vaultaire analytics postgres list` shows when deliveries began to fail.";
    ExportFailing = "export_failing", Warning,
        "Fix the cause that `vaultaire analytics inventory list` or `vaultaire analytics postgres list` shows. The export is retried every 15 minutes.";
    SiteLags = "site_lags", Warning,
        "`vaultaire site status` shows the cause. Until it is fixed, revoked keys and permissions still work at that site.";
    SiteKeyLost = "site_key_lost", Error,
        "Join the sites again, as `vaultaire info` describes.";
    ExpirationWaits = "expiration_waits", Warning,
        "Fix the cause that `vaultaire info` shows. If this site is full, add capacity. If another site is permanently lost, run `vaultaire site remove NAME --force`.";
    LifecycleHeld = "lifecycle_held", Warning,
        "In that cluster, run `vaultaire bucket lifecycle preview BUCKET`, then `vaultaire bucket lifecycle confirm BUCKET`.";
    SitesDiffer = "sites_differ", Error,
        "Find the cause with `vaultaire site status`. If one site has lost old versions, run `vaultaire bucket replicate BUCKET --to SITE --existing` at the other.";
    SitesNotMirrored = "sites_not_mirrored", Warning,
        "Upgrade all sites. Then run `vaultaire site mirror --dry-run`, and repeat it without that flag.";
    DeletedBucketKept = "deleted_bucket_kept", Warning,
        "List them with `vaultaire site deleted`, then run `vaultaire site recover` or `vaultaire site purge`.";
    WritesBlocked = "writes_blocked", Warning,
        "Before clients return to that site, fail back, or run the `--cancel` command that `vaultaire site status` names there.";
    ReplicationBlocked = "replication_blocked", Warning,
        "`vaultaire replication status` shows the cause. Until it is fixed, do not rely on that copy.";
    ReplicationLags = "replication_lags", Warning,
        "`vaultaire replication status` shows the cause. Until it is fixed, pending changes exist only in this region.";
    ReplicationStuck = "replication_stuck", Warning,
        "`vaultaire replication status` shows the cause. Then use `vaultaire replication retry` or `vaultaire replication allow-deletions`.";
    ReplicationSkipped = "replication_skipped", Warning,
        "`vaultaire replication status` shows how to close the gap. To accept it, use `vaultaire replication acknowledge`.";
    FailbackBlocked = "failback_blocked", Error,
        "`vaultaire info` names the other region.";
    KeyUnusable = "key_unusable", Critical,
        "Fix the key manager, or supply a new token with `vaultaire encryption key set-manager`.";
    NamedKeyMissing = "named_key_missing", Warning,
        "Run `vaultaire encryption key create NAME` at this site, or delete the key at the others.";
    KeyTokenExpiring = "key_token_expiring", Warning,
        "Supply a periodic token with `vaultaire encryption key set-manager`.";
    QuotaNearlyUsed = "quota_nearly_used", Warning,
        "Review or raise them with `vaultaire bucket quota` and `vaultaire user quota`.";
    Configuration = "configuration", Warning,
        "`vaultaire info` describes the setting.";
    CheckFailed = "check_failed", Warning,
        "Run `vaultaire info` again, and check the node's log.";
    Other = "other", Error,
        "`vaultaire info` describes the problem.";
}

impl Code {
    pub fn parse(name: &str) -> Self {
        Self::ALL.iter().copied().find(|code| code.name() == name).unwrap_or(Self::Other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_an_alert_and_is_in_the_manual() {
        let alerts = include_str!("../../../../../deploy/alerts.yml");
        let manual = include_str!("../../../../../deploy/manual/operations/monitoring.md");

        for code in Code::ALL {
            assert!(alerts.split(['"', '|']).any(|word| word == code.name()), "{code:?}");
            assert!(
                manual.contains(&format!("| `{}` | {} |", code.name(), code.severity().name())),
                "{code:?}"
            );
        }
    }
}
