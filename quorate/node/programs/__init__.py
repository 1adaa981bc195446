"""The programs of etcd that Quorate brings to a node or runs there."""
