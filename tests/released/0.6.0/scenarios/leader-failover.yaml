# Measures how long writes fail when the leader stops.
apiVersion: quorate/v1
scenario: leader-failover
title: The leader is stopped, then killed
hypothesis: >-
  The other members elect a new leader and serve. Writes pause for a few seconds at most, and no acknowledged write is
  lost. The restarted member catches up and has the same data.
needs:
  members: 3
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: The leader is stopped
    fault: {kind: stop, at: leader}
    hold: 15s
    expect: [another-leader, majority-serves]
  - title: The leader is killed, and cannot hand over its role
    fault: {kind: kill, at: leader}
    hold: 15s
    expect: [another-leader, majority-serves]
proof:
  - {check: write-gap, at_most: 10s}
  - {check: read-gap, at_most: 10s}
  - check: nothing-lost
limits:
  recover: 90s
  duration: 10m
stop_when:
  writes_fail: 30s
