# The person who starts this drill cannot approve it: another approver has to run `quorate approve`.
apiVersion: quorate/v1
scenario: operator-absent
title: The quorum is lost, and the usual approver is absent
hypothesis: >-
  Another approver can be reached, understands the plan and approves it. The cluster is restored within the objective.
absent: requester
needs:
  members: 3
  staging: true
  approvers: true
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: A majority is killed and loses its data, and another person approves the restore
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
