"""Look again at what operations have left behind: what is worse, and old data on nodes that have left."""

from contextlib import suppress
from typing import TYPE_CHECKING

from activities.cluster.queries import ask_all
from activities.streams.codecs import decompress_any
from quorate.cluster.comparison.observations import OBJECT_KINDS, Look, map_machine_hosts
from quorate.cluster.comparison.regressions import (
    Difference,
    Verdict,
    compare_looks,
    describe_difference,
    is_cluster_process,
)
from quorate.common.errors import CommandFailed, NoAnswer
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
from quorate.diagnosis.rules import merge_findings
from quorate.etcd.database.wal import build_log_owner_command, read_log_position
from quorate.node.facts.probe import Probe
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.ports import RemoteNodes
from quorate.restore.node_plans import list_url_ports
from worker.state.recorded_facts import OpenRegression, RegressionRecords
from worker.state.recorded_nodes import RecordedNodes

if TYPE_CHECKING:
    from activities.cluster.cluster_observer import ClusterObserver
    from worker.runtime.wiring import Wiring


# The finding `worse`: look again at what operations have left worse, until it is mended or accepted.

ANSWER_S = 10.0
START_S = 360.0  # a kubelet waits up to 300 s before it starts a container again


def find_regression_findings(wiring: Wiring, context: DiagnosisContext) -> tuple[Finding, ...]:
    """Ask the cluster only if something is open, and not while an operation or a freeze stops its processes."""
    records = RegressionRecords(wiring.settings.operations, wiring.settings.state)
    if context.claim or context.frozen or not (regressions := select_due(records.list_open(context.name), context)):
        return ()
    return review_regressions(wiring.observer, records, context, regressions)


def select_due(regressions: tuple[OpenRegression, ...], context: DiagnosisContext) -> tuple[OpenRegression, ...]:
    """Leave out the regressions of a machine or a Kubernetes that the cluster no longer has."""
    settings = context.settings
    machines = {"", *map_machine_hosts(settings)} - set(context.seen.left_out_by)
    return tuple(
        each
        for each in regressions
        if each.regression.node in machines and (settings.kubernetes or each.regression.kind not in OBJECT_KINDS)
    )


def close_mended(
    observer: ClusterObserver,
    records: RegressionRecords,
    context: DiagnosisContext,
    regressions: tuple[OpenRegression, ...],
) -> dict[OpenRegression, Difference]:
    """Observe the regressions again, close those that are mended, and return the others with their present state."""
    observations = tuple(each.regression.observation for each in regressions)
    look = observer.look_again(context.name, context.settings, observations, within_s=ANSWER_S)
    differences = {each.before: each for each in compare_looks(Look(observations), look)}
    unmended = {
        entry: differences[observation]
        for entry, observation in zip(regressions, observations, strict=True)
        if observation in differences
    }
    with suppress(OSError):  # whoever may only read the state directory looks again the next time
        records.close(each for each in regressions if each not in unmended)
    return unmended


def review_regressions(
    observer: ClusterObserver,
    records: RegressionRecords,
    context: DiagnosisContext,
    regressions: tuple[OpenRegression, ...],
) -> tuple[Finding, ...]:
    """Return a finding for each regression that is not mended. If several concern one thing, the newest counts."""
    findings = {
        each.line: build_finding(context, each, difference)
        for each, difference in close_mended(observer, records, context, regressions).items()
        if not each.starting or has_failed_to_start(context, each, difference)
    }
    return merge_findings(findings.values())


def has_failed_to_start(context: DiagnosisContext, entry: OpenRegression, difference: Difference) -> bool:
    """Whether something that was starting has had enough time.

    An outage, etcd and the control plane are left out, because they have findings of their own.
    """
    return (
        context.now.timestamp() - entry.ended > START_S
        and context.seen.has_quorum
        and difference.verdict is not Verdict.UNKNOWN
        and not is_cluster_process(context.settings, difference.before)
    )


def build_finding(context: DiagnosisContext, entry: OpenRegression, difference: Difference) -> Finding:
    is_unknown = difference.verdict is Verdict.UNKNOWN
    regression = entry.regression if is_unknown else describe_difference(context.name, context.settings, difference)
    evidence = (
        f"since {entry.operation}{'; it cannot be seen now' if is_unknown else ''}; "
        f"if it is meant to stay so: `quorate accept {entry.operation}`"
    )
    finding = Finding("worse", "WARN", regression.problem, evidence, regression.advice)
    return finding.name_member(regression.node) if regression.node else finding


# Look for old data on the nodes that have left a cluster, until it is gone or accepted.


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
