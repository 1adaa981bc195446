"""Look for old data on the nodes that have left a cluster, until it is gone or accepted."""

from contextlib import suppress
from typing import TYPE_CHECKING

from activities.cluster.queries import ask_all
from activities.streams.compression import decompress_any
from quorate.database.wal import build_log_owner_command, read_log_position
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.kept_data import (
    RecordedNode,
    build_former_node_finding,
    decide_old_paths,
    get_log_directory,
    has_left,
    may_report_kept_data,
)
from quorate.errors import CommandFailed, NoAnswer
from quorate.node.facts.probe import Probe
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.ports import RemoteNodes
from quorate.restore.node_plans import list_url_ports
from worker.state.recorded_nodes import RecordedNodes

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

ANSWER_S = 10.0


def find_former_node_findings(wiring: Wiring, context: DiagnosisContext) -> tuple[Finding, ...]:
    """Log in to a former node only after `keep`, and never again once its data was seen to be gone."""
    if not may_report_kept_data(context):
        return ()
    records = RecordedNodes(wiring.settings.operations, wiring.settings.state)
    overdue = records.list_overdue(context.name, context.settings.keep, context.now.timestamp())
    if not (former := {each.key: each for each in overdue if has_left(each, context)}):
        return ()
    within_s = wiring.links.extend_wait(max(ANSWER_S, wiring.timeout_s))
    found = ask_all(former, lambda key: read_old_paths(wiring.hosts, context, former[key]), within_s)
    with suppress(OSError):  # whoever may only read the state directory looks again the next time
        records.settle(former[key] for key, paths in found.items() if paths == ())
    return tuple(
        build_former_node_finding(context, former[key], paths) for key, paths in found.items() if paths != ()
    )


def read_old_paths(hosts: RemoteNodes, context: DiagnosisContext, record: RecordedNode) -> tuple[str, ...] | NoAnswer:
    if not record.host:
        return NoAnswer(f"it did not answer when {record.operation} went on without it")
    node, data_dir = record.build_node(context.name, context.settings), record.directories[0]
    probe = Probe(paths=(f"{data_dir}/member/snap/db",), directories=record.directories)
    state, cluster_id = hosts.survey(node, probe | build_process_probe(context.settings.etcd.process)), ""
    if state.has_database(data_dir):
        with suppress(CommandFailed):
            head = hosts.read(node, build_log_owner_command(get_log_directory(record)))
            cluster_id = read_log_position(decompress_any(head, f"the log of {node.name}")).cluster_id
    is_running = not state.listening.isdisjoint(list_url_ports(record.peer_urls))
    return decide_old_paths(
        record, state, data_cluster_id=cluster_id, own_ids=context.seen.related(), is_running=is_running
    )
