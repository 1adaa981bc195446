"""The size from which a fleet counts as large. `docs/reference/large-fleets.md` lists what changes then."""

LARGE_FLEET_ABOVE = 100  # clusters
