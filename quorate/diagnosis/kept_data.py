"""The finding `kept-data`: copies of the database that stay on nodes for longer than `keep`.

Such a copy has every Secret of its time. Quorate never removes one by itself.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace

from quorate.common.advice import Advice, advise
from quorate.common.errors import NoAnswer
from quorate.common.operation_ids import parse_operation_time
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.etcd.membership import get_member_list
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.machines import OwnSsh
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.leftovers import list_real_live_paths, parse_leftover_name
from quorate.remote.command import Node, format_root_ssh, quote_script


@dataclass(frozen=True, slots=True)
class RecordedNode:
    """The node of a member, as the last operation that moved its data or removed it has recorded it.

    Without a `host`, it did not answer at that time.
    """

    name: str
    operation: str
    host: str = ""
    ssh: OwnSsh | None = None  # only its address and account; keys and routes are those of the inventory
    machine: str = ""
    peer_urls: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()  # of the data, and of a separate log
    cluster_id: str = ""

    @property
    def key(self) -> str:
        return self.host or self.name

    def is_listed(self, settings: Cluster) -> bool:
        return any(self.key == (each.host if self.host else each.name) for each in settings.members)

    def build_node(self, cluster: str, settings: Cluster) -> Node:
        assert settings.ssh, "a cluster without SSH has no former nodes"
        return Node(self.name, self.host, settings.ssh.apply_own(self.ssh), settings.lock_dir, cluster)


def list_kept_copies(node: NodeState, directories: Iterable[str]) -> dict[str, str]:
    """Return by path the operation of each copy beside these directories."""
    lives = list_real_live_paths(node, directories)
    return {path: found[1] for path in node.kept for live in lives if (found := parse_leftover_name(path, live))}


def is_overdue(operation: str, keep_s: float, now: float) -> bool:
    return now - parse_operation_time(operation) > keep_s


def may_report_kept_data(case: DiagnosisContext) -> bool:
    """Tell whether the cluster serves undisturbed. In an incident, an old copy may be the way back."""
    return case.settings.has_nodes and case.seen.has_quorum and not case.claim


def diagnose_kept_data(case: DiagnosisContext) -> Iterator[Finding]:
    """Report overdue copies on the nodes of the inventory."""
    keep_s, now = case.settings.keep, case.now.timestamp()
    overdue = [
        (name, path)
        for name, node in sorted(case.seen.reachable.items())
        for path, operation in list_kept_copies(node, case.settings.etcd.directories).items()
        if is_overdue(operation, keep_s, now)
    ]
    if overdue and may_report_kept_data(case):
        names = join_names({name for name, _ in overdue})
        message = f"old copies of the database have been on {names} for more than {format_setting_duration(keep_s)}"
        evidence = ", ".join(f"{name}:{path}" for name, path in overdue)
        yield Finding("kept-data", "WARN", message, evidence, advise("tidy", case.name))


def select_last_records(records: Iterable[RecordedNode]) -> tuple[RecordedNode, ...]:
    """Keep the last record of each node, from the oldest on. One without a host renews the last of its name."""
    last: dict[str, RecordedNode] = {}
    for record in records:
        earlier = next((each for each in reversed(last.values()) if each.name == record.name), None)
        node = replace(earlier, operation=record.operation) if earlier and not record.host else record
        last.pop(node.key, None)
        last[node.key] = node
    return tuple(last.values())


def has_left(record: RecordedNode, case: DiagnosisContext) -> bool:
    """Tell whether a node is neither in the inventory nor in the cluster, also under another address."""
    namesake = case.seen.nodes.get(record.name)
    is_replaced = isinstance(namesake, NodeState) and namesake.machine != record.machine
    if record.is_listed(case.settings) or (namesake and not is_replaced):
        return False
    return not any(set(row.peer_urls) & set(record.peer_urls) for row in get_member_list(case.seen.answering))


def get_log_directory(record: RecordedNode) -> str:
    data_dir, *separate = record.directories
    return separate[0] if separate else f"{data_dir}/member/wal"


def decide_old_paths(
    record: RecordedNode, node: NodeState, *, data_cluster_id: str, own_ids: Collection[str], is_running: bool
) -> tuple[str, ...] | NoAnswer:
    """List the old data on a former node. Its data directory counts only if the log there names our cluster."""
    if record.machine and node.machine != record.machine:
        return ()  # the machine was installed again
    data_dir, *separate = record.directories
    copies = tuple(list_kept_copies(node, record.directories))
    if not node.has_database(data_dir):
        return copies
    if not data_cluster_id:
        return NoAnswer(f"{data_dir} has a database, and no log there says of which cluster")
    if data_cluster_id not in {record.cluster_id, *own_ids}:
        return copies
    if is_running:
        return NoAnswer(f"etcd runs there on the data in {data_dir}")
    return *copies, f"{data_dir}/member", *separate


def build_former_node_finding(
    case: DiagnosisContext, record: RecordedNode, paths: tuple[str, ...] | NoAnswer
) -> Finding:
    """Give the command that removes the data only if the cluster has a backup from after the node has left."""
    place = f"the former node {record.name}" + (f" ({record.host})" if record.host else "")
    accept = advise("accept", record.operation, comment="if that machine is gone, or its disk was wiped")
    if isinstance(paths, NoAnswer):
        message = f"it is unknown whether {place} still has a copy of the database"
        return Finding("kept-data", "WARN", message, paths.reason, accept)
    newest, advice = case.newest, advise("backup", case.name, comment="before you remove that copy")
    if (
        newest
        and not case.is_newest_unlinked
        and newest.created_at.timestamp() > parse_operation_time(record.operation)
    ):
        shell = format_root_ssh(record.build_node(case.name, case.settings))
        advice = Advice(f"{shell} {quote_script(shlex.join(('rm', '-rf', '--', *paths)))}")
    evidence = f"{', '.join(paths)}; if it is meant to stay: `{accept.format_command()}`"
    return Finding("kept-data", "WARN", f"{place} still has a copy of the database", evidence, advice)
