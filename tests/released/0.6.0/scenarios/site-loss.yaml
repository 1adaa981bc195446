# The cluster is not contacted. `quorate page site-loss-drill` says what the drill needs, and what it does not prove.
apiVersion: quorate/v1
scenario: site-loss
title: The cluster is lost with all its machines
hypothesis: >-
  The offline kit, the secrets that it lists and the store are enough. The kit trusts the signer of the newest backup,
  and its key opens that backup. The bundle gives the files for machines with other addresses. In the sandbox, etcd
  and the API server serve the data with the new certificates. On K3s, the token opens the authorities.
stages:
  - title: Make the files for new machines, and serve the newest backup in the sandbox
    run: prove-site
proof:
  - check: backup-proved
limits:
  duration: 3h
