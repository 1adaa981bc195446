"""Draft the inventory that `quorate init` writes, or add a cluster to an existing one."""
