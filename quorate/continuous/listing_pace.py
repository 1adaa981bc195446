"""The pause between two listings of a whole change log, which grows with the log."""

PAUSE_S_MIN = 3600.0
SEGMENTS_AN_HOUR = 20_000  # S3 lists 1,000 with one request


def compute_listing_pause_s(segment_count: int) -> float:
    """Compute a pause with which the requests of an hour do not grow with the log."""
    return max(PAUSE_S_MIN, 3600.0 * segment_count / SEGMENTS_AN_HOUR)
