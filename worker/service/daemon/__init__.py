"""Start, stop and reload the daemon."""
