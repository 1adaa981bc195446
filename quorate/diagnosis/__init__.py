"""Findings about a cluster, the ways to recover, the one next command, and the remedies that the daemon may start."""
