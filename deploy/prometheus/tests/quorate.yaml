# promtool test rules deploy/prometheus/tests/quorate.yaml: each alert fires for what is bad, for nothing else, and not too early.
rule_files:
  - ../quorate.yaml
evaluation_interval: 1m
tests:
  - name: QuorateDaemonSilent
    interval: 1m
    input_series:
      - series: 'quorate_build_info{version="1"}'
        values: 1x5 _x20
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateDaemonSilent",alertstate="firing"}'
        eval_time: 4m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateDaemonSilent",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateDaemonSilent",alertstate="firing",severity="critical"}'
            value: 1
  - name: QuorateSnapshotTooOld
    interval: 1m
    input_series:
      - series: 'quorate_schedule_expected_interval_seconds{cluster="bad"}'
        values: 3600x400
      - series: 'quorate_schedule_expected_interval_seconds{cluster="good"}'
        values: 3600x400
      - series: 'quorate_snapshot_last_success_timestamp_seconds{cluster="bad"}'
        values: 0x400
      - series: 'quorate_snapshot_last_success_timestamp_seconds{cluster="good"}'
        values: 0x60 3600x60 7200x280
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSnapshotTooOld",alertstate="firing"}'
        eval_time: 119m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSnapshotTooOld",alertstate="firing"}'
        eval_time: 2h10m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSnapshotTooOld",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateSnapshotUnverified
    interval: 1m
    input_series:
      - series: 'quorate_schedule_expected_interval_seconds{cluster="bad"}'
        values: 600x400
      - series: 'quorate_schedule_expected_interval_seconds{cluster="good"}'
        values: 3600x400
      - series: 'quorate_snapshot_last_verified_timestamp_seconds{cluster="bad"}'
        values: 0x400
      - series: 'quorate_snapshot_last_verified_timestamp_seconds{cluster="good"}'
        values: 0x400
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSnapshotUnverified",alertstate="firing"}'
        eval_time: 39m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSnapshotUnverified",alertstate="firing"}'
        eval_time: 1h
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSnapshotUnverified",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateSnapshotSuspect
    interval: 1m
    input_series:
      - series: 'quorate_snapshot_suspect_since_success{cluster="bad"}'
        values: 0x5 1x20
      - series: 'quorate_snapshot_suspect_since_success{cluster="good"}'
        values: 0x25
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSnapshotSuspect",alertstate="firing"}'
        eval_time: 4m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSnapshotSuspect",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSnapshotSuspect",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateSnapshotNotBelieved
    interval: 1m
    input_series:
      - series: 'quorate_snapshots{cluster="bad",state="damaged"}'
        values: 1x60
      - series: 'quorate_snapshots{cluster="good",state="suspect"}'
        values: 1x60
      - series: 'quorate_snapshots{cluster="good",state="damaged"}'
        values: 0x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSnapshotNotBelieved",alertstate="firing"}'
        eval_time: 5m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSnapshotNotBelieved",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSnapshotNotBelieved",alertstate="firing",cluster="bad",state="damaged",severity="warning"}'
            value: 1
  - name: QuorateBackupFailed
    interval: 1m
    input_series:
      - series: 'quorate_snapshot_last_attempt_timestamp_seconds{cluster="bad"}'
        values: 200x60
      - series: 'quorate_snapshot_last_success_timestamp_seconds{cluster="bad"}'
        values: 100x60
      - series: 'quorate_snapshot_last_attempt_timestamp_seconds{cluster="good"}'
        values: 100x60
      - series: 'quorate_snapshot_last_success_timestamp_seconds{cluster="good"}'
        values: 100x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateBackupFailed",alertstate="firing"}'
        eval_time: 3m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateBackupFailed",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateBackupFailed",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateBackupNearQuota
    interval: 1m
    input_series:
      - series: 'quorate_snapshot_near_quota{cluster="bad"}'
        values: 1x60
      - series: 'quorate_snapshot_near_quota{cluster="good"}'
        values: 0x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateBackupNearQuota",alertstate="firing"}'
        eval_time: 0m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateBackupNearQuota",alertstate="firing"}'
        eval_time: 2m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateBackupNearQuota",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateCannotBackUp
    interval: 1m
    input_series:
      - series: 'quorate_backup_possible{cluster="bad"}'
        values: 0x60
      - series: 'quorate_backup_possible{cluster="good"}'
        values: 1x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateCannotBackUp",alertstate="firing"}'
        eval_time: 10m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateCannotBackUp",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateCannotBackUp",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateStateDiskLow
    interval: 1m
    input_series:
      - series: 'quorate_state_free_bytes{instance="bad"}'
        values: 200000000x60
      - series: 'quorate_state_free_bytes{instance="good"}'
        values: 300000000x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateStateDiskLow",alertstate="firing"}'
        eval_time: 3m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateStateDiskLow",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateStateDiskLow",alertstate="firing",instance="bad",severity="warning"}'
            value: 1
  - name: QuorateRPOBreached
    interval: 1m
    input_series:
      - series: 'quorate_rpo_objective_seconds{cluster="bad"}'
        values: 1800x60
      - series: 'quorate_rpo_objective_seconds{cluster="good"}'
        values: 1800x60
      - series: 'quorate_rpo_current_seconds{cluster="bad",bound="most"}'
        values: 1700+60x60
      - series: 'quorate_rpo_current_seconds{cluster="bad",bound="least"}'
        values: 0x60
      - series: 'quorate_rpo_current_seconds{cluster="good",bound="most"}'
        values: 1700x60
      - series: 'quorate_rpo_current_seconds{cluster="good",bound="least"}'
        values: 9999x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateRPOBreached",alertstate="firing"}'
        eval_time: 5m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateRPOBreached",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateRPOBreached",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateLogBehind
    interval: 1m
    input_series:
      - series: 'quorate_log_expected_interval_seconds{cluster="bad"}'
        values: 1x60
      - series: 'quorate_log_expected_interval_seconds{cluster="good"}'
        values: 1x60
      - series: 'quorate_log_complete_timestamp_seconds{cluster="bad"}'
        values: 0+60x5 300x55
      - series: 'quorate_log_complete_timestamp_seconds{cluster="good"}'
        values: 0+60x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateLogBehind",alertstate="firing"}'
        eval_time: 8m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateLogBehind",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateLogBehind",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateLogGap
    interval: 1m
    input_series:
      - series: 'quorate_log_gap_open{cluster="open"}'
        values: 0x4 1x90
      - series: 'quorate_log_gap_open{cluster="closed"}'
        values: 0x95
      - series: 'quorate_log_gap_open{cluster="good"}'
        values: 0x95
      - series: 'quorate_log_last_gap_timestamp_seconds{cluster="open"}'
        values: 0x4 300x90
      - series: 'quorate_log_last_gap_timestamp_seconds{cluster="closed"}'
        values: 0x4 300x90
      - series: 'quorate_log_last_gap_timestamp_seconds{cluster="good"}'
        values: 0x95
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateLogGap",alertstate="firing"}'
        eval_time: 3m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateLogGap",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateLogGap",alertstate="firing",cluster="open",severity="warning"}'
            value: 1
          - labels: 'ALERTS{alertname="QuorateLogGap",alertstate="firing",cluster="closed",severity="warning"}'
            value: 1
      - expr: 'ALERTS{alertname="QuorateLogGap",alertstate="firing"}'
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateLogGap",alertstate="firing",cluster="open",severity="warning"}'
            value: 1
  - name: QuorateLogNotOffsite
    interval: 1m
    input_series:
      - series: 'quorate_log_spooled_bytes{cluster="bad"}'
        values: 1000+1000x60
      - series: 'quorate_log_spooled_bytes{cluster="good"}'
        values: 1000 1000 0x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateLogNotOffsite",alertstate="firing"}'
        eval_time: 3m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateLogNotOffsite",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateLogNotOffsite",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateOperationHeld
    interval: 1m
    input_series:
      - series: 'quorate_run_held{cluster="bad",kind="restore"}'
        values: 1x60
      - series: 'quorate_run_held{cluster="good",kind="restore"}'
        values: 0x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateOperationHeld",alertstate="firing"}'
        eval_time: 0m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateOperationHeld",alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateOperationHeld",alertstate="firing",cluster="bad",kind="restore",severity="critical"}'
            value: 1
  - name: QuorateOperationStuck
    interval: 1m
    input_series:
      - series: 'quorate_run_active{cluster="bad",kind="backup"}'
        values: 1x200
      - series: 'quorate_run_active{cluster="good",kind="backup"}'
        values: 1x60 0x10 1x130
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateOperationStuck",alertstate="firing"}'
        eval_time: 1h
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateOperationStuck",alertstate="firing"}'
        eval_time: 2h5m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateOperationStuck",alertstate="firing",cluster="bad",kind="backup",severity="warning"}'
            value: 1
  - name: QuorateStoreUnreachable
    interval: 1m
    input_series:
      - series: 'quorate_store_reachable{cluster="demo",store="bad"}'
        values: 0x60
      - series: 'quorate_store_reachable{cluster="demo",store="good"}'
        values: 1x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateStoreUnreachable",alertstate="firing"}'
        eval_time: 10m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateStoreUnreachable",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateStoreUnreachable",alertstate="firing",cluster="demo",store="bad",severity="critical"}'
            value: 1
  - name: QuorateMemberUnreachable
    interval: 1m
    input_series:
      - series: 'quorate_target_reachable{check="etcd",cluster="bad",host="a"}'
        values: 0x60
      - series: 'quorate_target_reachable{check="etcd",cluster="bad",host="b"}'
        values: 1x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateMemberUnreachable",alertstate="firing"}'
        eval_time: 20m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateMemberUnreachable",alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateMemberUnreachable",alertstate="firing",check="etcd",cluster="bad",host="a",severity="warning"}'
            value: 1
  - name: QuorateClusterSilent
    interval: 1m
    input_series:
      - series: 'quorate_clock_last_tick_timestamp_seconds{cluster="bad"}'
        values: 0x60
      - series: 'quorate_clock_last_tick_timestamp_seconds{cluster="good"}'
        values: 0+60x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateClusterSilent",alertstate="firing"}'
        eval_time: 8m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateClusterSilent",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateClusterSilent",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateCredentialExpiring
    interval: 1m
    input_series:
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="bad",kind="etcd-client"}'
        values: 1000000x120
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="good",kind="etcd-client"}'
        values: 2000000x120
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateCredentialExpiring",alertstate="firing"}'
        eval_time: 30m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateCredentialExpiring",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateCredentialExpiring",alertstate="firing",cluster="bad",kind="etcd-client",severity="warning"}'
            value: 1
  - name: QuorateCredentialExpiringSoon
    interval: 1m
    input_series:
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="bad",kind="etcd-ca"}'
        values: 200000x120
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="good",kind="etcd-ca"}'
        values: 1000000x120
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateCredentialExpiringSoon",alertstate="firing"}'
        eval_time: 30m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateCredentialExpiringSoon",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateCredentialExpiringSoon",alertstate="firing",cluster="bad",kind="etcd-ca",severity="critical"}'
            value: 1
  - name: QuorateSshCertificateExpired
    interval: 1m
    input_series:
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="bad",kind="ssh"}'
        values: 600x60
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="good",kind="ssh"}'
        values: 86400x60
      - series: 'quorate_credential_expiry_timestamp_seconds{cluster="other",kind="etcd-ca"}'
        values: 600x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSshCertificateExpired",alertstate="firing"}'
        eval_time: 15m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSshCertificateExpired",alertstate="firing"}'
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSshCertificateExpired",alertstate="firing",cluster="bad",kind="ssh",severity="critical"}'
            value: 1
  - name: QuorateBackupCannotBeOpened
    interval: 1m
    input_series:
      - series: 'quorate_backup_can_be_opened{cluster="bad"}'
        values: 0x300
      - series: 'quorate_backup_can_be_opened{cluster="good"}'
        values: 1x300
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateBackupCannotBeOpened",alertstate="firing"}'
        eval_time: 90m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateBackupCannotBeOpened",alertstate="firing"}'
        eval_time: 150m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateBackupCannotBeOpened",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateEncryptionUndecided
    interval: 1m
    input_series:
      - series: 'quorate_backup_encryption_undecided{cluster="bad"}'
        values: 1x20
      - series: 'quorate_backup_encryption_undecided{cluster="good"}'
        values: 0x20
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateEncryptionUndecided",alertstate="firing"}'
        eval_time: 4m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateEncryptionUndecided",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateEncryptionUndecided",alertstate="firing",cluster="bad",severity="critical"}'
            value: 1
  - name: QuorateAuditChainBroken
    interval: 1m
    input_series:
      - series: 'quorate_audit_chain_ok{instance="a"}'
        values: 1x5 0x20
      - series: 'quorate_audit_chain_ok{instance="b"}'
        values: 1x25
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateAuditChainBroken",alertstate="firing"}'
        eval_time: 4m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateAuditChainBroken",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateAuditChainBroken",alertstate="firing",instance="a",severity="critical"}'
            value: 1
  - name: QuorateSnapshotShrunk
    interval: 1m
    input_series:
      - series: 'quorate_snapshot_keys{cluster="bad"}'
        values: 1000x30 400x60
      - series: 'quorate_snapshot_keys{cluster="good"}'
        values: 1000x30 600x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSnapshotShrunk",alertstate="firing"}'
        eval_time: 35m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSnapshotShrunk",alertstate="firing"}'
        eval_time: 1h
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSnapshotShrunk",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateBackupHidden
    interval: 1m
    input_series:
      - series: 'quorate_hidden_objects{cluster="bad",store="offsite"}'
        values: 0x5 2x20
      - series: 'quorate_hidden_objects{cluster="good",store="offsite"}'
        values: 0x25
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateBackupHidden",alertstate="firing"}'
        eval_time: 4m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateBackupHidden",alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateBackupHidden",alertstate="firing",cluster="bad",store="offsite",severity="critical"}'
            value: 1
  - name: QuorateRetentionFailing
    interval: 1m
    input_series:
      - series: 'quorate_run_last_timestamp_seconds{cluster="bad",kind="prune",result="failed"}'
        values: 0x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="bad",kind="prune",result="incomplete"}'
        values: 200x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="bad",kind="prune",result="pruned"}'
        values: 100x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="prune",result="failed"}'
        values: 100x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="prune",result="incomplete"}'
        values: 0x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="prune",result="pruned"}'
        values: 200x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="new",kind="prune",result="failed"}'
        values: 0x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="new",kind="prune",result="pruned"}'
        values: 0x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="verify",result="failed"}'
        values: 300x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="no-retention",kind="prune",result="failed"}'
        values: 200x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="no-retention",kind="prune",result="pruned"}'
        values: 100x200
      - series: 'quorate_retention_expected_interval_seconds{cluster="no-retention"}'
        values: 3600x70 stale
      - series: 'quorate_retention_expected_interval_seconds{cluster="bad"}'
        values: 3600x200
      - series: 'quorate_retention_expected_interval_seconds{cluster="good"}'
        values: 3600x200
      - series: 'quorate_retention_expected_interval_seconds{cluster="new"}'
        values: 3600x200
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateRetentionFailing",alertstate="firing"}'
        eval_time: 30m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateRetentionFailing",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateRetentionFailing",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateRetentionIdle
    interval: 2m
    input_series:
      - series: 'quorate_run_last_timestamp_seconds{cluster="never",kind="prune",result="pruned"}'
        values: 0x1000
      - series: 'quorate_run_last_timestamp_seconds{cluster="never",kind="prune",result="failed"}'
        values: 0x1000
      - series: 'quorate_retention_expected_interval_seconds{cluster="never"}'
        values: 3600x1000
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="prune",result="pruned"}'
        values: 0+120x1000
      - series: 'quorate_retention_expected_interval_seconds{cluster="good"}'
        values: 3600x1000
      - series: 'quorate_run_last_timestamp_seconds{cluster="rare",kind="prune",result="pruned"}'
        values: 0x1000
      - series: 'quorate_retention_expected_interval_seconds{cluster="rare"}'
        values: 86400x1000
      - series: 'quorate_run_last_timestamp_seconds{cluster="none",kind="prune",result="pruned"}'
        values: 0x1000
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateRetentionIdle",alertstate="firing"}'
        eval_time: 29h
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateRetentionIdle",alertstate="firing"}'
        eval_time: 31h
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateRetentionIdle",alertstate="firing",cluster="never",severity="warning"}'
            value: 1
  - name: QuorateVerifyFailing
    interval: 1m
    input_series:
      - series: 'quorate_run_last_timestamp_seconds{cluster="bad",kind="verify",result="unsound"}'
        values: 200x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="bad",kind="verify",result="sound"}'
        values: 100x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="verify",result="failed"}'
        values: 100x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="verify",result="sound"}'
        values: 200x200
      - series: 'quorate_run_last_timestamp_seconds{cluster="good",kind="prune",result="failed"}'
        values: 300x200
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateVerifyFailing",alertstate="firing"}'
        eval_time: 30m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateVerifyFailing",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateVerifyFailing",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateRestoreUnproved
    interval: 1m
    input_series:
      - series: 'quorate_restore_proof_objective_seconds{cluster="bad"}'
        values: 3600x400
      - series: 'quorate_restore_proof_objective_seconds{cluster="good"}'
        values: 3600x400
      - series: 'quorate_snapshot_last_restored_timestamp_seconds{cluster="bad"}'
        values: 0x400
      - series: 'quorate_snapshot_last_restored_timestamp_seconds{cluster="good"}'
        values: 0x60 3600x60 7200x280
      - series: 'quorate_snapshot_last_restored_timestamp_seconds{cluster="free"}'
        values: 0x400
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateRestoreUnproved",alertstate="firing"}'
        eval_time: 60m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateRestoreUnproved",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateRestoreUnproved",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateDrillFailed
    interval: 1m
    input_series:
      - series: 'quorate_drill_last_result{cluster="bad",scenario="quorum-loss"}'
        values: 1x30 0x60
      - series: 'quorate_drill_last_timestamp_seconds{cluster="bad",scenario="quorum-loss"}'
        values: -90000x90
      - series: 'quorate_drill_due_timestamp_seconds{cluster="bad",scenario="quorum-loss"}'
        values: 0x90
      - series: 'quorate_drill_last_result{cluster="removed",scenario="quorum-loss"}'
        values: 0x90
      - series: 'quorate_drill_last_timestamp_seconds{cluster="removed",scenario="quorum-loss"}'
        values: -90000x90
      - series: 'quorate_drill_last_result{cluster="good",scenario="quorum-loss"}'
        values: 1x90
      - series: 'quorate_drill_last_result{cluster="new",scenario="quorum-loss"}'
        values: -1x90
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateDrillFailed",alertstate="firing"}'
        eval_time: 20m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateDrillFailed",alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateDrillFailed",alertstate="firing",cluster="bad",scenario="quorum-loss",severity="warning"}'
            value: 1
  - name: QuorateDrillOverdue
    interval: 1m
    input_series:
      - series: 'quorate_drill_due_timestamp_seconds{cluster="bad",scenario="quorum-loss"}'
        values: 3600x400
      - series: 'quorate_drill_due_timestamp_seconds{cluster="good",scenario="quorum-loss"}'
        values: 86400x400
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateDrillOverdue",alertstate="firing"}'
        eval_time: 60m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateDrillOverdue",alertstate="firing"}'
        eval_time: 90m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateDrillOverdue",alertstate="firing",cluster="bad",scenario="quorum-loss",severity="warning"}'
            value: 1
  - name: QuorateScheduleMissed
    interval: 1m
    input_series:
      - series: 'quorate_schedule_missed_total{cluster="bad"}'
        values: 3x30 4x60
      - series: 'quorate_schedule_missed_total{cluster="good"}'
        values: 3x90
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateScheduleMissed",alertstate="firing"}'
        eval_time: 20m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateScheduleMissed",alertstate="firing"}'
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateScheduleMissed",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateSchedulePaused
    interval: 1m
    input_series:
      - series: 'quorate_schedule_paused{cluster="bad"}'
        values: 1x500
      - series: 'quorate_schedule_paused{cluster="good"}'
        values: 0x500
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateSchedulePaused",alertstate="firing"}'
        eval_time: 5h
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateSchedulePaused",alertstate="firing"}'
        eval_time: 7h
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateSchedulePaused",alertstate="firing",cluster="bad",severity="warning"}'
            value: 1
  - name: QuorateCopyLagging
    interval: 1m
    input_series:
      - series: 'quorate_snapshot_last_success_timestamp_seconds{cluster="demo"}'
        values: 0x10 600x170
      - series: 'quorate_copy_last_success_timestamp_seconds{cluster="demo",store="bad"}'
        values: 0x200
      - series: 'quorate_copy_last_success_timestamp_seconds{cluster="demo",store="good"}'
        values: 0x30 600x170
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateCopyLagging",alertstate="firing"}'
        eval_time: 30m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateCopyLagging",alertstate="firing"}'
        eval_time: 2h
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateCopyLagging",alertstate="firing",cluster="demo",store="bad",severity="warning"}'
            value: 1
  - name: QuorateNoticesWaiting
    interval: 1m
    input_series:
      - series: 'quorate_notices_waiting{receiver="bad"}'
        values: 1x60
      - series: 'quorate_notices_waiting{receiver="good"}'
        values: 0x60
    promql_expr_test:
      - expr: 'ALERTS{alertname="QuorateNoticesWaiting",alertstate="firing"}'
        eval_time: 10m
        exp_samples: []
      - expr: 'ALERTS{alertname="QuorateNoticesWaiting",alertstate="firing"}'
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="QuorateNoticesWaiting",alertstate="firing",receiver="bad",severity="warning"}'
            value: 1
