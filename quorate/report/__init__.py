"""The report of an operation: RTO and RPO, its formats, and its seal."""
