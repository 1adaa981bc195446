"""The rule that a cluster has one operation at a time.

An operation's workflow id consists of its cluster and its lock. Temporal refuses a second open workflow with the same
id, and the command then ends as `busy`. The claims on the nodes (`quorate/remote/guard.py`) also keep out an
operation that another Temporal server runs.
"""

from enum import StrEnum


class Lock(StrEnum):
    """Operations of one cluster with the same lock exclude each other. The value is part of their workflow id.

    A runbook with a name from this list has that lock; all others change nodes and share NODES.
    """

    NODES = "op"
    BACKUP = "backup"
    VERIFY = "verify"
    PRUNE = "prune"
    PROVE = "prove"
    DRILL = "drill"


def get_lock(runbook: str) -> Lock:
    return next((lock for lock in Lock if lock == runbook), Lock.NODES)


def moves_backups(runbook: str) -> bool:
    """Tell whether its steps read or write whole backups. They have a queue of their own."""
    return get_lock(runbook) not in {Lock.NODES, Lock.DRILL}
