"""Scheduled runs back to back through one daemon, and what the daemon uses afterwards."""
