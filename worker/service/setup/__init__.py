"""The work of `quorate init`: read a cluster, and write its inventory and keys."""
