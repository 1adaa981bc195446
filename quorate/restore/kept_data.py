"""Restore data that an earlier restore has kept: the way back after clients were admitted.

Clients may have seen newer revisions since, so the data is not put back by renames. etcd replays a copy of it like
that of any stopped member, and it is restored under new ids with a revision above everything that was served.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from quorate.advice import advise
from quorate.cluster.data_source import REPLAY, MemberHoldings, MemberSource
from quorate.cluster.history import find_furthest_data, find_newcomers, read_disk_data
from quorate.cluster.revision_loss import count_revisions_since
from quorate.cluster.state import ClusterState
from quorate.database.wal import LogPosition
from quorate.errors import BadInput
from quorate.etcd.data_loss import WriteLoss
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import is_inside
from quorate.node.facts.probe import NodeState
from quorate.node.leftovers import list_live_paths, parse_leftover_name
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.node.programs.temporary_etcd import build_temporary_etcd


@dataclass(frozen=True, slots=True)
class KeptData:
    """Kept data on one node: its `member` directory, and its log, which may have its own directory."""

    member: str
    wal: str
    size_bytes: int

    @property
    def apart(self) -> str:
        """The log's directory if it is not inside `member`, else ""."""
        return "" if self.wal == f"{self.member}/wal" else self.wal


def find_kept_data(settings: Cluster, node: NodeState, operation: str) -> KeptData | None:
    """Return what the operation has kept on a node, if anything."""
    live = node.get_directory_state(settings.etcd.data_dir).real
    for path, size_bytes in node.kept.items():
        for each in list_live_paths(live):
            if parse_leftover_name(path, each) == ("before", operation):
                member = path if each.endswith("/member") else f"{path}/member"
                return KeptData(member, find_kept_wal(settings, node, each, path) or f"{member}/wal", size_bytes)
    return None


def find_kept_wal(settings: Cluster, node: NodeState, live: str, kept: str) -> str:
    """Return where the log of `live` was kept; "" if it is in the default place. `kept` is the new name of `live`."""
    wal = node.get_directory_state(settings.etcd.wal_dir).real if settings.etcd.wal_dir else ""
    if is_inside(wal, live):
        return kept + wal.removeprefix(live)
    return f"{wal}{kept.removeprefix(live)}" if wal else ""


def choose_kept_data(
    operation: str, name: str, cluster: str, settings: Cluster, seen: ClusterState
) -> tuple[MemberSource, MemberHoldings]:
    """Choose the kept data of the named member, or else that with the furthest log; BadInput if there is none."""
    there = {
        each: found for each, node in seen.reachable.items() if (found := find_kept_data(settings, node, operation))
    }
    reaches = {
        each: reach
        for each in there
        if isinstance(reach := seen.log_positions.get(each), LogPosition) and reach.cluster_id
    }
    if name and name not in there:
        raise BadInput(
            f"{name} has no data kept by {operation}; {_describe_holders(operation, there)}",
            next=advise("tidy", cluster),
        )
    if not reaches or (name and name not in reaches):
        why = "; ".join(f"{each}: {seen.log_positions[each]}" for each in sorted(there) if each in seen.log_positions)
        reason = (
            f"none of the kept write-ahead logs can be read ({why})" if there else _describe_holders(operation, there)
        )
        raise BadInput(f"no data kept by {operation} can be restored: {reason}", next=advise("tidy", cluster))
    best = name or _choose_furthest(seen, reaches)
    member = next(each for each in settings.members if each.name == best)
    node, found = seen.reachable[best], there[best]
    scratch = replace(build_temporary_etcd(settings, member, node), member=found.member, wal_dir=found.apart)
    version = find_restore_tool(settings.etcd, node).version
    source = MemberSource(best, REPLAY, scratch, operation)
    holdings = MemberHoldings(best, reaches[best].cluster_id, 0, found.size_bytes, version, operation=operation)
    return source, holdings


def _choose_furthest(seen: ClusterState, there: Iterable[str]) -> str:
    """Choose the furthest data of the previous cluster; if none is known to be of it, the furthest of all."""
    kept = {name: data for name, data in sorted(read_disk_data(seen).items()) if name in set(there)}
    young = find_newcomers(seen, kept)
    found = find_furthest_data(seen, [each for name, each in kept.items() if name not in young] or kept.values())
    assert found, "a log with a cluster id was found"
    return found.member


def describe_kept_data_losses(source: MemberSource, seen: ClusterState) -> Iterator[str]:
    """Describe the writes since the earlier restore, which are given up, with their number if it is on record."""
    began = next((each for each in seen.lineages if each.operation == source.operation), None)
    first = began.served_revision if began else 0
    written = count_revisions_since(seen, began.after, first) if began and first else 0
    now = max((etcd.revision for etcd in seen.answering.values()), default=0)
    both = f": it started at {first}, the cluster is now at {now}" if now - first == written else ""
    since = f", at least {written} revisions{both}" if written else ""
    yield WriteLoss(f"since {source.operation} admitted clients{since}").describe()


def _describe_holders(operation: str, there: dict[str, KeptData]) -> str:
    return f"it is on {', '.join(sorted(there))}" if there else f"no node has data of {operation}"
