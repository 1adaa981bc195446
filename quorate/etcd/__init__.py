"""The answers of etcd's API, such as ids, members and hashes, and the checks of a restored cluster."""
