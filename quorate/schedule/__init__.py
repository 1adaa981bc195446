"""What each schedule starts, and its names on the Temporal server."""
