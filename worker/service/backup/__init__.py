"""What a person can do with backups: list, find, verify, pull, protect, prune, import and extract them.

Work that runs in this process takes the `answer` of its command. It fills in the fields as they become known, so that
the caller has them after an error too, and it records them as the outcome of the operation.
"""
