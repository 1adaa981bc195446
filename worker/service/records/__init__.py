"""The records of operations: their results, audit trails and reports."""
