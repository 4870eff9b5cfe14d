# Alerts for Prometheus, which scrapes `/metrics` on the HTTP port of every node as the job `vaultaire`.
# Keep every expression on one line. `vaultaire info` and `vaultaire backend list` give details of each alert.
# One Prometheus may scrape several clusters: the labels cluster, job, namespace and service keep them apart.
groups:
  - name: vaultaire
    rules:
      - alert: VaultaireNodeDown
        expr: up{job="vaultaire"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down"
          action: "Restart the node. If it is permanently lost, run `vaultaire cluster remove N --lost` to re-replicate its data."
      - alert: VaultaireNodeNotReady
        expr: vaultaire_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not ready to serve requests"
          action: "`/readyz` on its HTTP port shows the reason."
      - alert: VaultaireGroupWithoutLeader
        expr: sum by (cluster, job, namespace, service, group) (vaultaire_raft_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Raft group {{ $labels.group }} has no leader, and its objects are unavailable"
          action: "Restore the quorum: more than half of the voters must be running and reach each other's peer ports."
      - alert: VaultaireCertificateExpires
        expr: 0 < vaultaire_certificate_expires_timestamp_seconds < time() + 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week"
          action: "Replace the certificate files; the node reloads them automatically. `vaultaire info` shows their paths."
      - alert: VaultaireBackupOld
        expr: time() - vaultaire_last_backup_timestamp_seconds > ignoring (backend) group_left () 2 * vaultaire_backup_every_seconds
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.backend }} has no recent backup"
          action: "Run `vaultaire backup list` on that node, and check the backend's status in `vaultaire backend list`."
      - alert: VaultaireRestorableTimeOld
        expr: time() - vaultaire_restorable_timestamp_seconds > vaultaire_restorable_lag_limit_seconds
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A restore from backend {{ $labels.backend }} would lose recent changes"
          action: "`vaultaire backup list` on {{ $labels.instance }} shows why its backups fail."
      - alert: VaultaireLogMirrorMissing
        expr: vaultaire_log_mirror_missing == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The latest metadata of {{ $labels.instance }} has a single copy"
          action: "`vaultaire backup list` shows why no data disk accepts the log mirror."
      - alert: VaultaireRecoverySecretNotSaved
        expr: max by (cluster, job, namespace, service) (vaultaire_recovery_secret_unsaved) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The recovery secret is not saved"
          action: "Run `vaultaire backup secret FILE` on a node, and keep the file away from the servers."
      - alert: VaultaireBackendUnwell
        expr: min by (cluster, job, namespace, service, backend) (vaultaire_backend_well) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.backend }} is unhealthy"
          action: "`vaultaire backend list` shows the problem and the remedy."
      - alert: VaultaireDiskFills
        expr: predict_linear(vaultaire_backend_free_bytes[6h], 3 * 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Backend {{ $labels.backend }} will be full within three days"
          action: "Add a node with a disk of that name, or move objects to another tier."
      - alert: VaultaireTimeUnconfirmed
        expr: vaultaire_time_held > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is far ahead of the last change, and is unconfirmed"
          action: "Correct the clock if it is wrong. If it is right, run `vaultaire cluster confirm-time` with today's date."
      - alert: VaultaireDataDirFills
        expr: 0 < vaultaire_data_dir_free_bytes < 0.1 * vaultaire_data_dir_total_bytes
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is low on space for its journal and metadata, and stops when the disk is full"
          action: "Free space in the file system of its `data_dir`, or enlarge it."
      - alert: VaultaireCopiesMissing
        expr: vaultaire_blobs_short_of_copies > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} blobs have fewer copies than their replication factor"
          action: "Start the node that is down, or add a node or a disk to the tier."
      - alert: VaultaireObjectsUnreadable
        expr: vaultaire_unreadable_blobs > 0
        labels: { severity: critical }
        annotations:
          summary: "The last copy of {{ $value }} blobs was on a lost backend"
          action: "`vaultaire backend losses` lists them. If the disk still exists, do not erase it."
      - alert: VaultaireReplicasDiffer
        expr: vaultaire_differing_groups > 0
        labels: { severity: critical }
        annotations:
          summary: "Metadata differs between nodes"
          action: "`vaultaire cluster compare` names the node to replace."
      - alert: VaultaireDeletionsHeld
        expr: vaultaire_gc_held == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The mass-deletion guard blocks deletions on backend {{ $labels.backend }}"
          action: "If the deletions are intended, run `vaultaire backend allow-deletions`."
      - alert: VaultaireOwnedBucketHeld
        expr: vaultaire_owned_buckets_held > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A bucket migration is blocked, for example by an out-of-band write to the source bucket"
          action: "`vaultaire adopt status` names the bucket, the cause and the next step."
      - alert: VaultaireRequestsFail
        expr: sum by (cluster, job, namespace, service) (rate(vaultaire_s3_requests_total{status=~"5.."}[5m])) / sum by (cluster, job, namespace, service) (rate(vaultaire_s3_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests fail with a server error"
          action: "Check the nodes' logs for the cause of each error."
      - alert: VaultaireEventsNotTaken
        expr: vaultaire_events_waiting > 1000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Webhook {{ $labels.webhook }} has {{ $value }} undelivered events"
          action: "`vaultaire webhook list` shows when deliveries began to fail, and the nodes' logs show why. For a database, use `vaultaire postgres list`."
      - alert: VaultaireSiteLags
        expr: max by (cluster, job, namespace, service, site) (vaultaire_site_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Site {{ $labels.site }} lacks changes of identities or bucket settings from {{ $value | humanizeDuration }} ago"
          action: "`vaultaire site status` shows the cause. Until it is fixed, revoked keys and permissions still work at that site."
      - alert: VaultaireReplicationLags
        expr: max by (cluster, job, namespace, service, bucket, remote) (vaultaire_replication_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Replication of bucket {{ $labels.bucket }} to {{ $labels.remote }} lags by {{ $value | humanizeDuration }}"
          action: "`vaultaire replication status` shows the cause. Replication resumes automatically once it is fixed; until then, pending changes exist only in this region."
      - alert: VaultaireReplicationStuck
        expr: sum by (cluster, job, namespace, service, bucket, remote) (vaultaire_replication_failed + vaultaire_replication_held) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} versions of bucket {{ $labels.bucket }} cannot be replicated to {{ $labels.remote }}"
          action: "`vaultaire replication status` shows the cause. `vaultaire replication retry {{ $labels.bucket }}` resends failed versions. If the deletions are intended, `vaultaire replication allow-deletions {{ $labels.bucket }}` sends the blocked delete markers."
      - alert: VaultaireReplicationBlocked
        expr: max by (cluster, job, namespace, service, bucket, remote) (vaultaire_replication_blocked) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The destination of bucket {{ $labels.bucket }} in {{ $labels.remote }} is unreachable, missing or refuses replicas"
          action: "`vaultaire replication status` shows the cause. Until it is fixed, do not rely on that copy, even if no changes are pending."
      - alert: VaultaireReplicationSkipped
        expr: sum by (cluster, job, namespace, service, bucket, remote) (vaultaire_replication_skipped) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} versions of bucket {{ $labels.bucket }} were not queued for {{ $labels.remote }}"
          action: "`vaultaire replication status` shows the command that replicates them. If they are not needed there, run `vaultaire replication acknowledge {{ $labels.bucket }}`."
      - alert: VaultaireMovesParked
        expr: sum by (cluster, job, namespace, service) (vaultaire_tier_moves_parked) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} moves between tiers are suspended after repeated failures"
          action: "The objects remain in their current tier. `vaultaire info` names the nodes whose logs give the cause. Fix it, then run `vaultaire tier resume`."
      - alert: VaultaireErasureOverdue
        expr: sum by (cluster, job, namespace, service) (vaultaire_pack_erasures_overdue) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} packs retain deleted data longer than their buckets allow"
          action: "`vaultaire info` names the nodes whose logs give the cause. Resume moves and deletions, repair the backend, or move the remaining objects to another tier."
      - alert: VaultaireUnusualSpend
        expr: sum by (cluster, job, namespace, service) (vaultaire_store_spend_last_hour_dollars) > max by (cluster, job, namespace, service) (vaultaire_store_spend_threshold_dollars)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Cloud backends cost {{ $value | humanize }} dollars in the last hour, more than on an average day"
          action: "`vaultaire savings --stores` shows the tier and the kind of charge. Move frequently read objects back with `vaultaire tier move`, or stop moves with `vaultaire tier pause`."
      - alert: VaultaireKeyUnusable
        expr: vaultaire_named_keys_unusable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot read or write the objects of {{ $value }} named keys"
          action: "`vaultaire info` names the keys, with the key manager's reason. Fix the manager, or supply a new token with `vaultaire encryption key set-manager`."
      - alert: VaultaireKeyTokenExpiring
        expr: max by (cluster, job, namespace, service) (vaultaire_key_manager_tokens_expiring) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The tokens of {{ $value }} named keys cannot be renewed"
          action: "`vaultaire encryption key list` says why. Supply a periodic token with `vaultaire encryption key set-manager`."
      - alert: VaultaireQuotaNearlyUsed
        expr: vaultaire_quotas_nearly_used > 0
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} quotas are at least 80% used"
          action: "Review or raise them with `vaultaire bucket quota` and `vaultaire user quota`."
