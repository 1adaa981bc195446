apiVersion: v2
name: quorate
description: >-
  Backs up and restores the etcd and the control plane of OTHER clusters. Do not run it in the cluster that it
  protects: when that cluster is down, Quorate cannot be started or reached there.
type: application
version: 0.1.0
appVersion: "0.6.0"
keywords: [etcd, backup, disaster-recovery]
