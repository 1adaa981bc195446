"""What the daemon watches in the background, and whom it tells. `pacing.py` has the intervals."""
