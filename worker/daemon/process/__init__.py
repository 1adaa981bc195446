"""The daemon's own process: its health, its logs and its threads."""
