"""Take back a mistake without a restore: undelete and revert."""
