"""Continuous backup: the change log of a cluster, its moments, and how a moment becomes a snapshot."""
