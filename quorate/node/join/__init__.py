"""Let a node join a cluster: as a member of etcd, or through kubeadm."""
