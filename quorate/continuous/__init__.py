"""The change log: its segments, chains and moments, how a moment becomes a snapshot, and how mistakes are found."""
