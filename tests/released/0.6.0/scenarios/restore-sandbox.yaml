# Suitable for every night: the cluster itself is not changed.
apiVersion: quorate/v1
scenario: restore-sandbox
title: The newest data is restored in the sandbox
hypothesis: >-
  The newest backup that counts can be decrypted and restored within the objective. An etcd started from it has the
  content digest and the HashKV of the manifest. With continuous backup, the newest moment is served too. If the
  inventory has an API server for the sandbox, it becomes ready and reads every namespace and Secret. Everything is
  removed afterwards.
needs:
  sandbox: true
stages:
  - title: Restore it in the sandbox, start etcd from it, compare, and remove everything
    run: prove
    at: latest
proof:
  - check: backup-proved
  - check: rto
  - check: rpo
limits:
  duration: 3h
