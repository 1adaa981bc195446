"""The etcd and the API server that are started from a backup, and which member can spare its node for them."""
