"""The names of the files in an operation's record. A listing needs these, and none of the types of a plan."""

import re

ADMISSION_FILE = "admission.json"  # links the cluster ids while a restore that serves has no outcome yet
OUTCOME_KEY = re.compile(r"/outcome(-\d+)?\.json$")  # an operation that was taken over has one more outcome
CLUSTER_FILE = "cluster"  # file in the state directory that names the operation's cluster


def get_record_directory(cluster: str, operation: str) -> str:
    """Return the path of an operation's record, relative to a state directory or a store's prefix."""
    return f"{cluster}/operations/{operation}"
