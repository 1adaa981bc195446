"""A cluster as a survey has seen it, whose data each member holds, and what only looks like a lost quorum."""
