"""Files of Quorate's own machine: the audit trail, caches, credentials and programs."""
