# Alerts for Prometheus, which scrapes `/metrics` on the HTTP port of every node as the job `vaultaire`.
# Every node exports the cluster's problems as `vaultaire_problem`, and `vaultaire info` gives their details. A problem
# whose `cause` is another problem raises no alert. Keep every expression on one line.
# One Prometheus may scrape several clusters: the labels cluster, job, namespace and service keep them apart.
groups:
  - name: vaultaire
    rules:
      - alert: VaultaireGroupWithoutLeader
        # A node that is cut off from the majority raises only VaultaireNodeDown.
        expr: max by (cluster, job, namespace, service) ((vaultaire_problem{code="no_quorum", cause=""} unless on (cluster, job, namespace, service) vaultaire_problem{code="node_unreachable", cause=""}) or sum by (cluster, job, namespace, service, group) (vaultaire_raft_leader) == 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no quorum, and its objects are unavailable"
          action: "Start the other voters, and check their peer ports. If they are permanently lost, see `vaultaire cluster recover --help`."
      - alert: VaultaireNodeDown
        # Without another node, only Prometheus can notice.
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="node_unreachable", cause=""}) or (label_replace(up{job="vaultaire"} == 0, "subject", "$1", "instance", "(.*)") unless on (cluster, job, namespace, service) vaultaire_problem{code="node_unreachable"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.subject }} is down or unreachable"
          action: "Restart the node, or check its network. If it is permanently lost, run `vaultaire cluster remove N --lost`."
      - alert: VaultaireNodeNotReady
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="node_not_ready", cause=""})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.subject }} is not ready to serve requests"
          action: "`/readyz` on its HTTP port shows the reason."
      - alert: VaultaireClockWrong
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="clock_wrong", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.subject }} differs from those of the other nodes"
          action: "Correct the wrong clock, and enable NTP."
      - alert: VaultaireTimeUnconfirmed
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="time_unconfirmed", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.subject }} is far ahead of the last change"
          action: "Correct the clock if it is wrong. If it is right, run `vaultaire cluster confirm-time` with today's date."
      - alert: VaultaireCertificateExpires
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="certificate_expiring", cause=""})
        labels: { severity: critical }
        annotations:
          summary: "A certificate of {{ $labels.subject }} expires soon, or cannot be loaded"
          action: "Replace the certificate files; the node reloads them automatically."
      - alert: VaultaireDataDirFills
        # The second condition gives earlier notice.
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="data_dir_full", cause=""}) or (label_replace(0 < vaultaire_data_dir_free_bytes < 0.1 * vaultaire_data_dir_total_bytes, "subject", "$1", "instance", "(.*)") unless on (cluster, job, namespace, service) vaultaire_problem{code="data_dir_full"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.subject }} is low on space for its metadata, and stops when the disk is full"
          action: "Free space in the file system of its `data_dir`, or enlarge it."
      - alert: VaultaireDataDirMissing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="data_dir_missing", cause=""})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The metadata of {{ $labels.subject }} would not survive a restart"
          action: "Mount the file system of its `data_dir` again, and restart the node. If the files were deleted, restart it and follow its message: a member of a cluster must join again."
      - alert: VaultaireSecretFileDamaged
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="secret_file_damaged", cause=""})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The `secrets.key` of {{ $labels.subject }} is missing or has changed, so the node would not start again"
          action: "Copy the recovery secret, or the same file of another node, to that path before the node restarts."
      - alert: VaultaireWritesRefused
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="writes_refused", cause=""})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "New objects cannot be stored"
          action: "Bring back failed disks or nodes, add others, or free space. `vaultaire info` shows what uses the space."
      - alert: VaultaireBackendUnwell
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="backend_failed", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.subject }} has failed"
          action: "Repair the backend. If a disk is permanently lost, run `vaultaire backend remove NAME --lost`."
      - alert: VaultaireReadsRefused
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="reads_refused", cause=""})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Backend {{ $labels.subject }} refuses to return stored data"
          action: "Allow the backend's key to read its data, restore the data that a lifecycle rule has archived, or raise the limit that is reached. `vaultaire verify` names the affected versions."
      - alert: VaultaireProviderRuleHarmful
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="provider_rule_harmful", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A lifecycle rule at the provider expires or archives the data of backend {{ $labels.subject }}"
          action: "Remove the rule at the provider, or limit it to another prefix. Then run `vaultaire verify`."
      - alert: VaultaireDiskFailing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="disk_failing", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Disk {{ $labels.subject }} does not keep data intact"
          action: "Replace the disk, as `vaultaire info` describes. If you have fixed the cause, run `vaultaire backend activate NAME`."
      - alert: VaultaireBackendFull
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="backend_full", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.subject }} is nearly full"
          action: "Add a disk to its tier, or free space. `vaultaire info` shows what uses the space."
      - alert: VaultaireDiskWithoutNode
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="disk_without_node", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The node of disk {{ $labels.subject }} was removed"
          action: "Join that machine again, or run `vaultaire backend remove NAME --lost`."
      - alert: VaultairePathUnused
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="path_unused", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The configured path {{ $labels.subject }} is not used"
          action: "Mount an empty disk at that path, or remove the path from the configuration. Then run `vaultaire setup` again, or restart a node that it did not set up."
      - alert: VaultaireObjectsUnreadable
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="objects_unreadable", cause=""})
        labels: { severity: critical }
        annotations:
          summary: "Objects have no intact copy"
          action: "Do not erase any disk. After a restore, run `vaultaire cluster reconcile` first. `vaultaire verify` names the versions with corrupt or missing copies, and `vaultaire backend losses NAME` those on a lost backend. Recover or delete them (with `vaultaire site purge` if they are deleted versions), and run `vaultaire verify` again. A locked version cannot be deleted until its lock ends."
      - alert: VaultaireObjectsUnavailable
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="objects_unavailable", cause=""})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Objects have no reachable copy"
          action: "Bring back the unreachable nodes or backends, and do not erase their disks."
      - alert: VaultaireCopiesMissing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code=~"copies_missing|copies_unreachable|copies_in_repair", cause=""})
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Objects have fewer copies than their replication factor"
          action: "Start the node that is down, or add a node or a disk to the tier. A drain waits until then, or until the replication factor is lowered."
      - alert: VaultaireCopiesDamaged
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="copies_damaged", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Corrupt or missing copies cannot be replaced"
          action: "Make the other copies reachable and their tier writable; repair keeps retrying."
      - alert: VaultaireRetainedDataLost
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="retained_data_lost", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Deleted data that backups retain has no intact copy"
          action: "Bring back any failed disk. Otherwise accept the loss with `vaultaire backend remove NAME --lost`, or with `vaultaire backup release`, which gives up all retained data."
      - alert: VaultaireRepairFailing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="repair_failing", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Repair fails repeatedly"
          action: "The log of the node gives the cause with \"could not be moved\" or \"cannot be read\"."
      - alert: VaultaireScrubFailing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="scrub_failing", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The data on backend {{ $labels.subject }} cannot be checked"
          action: "Give the backend's key the permission to list its bucket, or fix the cause that `vaultaire info` shows."
      - alert: VaultaireReplicasDiffer
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="replicas_differ", cause=""})
        labels: { severity: critical }
        annotations:
          summary: "Metadata differs between nodes"
          action: "`vaultaire cluster compare` names the node to replace."
      - alert: VaultaireMaintenance
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="maintenance", cause=""})
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "A maintenance window postpones rebuilds"
          action: "`vaultaire backend maintenance 0s` ends the maintenance window."
      - alert: VaultaireDeletionsPaused
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="deletions_paused", cause=""})
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Garbage collection is paused"
          action: "`vaultaire info` shows the reason, and the command that ends the pause."
      - alert: VaultaireDeletionsFailing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="deletions_failing", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Deleted data stays stored on backend {{ $labels.subject }}"
          action: "Give the backend's key the permission to delete, or fix the cause that `vaultaire info` shows."
      - alert: VaultaireDeletionsHeld
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="deletions_held", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The mass-deletion guard blocks deletions"
          action: "If the deletions are intended, run `vaultaire backend allow-deletions`."
      - alert: VaultaireRestorableTimeOld
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="backups_failing", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A restore from backend {{ $labels.subject }} would lose recent changes"
          action: "`vaultaire backup list` on that node shows why its backups fail."
      - alert: VaultaireBackupOld
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="backup_old", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.subject }} has no recent full backup"
          action: "Run `vaultaire backup list` on that node, and check `vaultaire backend list`."
      - alert: VaultaireBackupScheduleIgnored
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="backup_schedule_ignored", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Scheduled backups have stopped, or depend on which node leads"
          action: "Give every node the same `[backup]` section, and restart the changed nodes. To end the schedule instead, reduce the section to `keep = \"0s\"` on every node."
      - alert: VaultaireLogMirrorMissing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="log_mirror_missing", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The latest metadata of {{ $labels.subject }} has a single copy"
          action: "`vaultaire backup list` shows why no data disk accepts the log mirror."
      - alert: VaultaireRecoverySecretNotSaved
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="secret_not_saved", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The recovery secret is not saved"
          action: "Run `vaultaire backup secret FILE` on a node, and keep the file away from the servers."
      - alert: VaultaireCloudBackupMissing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="cloud_backup_missing", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cloud tiers have no backup of the metadata"
          action: "Run `vaultaire backup cloud on`, or accept the risk with `vaultaire backup cloud off`."
      - alert: VaultaireMetadataReplaced
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="metadata_replaced", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The metadata of {{ $labels.subject }} was repaired or restored"
          action: "Check its disk, and delete the directory that `vaultaire info` names."
      - alert: VaultaireChangesLost
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="changes_lost", cause=""})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A backup on {{ $labels.subject }} has changes that a quorum recovery has lost"
          action: "Repeat the revocations, legal holds, retentions and lifecycle changes of the period that `vaultaire info` names. Then run `vaultaire cluster reconcile`."
      - alert: VaultaireMovesParked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="moves_suspended", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Moves between tiers are suspended after repeated failures"
          action: "Fix the cause that the node's log gives with \"is suspended\", then run `vaultaire tier resume`."
      - alert: VaultaireMovesBlocked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="moves_blocked", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Objects cannot move to tier {{ $labels.subject }}"
          action: "Give the tier the backends or the permission that `vaultaire info` names, or send the objects elsewhere with `vaultaire tier move`."
      - alert: VaultaireErasureOverdue
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="erasure_overdue", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Packs retain deleted data longer than their buckets allow"
          action: "The node's log gives the cause with \"erasure is overdue\"."
      - alert: VaultaireWatermarkBlocked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="watermark_blocked", cause=""})
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Tier {{ $labels.subject }} stays above its watermark"
          action: "`vaultaire info` gives the cause."
      - alert: VaultaireOwnedBucketHeld
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="migration_blocked", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A bucket migration is blocked"
          action: "`vaultaire adopt status` names the bucket, the cause and the next step."
      - alert: VaultaireSourceBucketFailed
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="source_bucket_failed", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The source of an adopted bucket fails"
          action: "`vaultaire adopt status` gives the cause."
      - alert: VaultaireEventsNotTaken
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="events_waiting", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Webhook {{ $labels.subject }} has many or old undelivered events"
          action: "`vaultaire bucket webhook list` or `vaultaire analytics postgres list` shows when deliveries began to fail."
      - alert: VaultaireExportFailing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="export_failing", cause=""})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The nightly export of {{ $labels.subject }} fails"
          action: "Fix the cause that `vaultaire analytics inventory list` or `vaultaire analytics postgres list` shows. The export is retried every 15 minutes."
      - alert: VaultaireSiteLags
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="site_lags", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Site {{ $labels.subject }} lacks changes of identities or bucket settings"
          action: "`vaultaire site status` shows the cause. Until it is fixed, revoked keys and permissions still work at that site."
      - alert: VaultaireSiteKeyLost
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="site_key_lost", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Site replication has lost its key"
          action: "Join the sites again, as `vaultaire info` describes."
      - alert: VaultaireExpirationWaits
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="expiration_waits", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Lifecycle expiration waits for another site: {{ $labels.subject }}"
          action: "Fix the cause that `vaultaire info` shows. If this site is full, add capacity. If another site is permanently lost, run `vaultaire site remove NAME --force`."
      - alert: VaultaireLifecycleHeld
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="lifecycle_held", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The lifecycle rules of a bucket need confirmation: {{ $labels.subject }}"
          action: "In that cluster, run `vaultaire bucket lifecycle preview BUCKET`, then `vaultaire bucket lifecycle confirm BUCKET`."
      - alert: VaultaireSitesDiffer
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="sites_differ", cause=""})
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "Two sites have different versions, and repair has not corrected that: {{ $labels.subject }}"
          action: "Find the cause with `vaultaire site status`. If one site has lost old versions, run `vaultaire bucket replicate BUCKET --to SITE --existing` at the other."
      - alert: VaultaireSitesNotMirrored
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="sites_not_mirrored", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Deletions by version ID and expirations do not replicate between the sites: {{ $labels.subject }}"
          action: "Upgrade all sites. Then run `vaultaire site mirror --dry-run`, and repeat it without that flag."
      - alert: VaultaireDeletedBucketKept
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="deleted_bucket_kept", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A bucket that another site has deleted still has versions at this site: {{ $labels.subject }}"
          action: "List them with `vaultaire site deleted`, then run `vaultaire site recover` or `vaultaire site purge`."
      - alert: VaultaireWritesBlocked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="writes_blocked", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A switchover blocks writes to a site, or to a bucket that sites share: {{ $labels.subject }}"
          action: "Before clients return to that site, fail back, or run the `--cancel` command that `vaultaire site status` names there."
      - alert: VaultaireReplicationBlocked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="replication_blocked", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Remote {{ $labels.subject }} is unreachable, lacks a bucket or refuses replicas"
          action: "`vaultaire replication status` shows the cause. Until it is fixed, do not rely on that copy."
      - alert: VaultaireReplicationLags
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="replication_lags", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Replication to {{ $labels.subject }} lags"
          action: "`vaultaire replication status` shows the cause. Until it is fixed, pending changes exist only in this region."
      - alert: VaultaireReplicationStuck
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="replication_stuck", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Versions cannot be replicated to {{ $labels.subject }}"
          action: "`vaultaire replication status` shows the cause. Then use `vaultaire replication retry` or `vaultaire replication allow-deletions`."
      - alert: VaultaireReplicationSkipped
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="replication_skipped", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Replication to {{ $labels.subject }} has skipped versions, or a restore has lost writes"
          action: "`vaultaire replication status` shows how to close the gap. To accept it, use `vaultaire replication acknowledge`."
      - alert: VaultaireFailbackBlocked
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="failback_blocked", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "This region cannot confirm that it has caught up"
          action: "`vaultaire info` names the other region."
      - alert: VaultaireKeyUnusable
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="key_unusable", cause=""})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The objects of named keys cannot be read or written"
          action: "Fix the key manager, or supply a new token with `vaultaire encryption key set-manager`."
      - alert: VaultaireNamedKeyMissing
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="named_key_missing", cause=""})
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "This site lacks the encryption key {{ $labels.subject }} of another site"
          action: "Run `vaultaire encryption key create NAME` at this site, or delete the key at the others."
      - alert: VaultaireKeyTokenExpiring
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="key_token_expiring", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The tokens of named keys cannot be renewed"
          action: "Supply a periodic token with `vaultaire encryption key set-manager`."
      - alert: VaultaireQuotaNearlyUsed
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="quota_nearly_used", cause=""})
        labels: { severity: info }
        annotations:
          summary: "Quotas are at least 80% used"
          action: "Review or raise them with `vaultaire bucket quota` and `vaultaire user quota`."
      - alert: VaultaireConfiguration
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="configuration", cause=""})
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "The configuration of {{ $labels.subject }} needs attention"
          action: "`vaultaire info` describes the setting."
      - alert: VaultaireCheckFailed
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="check_failed", cause=""})
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The health of {{ $labels.subject }} cannot be checked"
          action: "Run `vaultaire info` again, and check the node's log."
      - alert: VaultaireOtherProblem
        expr: max by (cluster, job, namespace, service, subject) (vaultaire_problem{code="other", cause=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.subject }} runs another release, and reports a problem"
          action: "`vaultaire info` describes the problem."
      # These rules need the history of a metric, or its sum over all nodes.
      - alert: VaultaireDiskFills
        expr: min by (cluster, job, namespace, service, backend) (predict_linear(vaultaire_backend_free_bytes[6h], 3 * 86400) and vaultaire_backend_well == 1) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.backend }} will be full within three days"
          action: "Add a disk or a node to its tier, or move objects to another tier."
      - alert: VaultaireRequestsFail
        expr: sum by (cluster, job, namespace, service) (rate(vaultaire_s3_requests_total{status=~"5.."}[5m])) / sum by (cluster, job, namespace, service) (rate(vaultaire_s3_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests fail with a server error"
          action: "Check the nodes' logs for the cause of each error."
      - alert: VaultaireUnusualSpend
        expr: sum by (cluster, job, namespace, service) (vaultaire_store_spend_last_hour_dollars) > max by (cluster, job, namespace, service) (vaultaire_store_spend_threshold_dollars)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Cloud backends cost {{ $value | humanize }} dollars in the last hour, more than on an average day"
          action: "`vaultaire costs savings --stores` shows the tier and the kind of charge. Move frequently read objects back with `vaultaire tier move`, or stop moves with `vaultaire tier pause`."
