"""The health of one cluster and of all: asked now, or as the daemon knows it."""
