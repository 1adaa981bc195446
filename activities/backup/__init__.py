"""Take, verify, prune, copy and import backups."""
