"""Rehearse a restore: its gates for the cluster, and its writes and its tool on each node."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from activities.streams.checksums import verify_sha256
from activities.streams.codecs import decompress_zstd
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import QuorateError, Refusal
from quorate.common.quantities import format_size
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import is_inside
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import (
    RestoreTool,
    advise_fetch,
    check_release_tool,
    describe_missing_tool,
    find_restore_tool,
)
from quorate.node.programs.sample_restore import SAMPLE_RESTORE_BYTES, build_sample_restore, build_sample_writes
from quorate.node.programs.temporary_etcd import can_use_sent_etcd
from quorate.remote.command import Node
from quorate.remote.disk_sync import get_parent
from quorate.restore.distributions import UNTRIED_GATE, list_untried_gates
from quorate.restore.gates import get_newest_version
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, build_failure, build_warning

# These gates show no defect: they end with an operation, or want a person's word at the time of the restore.
WARNING_GATES = frozenset({"claimed", "learner", "unknown-clients", "second-etcd", UNTRIED_GATE})
SILENCE_GATES = frozenset({"node-unreachable", "majority-unreachable"})


def check_restore_gates(
    wiring: Wiring, name: str, cluster: Cluster, survey: ClusterState, reported: Collection[str] = ()
) -> list[DoctorCheck]:
    """Return one check for each gate that would refuse, except for the ids in `reported`. No node is changed."""
    if not cluster.is_managed("restore") or not survey.reachable:
        return []
    request = OperationRequest(
        "restore-rehearsal", name, cluster, wiring.settings.get_store(name), "", RestoreOptions()
    )
    try:
        gates = wiring.surveyor.rehearse_gates(request, survey)
    except QuorateError as error:
        failure = build_failure("restorable", name, error, advise("page", "restorable"))
        return [replace(failure, evidence=f"a restore would be refused: {failure.evidence}")]
    if not (gates := (*gates, *list_untried_gates(cluster, wiring.list_tried_distributions))):
        return [DoctorCheck("restorable", name, ok=True, evidence="if the quorum is lost, no gate refuses a restore")]
    return [describe_gate(name, each) for each in gates if each.id not in reported]


def describe_gate(name: str, gate: Gate) -> DoctorCheck:
    evidence = f"a restore would be refused by the gate {gate.id}: {gate.evidence}"
    advice = advise_fetch(name) if gate.id == "no-tool" else advise("page", gate.id, comment="says what to do")
    if gate.id in WARNING_GATES:
        return build_warning("restorable", name, evidence, advice)
    return DoctorCheck("restorable", name, ok=False, evidence=evidence, advice=advice)


def check_restore_writes(wiring: Wiring, node: Node, cluster: Cluster, state: NodeState) -> Iterator[DoctorCheck]:
    """Report the first directory in which a restore could not write. It builds beside the data, or inside a mount."""
    if state.unmounted:  # the gate names it
        return
    data, *logs = map(state.get_directory_state, cluster.etcd.directories)
    beside_data = data.real if data.mounted else get_parent(data.real)
    beside_logs = (get_parent(each.real) for each in logs if not is_inside(each.real, data.real))
    for directory in dict.fromkeys((cluster.lock_dir, beside_data, *beside_logs)):
        try:
            list(wiring.hosts.read(node, build_sample_writes(directory)))
        except QuorateError as error:
            failure = build_failure("restorable", node.name, error, advise("page", "restorable"))
            yield replace(failure, evidence=f"a restore could not write in {directory}: {failure.evidence}")
            return


def check_restore_tool(wiring: Wiring, node: Node, cluster: Cluster, survey: ClusterState) -> DoctorCheck:
    """Let the tool that a restore would use restore a sample. It needs the minor version of etcd."""
    name, state = node.name, survey.reachable[node.name]
    tool, etcd = find_restore_tool(cluster.etcd, state), survey.answering.get(name)
    etcd_version = etcd.version if etcd else get_newest_version(survey)
    if not tool.version:
        evidence = describe_missing_tool(cluster.etcd, state)
        return DoctorCheck("restore-tool", name, ok=False, evidence=evidence, advice=advise_fetch(node.cluster))
    if state.spaces.get(cluster.lock_dir, SAMPLE_RESTORE_BYTES) < SAMPLE_RESTORE_BYTES:
        needed = format_size(SAMPLE_RESTORE_BYTES)
        return build_warning(
            "restore-tool", name, f"it was not tried: that needs {needed} free at {cluster.lock_dir}"
        )
    is_local = bool(tool.stored and tool.stored.is_local)
    source = (tool.stored.key if is_local else "the store") if tool.stored else tool.image or tool.path
    try:
        version = check_release_tool(source, restore_sample(wiring, node, tool), etcd_version or tool.version)
    except QuorateError as error:
        return build_failure("restore-tool", name, error, advise("page", "restore-tool", comment="says what to do"))
    evidence = f"the tool {version} from {source} has restored a sample"
    if not cluster.distribution and can_use_sent_etcd(cluster, state) and not state.stored_etcd:
        lack = "but the node has no etcd with which Quorate can read its stopped member, or let it join"
        return build_warning("restore-tool", name, f"{evidence}, {lack}", advise_fetch(node.cluster))
    if is_local or not etcd_version:
        doubt = "the store has it only after the next backup" if is_local else "etcd's version is unknown"
        return build_warning("restore-tool", name, f"{evidence}, but {doubt}")
    return DoctorCheck("restore-tool", name, ok=True, evidence=evidence)


def restore_sample(wiring: Wiring, node: Node, tool: RestoreTool) -> str:
    command = build_sample_restore(tool, get_parent(node.lock_dir))
    if tool.stored:
        return wiring.hosts.feed(node, command, read_stored_tool(wiring, node.cluster, tool.stored))
    return b"".join(wiring.hosts.read(node, command)).decode(errors="replace")


def read_stored_tool(wiring: Wiring, cluster: str, tool: StoredTool) -> Iterator[bytes]:
    if tool.is_local:
        return wiring.releases.read_program(tool.key, wiring.releases.find_program(tool.key, tool.program))
    if tool.unsigned:
        advice = advise("page", "tool-unsigned", comment="says what to do")
        raise Refusal(f"the node has no restore tool, and {tool.unsigned}", next=advice)
    store = wiring.joined_stores.at(wiring.settings.get_store(cluster))
    return decompress_zstd(verify_sha256(store.get(tool.key), tool.stored_sha256, tool.key), tool.key)
