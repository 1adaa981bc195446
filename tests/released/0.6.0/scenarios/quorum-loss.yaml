# A whole incident. Without --confirm the restore waits for an approval, as it would at night.
apiVersion: quorate/v1
scenario: quorum-loss
title: A majority is killed and loses its data, and the cluster is restored
hypothesis: >-
  The quorum is lost together with the leader and its data. The newest moment, or the newest backup if there is no
  change log, is restored to all members within the objective. Only later writes are missing.
needs:
  members: 3
  staging: true
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: A majority is killed and loses its data, and the cluster is restored
    fault: {kind: wipe, at: majority}
    run: restore
    at: latest
proof:
  - check: restored
  - check: rto
  - check: rpo
limits:
  recover: 3m
  duration: 1h
