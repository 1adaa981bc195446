# Alerts on the daemon's metrics (`metrics.listen` in the inventory). Each alert has a page in runbooks/alerts/.
groups:
  - name: quorate
    rules:
      - alert: QuorateDaemonSilent
        expr: >-
          absent(quorate_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus gets no metrics from the Quorate daemon"
          description: "Prometheus has got no metrics from Quorate for 5 minutes. If the daemon is down, it takes no backups and cannot restore."
          runbook: runbooks/alerts/QuorateDaemonSilent.md
      - alert: QuorateSnapshotTooOld
        expr: >-
          time() - quorate_snapshot_last_success_timestamp_seconds > 2 *
          quorate_schedule_expected_interval_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has no recent backup"
          description: "The newest usable backup of {{ $labels.cluster }} is older than two backup intervals, or there is none."
          runbook: runbooks/alerts/QuorateSnapshotTooOld.md
      - alert: QuorateSnapshotUnverified
        expr: >-
          time() - quorate_snapshot_last_verified_timestamp_seconds > 4 *
          quorate_schedule_expected_interval_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has no recent backup without findings"
          description: "For four backup intervals, {{ $labels.cluster }} has had only degraded or suspect backups, or none."
          runbook: runbooks/alerts/QuorateSnapshotUnverified.md
      - alert: QuorateSnapshotSuspect
        expr: >-
          quorate_snapshot_suspect_since_success > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} is suspect"
          description: "It has a lower revision or far fewer keys than the newest usable backup. The cluster may have lost its data."
          runbook: runbooks/alerts/QuorateSnapshotSuspect.md
      - alert: QuorateSnapshotNotBelieved
        expr: >-
          quorate_snapshots{state=~"damaged|doubted|quarantined"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has backups that are {{ $labels.state }}"
          description: "Quorate does not use {{ $value }} of the backups of {{ $labels.cluster }}, because they are {{ $labels.state }}."
          runbook: runbooks/alerts/QuorateSnapshotNotBelieved.md
      - alert: QuorateBackupFailed
        expr: >-
          quorate_snapshot_last_attempt_timestamp_seconds > quorate_snapshot_last_success_timestamp_seconds
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.cluster }} failed or is not usable"
          description: "The earlier backups are not affected. `quorate operations ls --kind backup` names the last one."
          runbook: runbooks/alerts/QuorateBackupFailed.md
      - alert: QuorateBackupNearQuota
        expr: >-
          quorate_snapshot_near_quota == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The last backup of {{ $labels.cluster }} was ended, because etcd is near its quota"
          description: "Make room with `quorate maintain {{ $labels.cluster }}`, or raise the quota with `quorate set-flags`. Also free space in the daemon's state directory."
          runbook: runbooks/alerts/QuorateBackupNearQuota.md
      - alert: QuorateCannotBackUp
        expr: >-
          quorate_backup_possible == 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The daemon cannot take a backup of {{ $labels.cluster }}"
          description: "No backup of {{ $labels.cluster }} has been possible for 15 minutes. `curl {{ $labels.instance }}/readyz` prints the reason."
          runbook: runbooks/alerts/QuorateCannotBackUp.md
      - alert: QuorateStateDiskLow
        expr: >-
          quorate_state_free_bytes < 256 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of Quorate's state directory is nearly full"
          description: "Only {{ $value | humanize1024 }}B are free on {{ $labels.instance }}. When the disk is full, no backup and no restore can start."
          runbook: runbooks/alerts/QuorateStateDiskLow.md
      - alert: QuorateRPOBreached
        expr: >-
          quorate_rpo_current_seconds{bound="most"} > ignoring (bound) quorate_rpo_objective_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A restore of {{ $labels.cluster }} could lose more than its objective allows"
          description: "A restore of {{ $labels.cluster }} now could lose {{ $value | humanizeDuration }} of writes. That is more than objectives.rpo."
          runbook: runbooks/alerts/QuorateRPOBreached.md
      - alert: QuorateLogBehind
        expr: >-
          time() - quorate_log_complete_timestamp_seconds > quorate_log_expected_interval_seconds + 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The change log of {{ $labels.cluster }} is behind"
          description: "The store lacks recent writes of {{ $labels.cluster }}. `quorate inspect {{ $labels.cluster }}` says why."
          runbook: runbooks/alerts/QuorateLogBehind.md
      - alert: QuorateLogGap
        expr: >-
          quorate_log_gap_open == 1 or time() - (quorate_log_last_gap_timestamp_seconds > 0) < 3600
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "The change log of {{ $labels.cluster }} has a gap"
          description: "The moments inside the gap cannot be restored. `quorate inspect {{ $labels.cluster }}` names the cause."
          runbook: runbooks/alerts/QuorateLogGap.md
      - alert: QuorateLogNotOffsite
        expr: >-
          quorate_log_spooled_bytes > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A part of the change log of {{ $labels.cluster }} is not offsite"
          description: "{{ $value | humanize1024 }}B wait on the daemon's state disk, because the store does not take them."
          runbook: runbooks/alerts/QuorateLogNotOffsite.md
      - alert: QuorateOperationHeld
        expr: >-
          quorate_run_held > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "An operation ({{ $labels.kind }}) on {{ $labels.cluster }} is held and waits for your decision"
          description: "The operation waits for retry, rollback or abort, and etcd may be down until then. `quorate watch` shows the choices."
          runbook: runbooks/alerts/QuorateOperationHeld.md
      - alert: QuorateOperationStuck
        expr: >-
          quorate_run_active > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "An operation ({{ $labels.kind }}) on {{ $labels.cluster }} has been open for 2 hours"
          description: "It probably waits for a person, a store or a node. `quorate watch` shows what it waits for."
          runbook: runbooks/alerts/QuorateOperationStuck.md
      - alert: QuorateStoreUnreachable
        expr: >-
          quorate_store_reachable == 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The daemon cannot read the store {{ $labels.store }} of {{ $labels.cluster }}"
          description: "The daemon has not been able to list the backups of {{ $labels.cluster }} in {{ $labels.store }} for 15 minutes. The metrics of these backups are out of date."
          runbook: runbooks/alerts/QuorateStoreUnreachable.md
      - alert: QuorateMemberUnreachable
        expr: >-
          quorate_target_reachable == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The member {{ $labels.host }} of {{ $labels.cluster }} does not answer"
          description: "The member {{ $labels.host }} has not answered the daemon for 30 minutes."
          runbook: runbooks/alerts/QuorateMemberUnreachable.md
      - alert: QuorateClusterSilent
        expr: >-
          time() - quorate_clock_last_tick_timestamp_seconds > 300
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No member of {{ $labels.cluster }} answers"
          description: "No member of {{ $labels.cluster }} has answered the daemon for {{ $value | humanizeDuration }}."
          runbook: runbooks/alerts/QuorateClusterSilent.md
      - alert: QuorateCredentialExpiring
        expr: >-
          quorate_credential_expiry_timestamp_seconds{kind!="ssh"} - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A credential for {{ $labels.cluster }} ({{ $labels.kind }}) has less than 14 days left"
          description: "The credential {{ $labels.kind }} in the inventory of {{ $labels.cluster }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}."
          runbook: runbooks/alerts/QuorateCredentialExpiring.md
      - alert: QuorateCredentialExpiringSoon
        expr: >-
          quorate_credential_expiry_timestamp_seconds{kind!="ssh"} - time() < 3 * 86400
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "A credential for {{ $labels.cluster }} ({{ $labels.kind }}) has less than 3 days left"
          description: "The credential {{ $labels.kind }} in the inventory of {{ $labels.cluster }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}."
          runbook: runbooks/alerts/QuorateCredentialExpiringSoon.md
      # A job often renews an SSH certificate every day, so a warning before it expires would always fire.
      - alert: QuorateSshCertificateExpired
        expr: >-
          quorate_credential_expiry_timestamp_seconds{kind="ssh"} < time()
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The SSH certificate for the nodes of {{ $labels.cluster }} has expired"
          description: "Quorate cannot log in to the nodes, so a restore cannot start."
          runbook: runbooks/alerts/QuorateSshCertificateExpired.md
      - alert: QuorateBackupCannotBeOpened
        expr: >-
          quorate_backup_can_be_opened == 0
        for: 2h
        labels:
          severity: critical
        annotations:
          summary: "The daemon cannot decrypt the backups of {{ $labels.cluster }}"
          description: "No key in backup.identities fits the keys in backup.recipients. Quorate refuses a restore until it has such a key."
          runbook: runbooks/alerts/QuorateBackupCannotBeOpened.md
      - alert: QuorateEncryptionUndecided
        expr: >-
          quorate_backup_encryption_undecided == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backups of {{ $labels.cluster }} are unencrypted without consent, or refused"
          description: "The inventory has neither backup.recipients nor backup.unencrypted. `quorate doctor` prints the lines to add."
          runbook: runbooks/alerts/QuorateEncryptionUndecided.md
      - alert: QuorateAuditChainBroken
        expr: >-
          quorate_audit_chain_ok == 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A sealed audit trail was changed"
          description: "A sealed audit trail in the state directory of {{ $labels.instance }} was changed after it was sealed."
          runbook: runbooks/alerts/QuorateAuditChainBroken.md
      - alert: QuorateSnapshotShrunk
        expr: >-
          quorate_snapshot_keys < 0.5 * max_over_time(quorate_snapshot_keys[7d])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} has lost more than half of its keys"
          description: "The newest backup of {{ $labels.cluster }} has {{ $value | printf \"%.0f\" }} keys. That is less than half as many as the largest backup of the last 7 days."
          runbook: runbooks/alerts/QuorateSnapshotShrunk.md
      - alert: QuorateBackupHidden
        expr: >-
          quorate_hidden_objects > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Somebody has deleted backups of {{ $labels.cluster }}"
          description: "Delete markers hide {{ $value }} objects of {{ $labels.cluster }} in {{ $labels.store }}. Quorate never creates such markers. The hidden versions still exist."
          runbook: runbooks/alerts/QuorateBackupHidden.md
      - alert: QuorateRetentionFailing
        expr: >-
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="prune",result=~"failed|incomplete"}) >
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="prune",result="pruned"})
          and on (cluster) quorate_retention_expected_interval_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The last prune of {{ $labels.cluster }} failed or has findings"
          description: "Old backups may stay, so the store fills. `quorate operations ls --kind prune` names the last prune."
          runbook: runbooks/alerts/QuorateRetentionFailing.md
      - alert: QuorateRetentionIdle
        expr: >-
          time() - max by (cluster) (quorate_run_last_timestamp_seconds{kind="prune"})
          > on (cluster) clamp_min(3 * quorate_retention_expected_interval_seconds, 86400)
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "The backups of {{ $labels.cluster }} have not been pruned for too long"
          description: "The inventory has a retention, but no prune has started for three backup intervals and for at least one day. The store fills."
          runbook: runbooks/alerts/QuorateRetentionIdle.md
      - alert: QuorateVerifyFailing
        expr: >-
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="verify",result=~"failed|unsound|degraded"})
          > max by (cluster) (quorate_run_last_timestamp_seconds{kind="verify",result="sound"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The last verification of the backups of {{ $labels.cluster }} failed or has findings"
          description: "The last verification failed, or found damaged backups."
          runbook: runbooks/alerts/QuorateVerifyFailing.md
      - alert: QuorateRestoreUnproved
        expr: >-
          time() - quorate_snapshot_last_restored_timestamp_seconds > quorate_restore_proof_objective_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "No recent restore in the sandbox has proved a backup of {{ $labels.cluster }}"
          description: "The last proof that succeeded is older than objectives.restore_proof, or there was none."
          runbook: runbooks/alerts/QuorateRestoreUnproved.md
      - alert: QuorateDrillFailed
        expr: >-
          quorate_drill_last_result == 0
          unless (time() - quorate_drill_last_timestamp_seconds > 86400 unless quorate_drill_due_timestamp_seconds)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The last drill {{ $labels.scenario }} on {{ $labels.cluster }} did not pass"
          description: "The drill failed or was stopped early. Remove the cause, and then repeat the drill."
          runbook: runbooks/alerts/QuorateDrillFailed.md
      - alert: QuorateDrillOverdue
        expr: >-
          time() > quorate_drill_due_timestamp_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The drill {{ $labels.scenario }} on {{ $labels.cluster }} is overdue"
          description: "The drill has never run, or its last run did not pass, or that run is older than drills.scenarios allows."
          runbook: runbooks/alerts/QuorateDrillOverdue.md
      - alert: QuorateScheduleMissed
        expr: >-
          increase(quorate_schedule_missed_total[1h]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A scheduled backup of {{ $labels.cluster }} was missed"
          description: "Within the last hour, Temporal has counted {{ $value | printf \"%.0f\" }} scheduled backups that it could not start in time."
          runbook: runbooks/alerts/QuorateScheduleMissed.md
      - alert: QuorateSchedulePaused
        expr: >-
          quorate_schedule_paused == 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "The backup schedule of {{ $labels.cluster }} is paused"
          description: "The daemon has started no scheduled backup of {{ $labels.cluster }} for 6 hours. A pause never ends by itself."
          runbook: runbooks/alerts/QuorateSchedulePaused.md
      - alert: QuorateCopyLagging
        expr: >-
          quorate_copy_last_success_timestamp_seconds < on (cluster, instance, job) group_left ()
          quorate_snapshot_last_success_timestamp_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The store {{ $labels.store }} lacks the newest backup of {{ $labels.cluster }}"
          description: "For 1 hour, the copies of {{ $labels.cluster }} in {{ $labels.store }} have been behind another store."
          runbook: runbooks/alerts/QuorateCopyLagging.md
      - alert: QuorateNoticesWaiting
        expr: >-
          quorate_notices_waiting > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The webhook {{ $labels.receiver }} does not accept notifications"
          description: "{{ $value }} notifications wait for {{ $labels.receiver }}. The daemon drops each one after one day."
          runbook: runbooks/alerts/QuorateNoticesWaiting.md
