"""Poll members and stores, update the metrics, notify, and start remedies. `pacing.py` has the intervals."""
