"""The gate `not-mounted`, which every runbook has that writes to etcd's disk or starts etcd.

No override exists: the next boot would cover whatever is written beneath the mount point. A person who gives up a
dead disk removes its entry from the node.
"""

from collections.abc import Callable, Iterable, Mapping

from quorate.cluster.state import ClusterState
from quorate.engine.gates import GateRule, Override
from quorate.errors import Refusal
from quorate.node.facts.probe import NodeState
from quorate.remote.mounts import NOT_MOUNTED, NOT_MOUNTED_PAGE


def describe_missing_mounts(nodes: Mapping[str, NodeState], names: Iterable[str]) -> str:
    """Describe the missing mounts of the named nodes; "" if they have none."""
    return "; ".join(
        f"on {name}, {mount.describe()}"
        for name in sorted(nodes.keys() & set(names))
        for mount in nodes[name].unmounted
    )


def build_mount_gate[Case](select: Callable[[Case], tuple[ClusterState, Iterable[str]]]) -> GateRule[Case]:
    """Build the gate of a runbook. `select` returns the survey, and the nodes on which it writes or starts etcd."""

    def check_mounts(case: Case) -> str:
        seen, names = select(case)
        evidence = describe_missing_mounts(seen.reachable, names)
        return (
            evidence and f"{evidence}. Mount the disk, which may still have the data. If it is dead, remove its entry"
        )

    return GateRule(NOT_MOUNTED, check_mounts, Override.NEVER)


def require_mounts(seen: ClusterState, names: Iterable[str]) -> None:
    """Raise Refusal in place of the gate, for a runbook that has no table of gates."""
    if evidence := describe_missing_mounts(seen.reachable, names):
        raise Refusal(f"{NOT_MOUNTED}: {evidence}; nothing was changed", next=NOT_MOUNTED_PAGE)
