"""What only a restore from a survivor promises: its files stay as they are, and nodes that wait stay fenced."""

from typing import TYPE_CHECKING

from tests.tools.robustness.acknowledged import list_missing_keys

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.tools.robustness.readings import Evidence, NodeReading


def list_survivor_flaws(seen: Evidence) -> Iterator[str]:
    """List the broken promises. They hold at every hold and at every end."""
    if seen.survivor:
        yield from list_changed_files(seen)
        yield from list_second_clusters(seen)
        for name, node in seen.after.nodes.items():
            if is_waiting(node, seen) and not (node.bars and node.unit in {"inactive", "failed"}):
                yield f"{name} has not joined, and is not fenced: etcd.service is {node.unit}"


def is_waiting(node: NodeReading, seen: Evidence) -> bool:
    """Tell whether the node's old data is set aside, and it has no new data."""
    return seen.kept in node.directories and seen.before.live not in node.directories


def list_changed_files(seen: Evidence) -> Iterator[str]:
    node = seen.after.nodes[seen.survivor]
    if seen.kept in node.directories and node.unchanged is not None and seen.kept not in node.unchanged:
        yield f"{seen.survivor}: the files in {seen.kept} are not those that its etcd has left"


def list_second_clusters(seen: Evidence) -> Iterator[str]:
    """Wiped nodes that start by themselves found a cluster with the old id."""
    old = {member.cluster_id for member in seen.before.members.values()}
    if late := [each for each in seen.writes if each.cluster_id in old and each.began > seen.lost_at]:
        yield f"the old cluster id has acknowledged {late[0].key} after its quorum was lost"
    if len(new := {each.cluster_id for each in seen.writes} - {"", *old}) > 1:
        yield f"several new clusters have acknowledged writes: {', '.join(sorted(new))}"


def list_missing_at_hold(seen: Evidence) -> Iterator[str]:
    """List what a serving member lacks. Clients write on, so only the writes from before the hold count."""
    old = {member.cluster_id for member in seen.before.members.values()}
    writes = [each for each in seen.writes if each.ended < seen.ended]
    for name, member in seen.after.members.items() if seen.survivor else ():
        if member.cluster_id not in old:
            yield from (f"{name}: {each}" for each in list_missing_keys(seen, writes, member.keys))
