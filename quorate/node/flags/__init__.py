"""Compare, judge and edit the flags of etcd and of the API servers."""
