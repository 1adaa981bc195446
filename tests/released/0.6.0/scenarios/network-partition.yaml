# One member, then the leader, loses the connection to its peers. Clients can still reach it.
apiVersion: quorate/v1
scenario: network-partition
title: One member, then the leader, is disconnected from its peers
hypothesis: >-
  The disconnected member accepts no writes. The majority continues to serve, with a new leader if the leader was
  disconnected. After the reconnection the member catches up, and no acknowledged write is lost.
needs:
  members: 3
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: A follower is disconnected from its peers
    fault: {kind: cut, at: follower}
    hold: 15s
    expect: [minority-refuses, majority-serves]
  - title: The leader is disconnected from its peers
    fault: {kind: cut, at: leader}
    hold: 20s
    expect: [minority-refuses, majority-serves, another-leader]
proof:
  - {check: write-gap, at_most: 15s}
  - {check: read-gap, at_most: 15s}
  - check: nothing-lost
limits:
  recover: 90s
  duration: 15m
stop_when:
  writes_fail: 30s
