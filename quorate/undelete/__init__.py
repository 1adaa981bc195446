"""The rules of an undelete: what is missing in a cluster, in which order it is created, and which rights that needs."""
