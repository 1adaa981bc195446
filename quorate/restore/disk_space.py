"""Check that each node has enough disk space for a restore, in every directory that the restore uses."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.cluster.answers import get_failure
from quorate.cluster.data_source import MemberHoldings, RestoreOrigin, can_stream
from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import RESERVE_BYTES, WAL_BYTES, compute_staging_bytes, format_mib
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import PROGRAM_BYTES, find_local_image, find_restore_tool
from quorate.node.programs.temporary_etcd import find_sent_etcd
from quorate.restore.login_rehearsal import choose_rehearsal_source


@dataclass(frozen=True, slots=True)
class ExtraSpace:
    """Space that one node needs beyond what all nodes need.

    `on_top` adds it to the common need of the same directory; otherwise nothing else is needed there.
    """

    path: str
    size_bytes: int
    what: str
    on_top: bool = True

    def describe(self, name: str) -> str:
        where = f"more on {name}" if self.on_top else f"at {self.path} on {name}"
        return f", and {format_mib(self.size_bytes)} {where}, for {self.what}"


def check_disk_space(cluster: Cluster, seen: ClusterState, origin: RestoreOrigin) -> str:
    """Describe missing space for staged data and tools, and what a person could remove; "" if all fits."""
    everywhere, short, more = compute_space_needs(cluster, origin.size_bytes), list[str](), list[str]()
    for name, node in sorted(seen.reachable.items()):
        extras = tuple(list_extra_space(name, node, cluster, seen, origin))
        lacking = find_missing_space(node, sum_space(everywhere, extras))
        short += [f"{name} has {said}" for said in lacking.values()]
        more += [each.describe(name) for each in extras if each.path in lacking]
    listed = ", ".join(f"{format_mib(size_bytes)} at {path}" for path, size_bytes in everywhere.items())
    on_nodes = f"{'; '.join(short)}; needed are {listed}{''.join(more)}" if short else ""
    return "; ".join(filter(None, (on_nodes, get_failure(seen.restore.fold_room))))


def compute_space_needs(cluster: Cluster, size_bytes: int) -> dict[str, int]:
    """Return the bytes needed by directory.

    If the log has its own directory on the same disk, the result is more than enough.
    """
    log = {cluster.etcd.wal_dir: WAL_BYTES + RESERVE_BYTES} if cluster.etcd.wal_dir else {}
    return {cluster.etcd.data_dir: compute_staging_bytes(size_bytes), **log}


def list_extra_space(
    name: str, node: NodeState, cluster: Cluster, seen: ClusterState, origin: RestoreOrigin
) -> Iterator[ExtraSpace]:
    trial = choose_rehearsal_source(cluster, seen, origin)
    tries = trial is not None and trial.member == name
    if tries:
        yield ExtraSpace(cluster.etcd.data_dir, origin.size_bytes, "the copy on which the login is tested")
    if cluster.has_server_token:
        # At its start a server copies its data directory, and defragments. One of these has the snapshot's room.
        yield ExtraSpace(cluster.etcd.data_dir, origin.size_bytes, "the copies that the server makes at its start")
    runs_a_copy = tries or (
        isinstance(origin, MemberHoldings) and origin.member == name and is_replayed(origin, cluster, seen)
    )
    yield from list_tool_space(cluster, node, runs_a_copy=runs_a_copy)


def is_replayed(origin: MemberHoldings, cluster: Cluster, seen: ClusterState) -> bool:
    """Tell whether etcd replays a copy of the data, because no member streams it."""
    return bool(origin.operation) or not can_stream(origin.member, cluster, seen)


def list_tool_space(cluster: Cluster, node: NodeState, *, runs_a_copy: bool = False) -> Iterator[ExtraSpace]:
    """Yield the space for programs copied to a node.

    They lie beside the claim, perhaps on the disk of data or log.
    """
    found, home = find_restore_tool(cluster.etcd, node), cluster.lock_dir
    copied = bool(found.image) + (runs_a_copy and bool(find_local_image(cluster.etcd, node)))
    size_bytes = copied * PROGRAM_BYTES + (found.stored.size_bytes if found.stored else 0)
    if runs_a_copy and (sent_etcd := find_sent_etcd(cluster, node)):
        size_bytes += sent_etcd.size_bytes
    if not size_bytes or home not in node.spaces:
        return
    what = "the tools that are copied there"
    device = node.devices.get(home, home)
    if beside := next((path for path in cluster.etcd.directories if node.devices.get(path) == device), ""):
        yield ExtraSpace(beside, size_bytes, what)
    else:
        yield ExtraSpace(home, size_bytes + RESERVE_BYTES, what, on_top=False)


def sum_space(everywhere: dict[str, int], extras: Iterable[ExtraSpace]) -> dict[str, int]:
    """Add up the bytes needed on one node, by directory."""
    whole = dict(everywhere)
    for each in extras:
        whole[each.path] = whole.get(each.path, 0) + each.size_bytes
    return whole


def find_missing_space(node: NodeState, whole: dict[str, int]) -> dict[str, str]:
    """Describe directories with too little free space, and what earlier operations have kept there."""
    return {
        path: f"{format_mib(free)} free at {path}{describe_removable_data(node, path, size_bytes)}"
        for path, size_bytes in whole.items()
        if (free := node.spaces.get(path, 0)) < size_bytes
    }


def describe_removable_data(node: NodeState, path: str, needed_bytes: int) -> str:
    """Describe data kept by earlier operations. Only a person removes it."""
    real = node.directories[path].real if path in node.directories else path
    kept = {each: size_bytes for each, size_bytes in node.kept.items() if each.startswith((f"{real}.", f"{real}/"))}
    if not kept:
        return ""
    listed = ", ".join(f"{each} ({format_mib(size_bytes)})" for each, size_bytes in sorted(kept.items()))
    with_it = node.spaces.get(path, 0) + sum(kept.values())
    fits = "there would be enough space" if with_it >= needed_bytes else f"only {format_mib(with_it)} would be free"
    return f", where earlier operations have kept {listed}: if you remove all of it, {fits}"
