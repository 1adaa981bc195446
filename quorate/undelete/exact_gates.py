"""The reasons not to write former records into etcd."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from quorate.cluster.state import Lineage
from quorate.engine.plan import Gate
from quorate.errors import NoAnswer
from quorate.kubernetes.encryption import EncryptionConfig

CONTROLLERS_GATE, RECORDS_GATE, SOURCE_GATE = "controllers-unstoppable", "records-unreadable", "records-foreign"
EXACT_GATES = (
    (CONTROLLERS_GATE, "Quorate cannot stop every controller manager", False),
    (RECORDS_GATE, "an API server may be unable to read some of the former records", False),
    (SOURCE_GATE, "the records are not trusted, or are not from this cluster's history", True),
)
NAMES_SHOWN = 3


@dataclass(frozen=True, slots=True)
class ControlNode:
    """The facts that the exact way needs about one node of the control plane."""

    encryption: EncryptionConfig = field(default_factory=EncryptionConfig, repr=False)
    config_file: str = ""  # of a server of K3s
    obstacle: str = ""  # why its controller manager cannot be stopped and started


def list_node_gates(answers: Mapping[str, object]) -> Iterator[Gate]:
    """Refuse unless every node and API server answers, and no node has an obstacle."""
    reasons = [
        *(each.reason for each in answers.values() if isinstance(each, NoAnswer)),
        *(
            f"{name}: {each.obstacle}"
            for name, each in answers.items()
            if isinstance(each, ControlNode) and each.obstacle
        ),
    ]
    if reasons:
        yield Gate(CONTROLLERS_GATE, "; ".join(reasons), overridable=False)


def list_record_gates(problems: Mapping[str, str]) -> Iterator[Gate]:
    """Refuse if any record has a problem. `problems` has a reason for each object, or ""."""
    names = dict[str, list[str]]()
    for name, reason in problems.items():
        names.setdefault(reason, []).append(name)
    groups = [
        f"{', '.join(listed[:NAMES_SHOWN])}"
        f"{f' and {len(listed) - NAMES_SHOWN} more' * (len(listed) > NAMES_SHOWN)}: {why}"
        for why, listed in names.items()
        if why
    ]
    if groups:
        yield Gate(RECORDS_GATE, "; ".join(groups), overridable=False)


def list_ancestor_ids(cluster_id: str, lineages: Iterable[Lineage]) -> set[str]:
    """List the id of the cluster, and those that it had before its restores."""
    earlier, ids = {each.after: each.before for each in lineages}, set[str]()
    while cluster_id not in ids:
        ids.add(cluster_id)
        cluster_id = earlier.get(cluster_id, cluster_id)
    return ids
