"""Background monitoring of the daemon, and its notifications. `pacing.py` has the intervals."""
