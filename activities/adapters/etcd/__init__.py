"""etcd's API over gRPC, and its metrics."""
