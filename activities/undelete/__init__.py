"""The work of an undelete: read objects from a backup, compare them with the cluster, and create the missing ones."""
