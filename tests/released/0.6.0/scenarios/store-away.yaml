# Only the operations of this drill use an unreachable address for the first store; other operations still reach it.
apiVersion: quorate/v1
scenario: store-away
title: The first store is unreachable; a backup reports it, and a restore uses the second store
hypothesis: >-
  A backup that cannot reach the first store goes to the second, and names the first. If a majority is lost as well,
  the second store is enough for a restore within the objective.
needs:
  members: 3
  staging: true
  copies: true
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: Take a backup and copy it to the second store
    run: backup
  - title: A backup is taken while the first store is unreachable
    run: backup
    store: away
  - title: A majority is killed and loses its data, and the copy in the second store is restored
    fault: {kind: wipe, at: majority}
    run: restore
    store: second
proof:
  - check: restored
  - check: rto
  - check: rpo
limits:
  recover: 3m
  duration: 1h
