# What the daemon serves at /metrics (`metrics.listen` of the inventory). The page of each alert is in runbooks/alerts/.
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
          summary: "No metrics of the Quorate daemon"
          description: "Prometheus has scraped no metrics of Quorate for 5 minutes. If the daemon is down, it takes no backups and cannot restore."
          runbook: runbooks/alerts/QuorateDaemonSilent.md
      - alert: QuorateSnapshotTooOld
        expr: >-
          time() - quorate_snapshot_last_success_timestamp_seconds > 2 *
          quorate_schedule_expected_interval_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has no recent snapshot"
          description: "The newest snapshot of {{ $labels.cluster }} that counts is older than two backup intervals, or there is none."
          runbook: runbooks/alerts/QuorateSnapshotTooOld.md
      - alert: QuorateSnapshotUnverified
        expr: >-
          time() - quorate_snapshot_last_verified_timestamp_seconds > 4 *
          quorate_schedule_expected_interval_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has no recent snapshot without a finding"
          description: "For four backup intervals {{ $labels.cluster }} had only degraded or suspect snapshots, or none."
          runbook: runbooks/alerts/QuorateSnapshotUnverified.md
      - alert: QuorateSnapshotSuspect
        expr: >-
          quorate_snapshot_suspect_since_success > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The newest snapshots of {{ $labels.cluster }} are suspect"
          description: "{{ $value }} snapshots have a lower revision or far fewer keys than the newest one that counts."
          runbook: runbooks/alerts/QuorateSnapshotSuspect.md
      - alert: QuorateSnapshotNotBelieved
        expr: >-
          quorate_snapshots{state=~"damaged|doubted|quarantined"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has snapshots that are {{ $labels.state }}"
          description: "{{ $value }} snapshots of {{ $labels.cluster }} in the store are {{ $labels.state }} and do not count."
          runbook: runbooks/alerts/QuorateSnapshotNotBelieved.md
      - alert: QuorateBackupFailed
        expr: >-
          quorate_snapshot_last_attempt_timestamp_seconds > quorate_snapshot_last_success_timestamp_seconds
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.cluster }} failed or does not count"
          description: "The last backup attempt of {{ $labels.cluster }} is newer than its newest snapshot that counts."
          runbook: runbooks/alerts/QuorateBackupFailed.md
      - alert: QuorateCannotBackUp
        expr: >-
          quorate_backup_possible == 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The daemon cannot take a backup of {{ $labels.cluster }}"
          description: "For 15 minutes no backup of {{ $labels.cluster }} was possible. /readyz of {{ $labels.instance }} has the reason."
          runbook: runbooks/alerts/QuorateCannotBackUp.md
      - alert: QuorateStateDiskLow
        expr: >-
          quorate_state_free_bytes < 256 * 1024 * 1024
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of Quorate's state directory is nearly full"
          description: "{{ $value | humanize1024 }}B are free on {{ $labels.instance }}. Without space no backup and no restore can start."
          runbook: runbooks/alerts/QuorateStateDiskLow.md
      - alert: QuorateRPOBreached
        expr: >-
          quorate_rpo_current_seconds{bound="most"} > ignoring (bound) quorate_rpo_objective_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} misses its recovery point objective"
          description: "A restore of {{ $labels.cluster }} now could lose {{ $value | humanizeDuration }} of writes, more than objectives.rpo."
          runbook: runbooks/alerts/QuorateRPOBreached.md
      - alert: QuorateOperationHeld
        expr: >-
          quorate_run_held > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A {{ $labels.kind }} of {{ $labels.cluster }} is held and waits for a decision"
          description: "It stopped halfway, and etcd may be down until a person decides. `quorate watch` shows the choices."
          runbook: runbooks/alerts/QuorateOperationHeld.md
      - alert: QuorateOperationStuck
        expr: >-
          quorate_run_active > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "A {{ $labels.kind }} of {{ $labels.cluster }} has run for two hours"
          description: "No operation needs two hours: it probably waits for an approval, the store or a node."
          runbook: runbooks/alerts/QuorateOperationStuck.md
      - alert: QuorateStoreUnreachable
        expr: >-
          quorate_store_reachable == 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The store {{ $labels.store }} of {{ $labels.cluster }} cannot be read"
          description: "The catalogue of {{ $labels.cluster }} in {{ $labels.store }} could not be read for 15 minutes; the metrics of its snapshots are out of date."
          runbook: runbooks/alerts/QuorateStoreUnreachable.md
      - alert: QuorateMemberUnreachable
        expr: >-
          quorate_target_reachable == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} of {{ $labels.cluster }} does not answer"
          description: "etcd on {{ $labels.host }} has not answered the daemon for 30 minutes."
          runbook: runbooks/alerts/QuorateMemberUnreachable.md
      - alert: QuorateClusterSilent
        expr: >-
          time() - quorate_clock_last_tick_timestamp_seconds > 300
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No member of {{ $labels.cluster }} answers"
          description: "No member of {{ $labels.cluster }} has answered the daemon for five minutes."
          runbook: runbooks/alerts/QuorateClusterSilent.md
      - alert: QuorateCredentialExpiring
        expr: >-
          quorate_credential_expiry_timestamp_seconds{kind!="ssh"} - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A certificate for {{ $labels.cluster }} expires ({{ $labels.kind }})"
          description: "{{ $labels.kind }} of the inventory expires in {{ $value | humanizeDuration }}."
          runbook: runbooks/alerts/QuorateCredentialExpiring.md
      - alert: QuorateCredentialExpiringSoon
        expr: >-
          quorate_credential_expiry_timestamp_seconds{kind!="ssh"} - time() < 3 * 86400
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "A certificate for {{ $labels.cluster }} expires within three days ({{ $labels.kind }})"
          description: "{{ $labels.kind }} of the inventory expires in {{ $value | humanizeDuration }}."
          runbook: runbooks/alerts/QuorateCredentialExpiringSoon.md
      # Often made for a day by a job that makes the next one in time: a warning beforehand would always ring.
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
          summary: "Backups of {{ $labels.cluster }} cannot be decrypted"
          description: "None of the identities in the inventory can decrypt them."
          runbook: runbooks/alerts/QuorateBackupCannotBeOpened.md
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
          summary: "The newest snapshot of {{ $labels.cluster }} has less than half the keys of this week's largest"
          description: "The newest snapshot of {{ $labels.cluster }} has {{ $value }} keys."
          runbook: runbooks/alerts/QuorateSnapshotShrunk.md
      - alert: QuorateBackupHidden
        expr: >-
          quorate_hidden_objects > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Backups of {{ $labels.cluster }} were deleted by name"
          description: "Delete markers hide {{ $value }} objects of {{ $labels.cluster }} in {{ $labels.store }}. Quorate never creates delete markers."
          runbook: runbooks/alerts/QuorateBackupHidden.md
      - alert: QuorateRetentionFailing
        expr: >-
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="prune",result=~"failed|incomplete"}) >
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="prune",result="pruned"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The last prune of {{ $labels.cluster }} has failed or has findings"
          description: "The last prune failed, or found backups that it cannot remove."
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
          description: "Retention is configured, but no prune has started for three schedule intervals and at least a day, or ever."
          runbook: runbooks/alerts/QuorateRetentionIdle.md
      - alert: QuorateVerifyFailing
        expr: >-
          max by (cluster) (quorate_run_last_timestamp_seconds{kind="verify",result=~"failed|unsound"}) > max
          by (cluster) (quorate_run_last_timestamp_seconds{kind="verify",result="sound"})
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
          summary: "No backup of {{ $labels.cluster }} was proved by a restore within the allowed time"
          description: "The last successful proof in the sandbox is older than objectives.restore_proof, or there was none."
          runbook: runbooks/alerts/QuorateRestoreUnproved.md
      - alert: QuorateDrillFailed
        expr: >-
          quorate_drill_last_result == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The last drill {{ $labels.scenario }} of {{ $labels.cluster }} failed"
          description: "It failed or was stopped early. Fix the cause, then repeat the drill."
          runbook: runbooks/alerts/QuorateDrillFailed.md
      - alert: QuorateDrillOverdue
        expr: >-
          time() > quorate_drill_due_timestamp_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The drill {{ $labels.scenario }} of {{ $labels.cluster }} is overdue"
          description: "The last successful one is older than drills.scenarios allows, or there was none."
          runbook: runbooks/alerts/QuorateDrillOverdue.md
      - alert: QuorateScheduleMissed
        expr: >-
          increase(quorate_schedule_missed_total[1h]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A scheduled backup of {{ $labels.cluster }} was missed"
          description: "{{ $value }} scheduled runs did not start in time within the last hour."
          runbook: runbooks/alerts/QuorateScheduleMissed.md
      - alert: QuorateSchedulePaused
        expr: >-
          quorate_schedule_paused == 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "The schedule of {{ $labels.cluster }} is paused"
          description: "The daemon has not started scheduled backups of {{ $labels.cluster }} for six hours."
          runbook: runbooks/alerts/QuorateSchedulePaused.md
      - alert: QuorateCopyLagging
        expr: >-
          quorate_copy_last_success_timestamp_seconds < on (cluster, instance, job) group_left ()
          quorate_snapshot_last_success_timestamp_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.store }} lacks the newest snapshot of {{ $labels.cluster }}"
          description: "For an hour the newest snapshot of {{ $labels.cluster }} has not been copied to {{ $labels.store }}."
          runbook: runbooks/alerts/QuorateCopyLagging.md
      - alert: QuorateNoticesWaiting
        expr: >-
          quorate_notices_waiting > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A webhook does not accept notifications ({{ $labels.receiver }})"
          description: "{{ $value }} notifications wait for {{ $labels.receiver }}; they are discarded after a day."
          runbook: runbooks/alerts/QuorateNoticesWaiting.md
