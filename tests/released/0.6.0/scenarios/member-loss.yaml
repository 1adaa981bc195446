# One member loses its data and is replaced while the others serve.
apiVersion: quorate/v1
scenario: member-loss
title: One member is killed and loses its data; it is replaced
hypothesis: >-
  The other members keep the quorum and serve throughout. The member is removed, rejoins with an empty directory as a
  learner, gets its vote, and has the same data as the others.
needs:
  members: 3
steady: [quorum, every-member, no-alarms, same-data, every-apiserver]
stages:
  - title: A follower is killed and loses its data, and the member is replaced
    fault: {kind: wipe, at: follower}
    run: replace-member
proof:
  - check: replaced
  - {check: write-gap, at_most: 10s}
  - check: nothing-lost
limits:
  recover: 3m
  duration: 1h
