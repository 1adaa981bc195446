"""Check claims that nodes are powered off. They count only if no observation contradicts them.

An unreachable majority may still serve on the other side of a partition. Quorate cannot see from outside whether it
is off, so a person has to vouch for it.
"""

from collections.abc import Iterator

from quorate.cluster.outage_causes import get_connection_results
from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster


def parse_power_claims(said: tuple[str, ...]) -> dict[str, str]:
    """Parse claims of the form `NODE=EVIDENCE`, by node."""
    parts = (each.partition("=") for each in said)
    return {name: evidence.strip() for name, _, evidence in parts}


def find_power_doubts(cluster: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """Return why an unreachable majority may still run, or why a node claimed to be off is not."""
    return (*find_power_contradictions(seen), *(find_unconfirmed_nodes(cluster, seen) if seen.hides_majority else ()))


def find_power_contradictions(seen: ClusterState) -> Iterator[str]:
    for name in sorted(seen.absences.powered_off):
        if name in seen.reachable:
            yield f"{name} was declared off, but it answers over SSH"
        elif name in seen.answering:
            yield f"{name} was declared off, but its etcd answers"


def find_unconfirmed_nodes(cluster: Cluster, seen: ClusterState) -> Iterator[str]:
    for member in cluster.members:
        if member.name not in seen.unreachable:
            continue
        if member.name not in seen.absences.powered_off:
            yield f"{member.name} was not declared off (`--powered-off {member.name}=EVIDENCE`)"
            continue
        found = get_connection_results(seen, member)
        for other in sorted(seen.reachable):
            if not found.get(other) or "untried" in found[other].values():
                yield f"{other} could not test whether the ports of {member.name} are closed"
            elif live := [at for at, how in found[other].items() if how == "open"]:
                yield f"{other} reaches {', '.join(live)}, so {member.name} is not off"
