# Every API server is down until the files on one node are restored. etcd is not changed. Only on staging.
apiVersion: quorate/v1
scenario: control-plane-loss
title: Every API server is killed and one loses its keys; the bundle restores them
hypothesis: >-
  etcd serves throughout. The missing files of the node are restored from the newest bundle, and its API server
  starts. Then the other API servers start, and no write is lost.
needs:
  members: 3
  staging: true
  control_plane: true
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: Every API server is killed and one loses its keys; they are restored from the bundle
    fault: {kind: lose-api, at: follower}
    run: lay
proof:
  - check: laid
  - {check: write-gap, at_most: 5s}
  - {check: read-gap, at_most: 5s}
  - check: nothing-lost
  - check: rto
limits:
  recover: 3m
  duration: 30m
