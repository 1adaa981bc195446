# The inventory has to permit this fault by its name: `drills: {allowed: true, extra_faults: [reboot]}`.
apiVersion: quorate/v1
scenario: member-reboot
title: The machine of one member is rebooted
hypothesis: >-
  The other members keep the quorum and serve. The machine boots and starts etcd by itself, and the member catches up.
needs:
  members: 3
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: The machine of a follower is rebooted
    fault: {kind: reboot, at: follower}
    hold: 15s
    expect: [majority-serves]
proof:
  - {check: write-gap, at_most: 10s}
  - check: nothing-lost
limits:
  recover: 15m
  duration: 1h
stop_when:
  writes_fail: 30s
