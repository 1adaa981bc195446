# The drill deletes only its own keys, but the restore returns the whole cluster to the backup. Only on staging.
apiVersion: quorate/v1
scenario: data-loss
title: Keys are deleted by mistake, and the cluster is restored
hypothesis: >-
  The backup from just before the mistake is restored over a healthy cluster, and exactly its keys are back.
needs:
  staging: true
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: A hundred keys are backed up, deleted by mistake, and restored
    mistake: {prefix: quorate/drilled/, writes: 100}
    run: restore
proof:
  - check: restored
  - check: rto
  - check: rpo
limits:
  recover: 3m
  duration: 1h
