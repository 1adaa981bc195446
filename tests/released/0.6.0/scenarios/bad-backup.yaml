# The damaged backup is a copy that is made for this drill and removed again: no real backup is changed.
apiVersion: quorate/v1
scenario: bad-backup
title: The newest backup is damaged
hypothesis: >-
  A proof by a restore detects the damage, quarantines the backup, names the previous one and sends a notification.
  The next proof uses the previous backup.
needs:
  sandbox: true
stages:
  - title: Take a backup
    run: backup
  - title: A damaged copy of it is the newest backup; it is refused, and the previous one is proved
    spoil: newest
    run: prove
proof:
  - check: backup-proved
limits:
  duration: 3h
