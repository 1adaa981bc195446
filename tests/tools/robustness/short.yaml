# A drill for the runs with faults: both kinds of fault, each for no longer than it takes to be seen.
apiVersion: quorate/v1
scenario: short
title: One is stopped, another is cut off
hypothesis: The others go on, and nothing is left of either.
needs: {members: 3}
steady: [quorum, every-member, no-alarms, same-data]
stages:
  - title: The leader is stopped
    fault: {kind: stop, at: leader}
    hold: 3s
    expect: [majority-serves]
  - title: A follower is cut from its peers
    fault: {kind: cut, at: follower}
    hold: 3s
    expect: [majority-serves]
proof:
  - check: nothing-lost
limits: {recover: 90s, duration: 10m}
stop_when: {writes_fail: 60s}
