"""What a person can do with backups: list, find, verify, pull, protect, prune, import and extract them.

Work that runs in this process takes `fields`, the JSON fields of its result. It fills them in as they become known,
so that the caller has them after an error too, and it records them as the outcome of the operation.
"""
