"""What has happened: the records of operations, their results, audit trails and reports."""
