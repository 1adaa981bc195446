"""Rehearse a restore: its gates, its writes and its tool, and whether the sandbox could run it."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import cached_property

from activities.backup.program_upload import SURVEY_S, survey_images
from activities.cluster.queries import read_node_text
from activities.drill.sandbox_member import SandboxMembers
from activities.drill.sandbox_programs import find_release_program, require_sandbox_programs
from activities.streams.codecs import decompress_zstd
from activities.streams.pipeline import verify_sha256
from quorate.backup.programs import (
    API_SERVER,
    ETCD,
    RESTORE_TOOL,
    ImageProgram,
    ProgramRecord,
    WantedProgram,
    choose_stored_tool,
    read_program_records,
)
from quorate.backup.request import PodSource, list_pod_sources
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import CommandFailed, QuorateError, Refusal
from quorate.common.quantities import format_size
from quorate.drill.prove import build_prove_request
from quorate.drill.sandbox.api_server import parse_kubernetes_version
from quorate.drill.sandbox.etcd_server import (
    build_sandbox_node,
    build_version_command,
    check_etcd_version,
    name_sandbox,
)
from quorate.drill.sandbox.member_choice import describe_placement
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate
from quorate.etcd.members import EtcdStatus, get_minor_version
from quorate.inventory.machines import Sandbox
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import is_inside
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.restore_tool import (
    RestoreTool,
    advise_fetch,
    check_release_tool,
    describe_missing_tool,
    find_restore_tool,
)
from quorate.node.programs.sample_restore import SAMPLE_RESTORE_BYTES, build_sample_restore, build_sample_writes
from quorate.node.programs.temporary_etcd import can_use_sent_etcd
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.disk_sync import get_parent
from quorate.remote.sudo_log import build_sudo_log_refusal
from quorate.restore.distributions import UNTRIED_GATE, list_untried_gates
from quorate.restore.gates import get_newest_version
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, WarningText, build_failure, build_warning

# Rehearse a restore: its gates for the cluster, and its writes and its tool on each node.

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
    return read_node_text(wiring.hosts, node, command)


def read_stored_tool(wiring: Wiring, cluster: str, tool: StoredTool) -> Iterator[bytes]:
    if tool.is_local:
        return wiring.releases.read_program(tool.key, wiring.releases.find_program(tool.key, tool.program))
    if tool.unsigned:
        advice = advise("page", "tool-unsigned", comment="says what to do")
        raise Refusal(f"the node has no restore tool, and {tool.unsigned}", next=advice)
    store = wiring.joined_stores.at(wiring.settings.get_store(cluster))
    return decompress_zstd(verify_sha256(store.get(tool.key), tool.stored_sha256, tool.key), tool.key)


# Check whether backups could be restored in the sandbox now; nothing is left there.


def check_sandbox(wiring: Wiring, name: str, sandbox: Sandbox, version: str) -> str:
    """Log in, and say where each program for the running etcd `version` comes from."""
    if sandbox.on_member:
        return check_member_sandbox(wiring, name)
    node = build_sandbox_node(wiring.settings.get_cluster(name), sandbox)
    paths = tuple(filter(None, (sandbox.etcd, sandbox.api_server)))
    node_state = wiring.hosts.survey(
        node, Probe(paths=paths, spaces=(sandbox.data_dir,), tools=(sandbox.restore_tool,))
    )
    if node_state.is_sudo_logged:
        raise build_sudo_log_refusal(node.name)
    programs = SandboxProgramCheck(wiring, name, sandbox, node, node_state, get_minor_version(version))
    unknown = WarningText("the cluster's etcd version is unknown, so the programs cannot be compared with it")
    parts: list[str] = [programs.check_etcd(), programs.check_restore_tool()] if version else [unknown]
    if sandbox.api_server:
        parts.append(programs.check_api_server(sandbox.api_server))
    description = f"{', '.join(parts)}; {format_size(node_state.spaces.get(sandbox.data_dir, 0))} free"
    return WarningText(description) if any(isinstance(each, WarningText) for each in parts) else description


def check_member_sandbox(wiring: Wiring, name: str) -> str:
    """Name the follower that would be chosen for a backup of the present size, or warn with the gates."""
    request = build_prove_request(wiring.settings.inventory, name, "doctor", "")
    members = SandboxMembers(wiring.services, request, Ticket(request.operation, 0, 0, "sandbox"))
    sizes = (each.db_bytes for each in members.read_statuses().values() if isinstance(each, EtcdStatus))
    try:
        placement = members.choose_placement(max(sizes, default=0))
        if request.token_file:
            require_sandbox_programs(wiring.services, request.with_placement(placement))
    except Refusal as error:
        return WarningText(str(error))
    return f"the node of the follower {describe_placement(placement)}"


@dataclass
class SandboxProgramCheck:
    """Looks for each program where a proof does: in the sandbox, in the store, and in the images on the nodes."""

    wiring: Wiring
    cluster: str
    sandbox: Sandbox
    node: Node
    node_state: NodeState
    minor: str  # of the cluster's etcd

    def check_etcd(self) -> str:
        path = self.sandbox.etcd
        output = (
            b"".join(self.wiring.hosts.read(self.node, build_version_command(path))) if self._has_file(path) else b""
        )
        try:
            check_etcd_version(output.decode(errors="replace"), self.minor, path, self.node.name)
        except Refusal:
            if description := self._find_in_images(ETCD, self.minor):
                return description
            raise
        return f"etcd {self.minor}"

    def check_restore_tool(self) -> str:
        version = self.node_state.tools.get(self.sandbox.restore_tool, "")
        if get_minor_version(version) == self.minor:
            return f"restore tool {version}"
        own_tool = f"restore tool {version}, which has another version" if version else "no restore tool"
        store = self.wiring.joined_stores.at(self.wiring.settings.get_store(self.cluster))
        try:
            signers = self.wiring.find_signers(self.cluster)
            stored_tool = choose_stored_tool(store, self.minor, self.node_state.architecture, signers)
        except QuorateError as error:
            return WarningText(f"{own_tool}, and it is unknown whether the store has one: {error}")
        if stored_tool and not stored_tool.unsigned:
            return f"{own_tool}: the one in the store is uploaded"
        missing = WarningText(f"{own_tool}, and the store has no trusted restore tool of etcd {self.minor}")
        return self._find_in_images(RESTORE_TOOL, self.minor) or missing

    def check_api_server(self, path: str) -> str:
        """Refusal if the program or `openssl` cannot be started, or the program gives no version."""
        place = name_sandbox(self.node.name)
        try:
            b"".join(self.wiring.hosts.read(self.node, Command(("openssl", "version"))))
            if not self._has_file(path) and (description := self._find_in_images(API_SERVER)):
                return description
            output = b"".join(self.wiring.hosts.read(self.node, build_version_command(path)))
        except CommandFailed as error:
            raise Refusal(f"no API server can run in {place}: {error}") from error
        if not (version := parse_kubernetes_version(output.decode(errors="replace"))):
            raise Refusal(f"{path} on {place} is not a kube-apiserver")
        return f"API server {version}"

    def _has_file(self, path: str) -> bool:
        return path in self.node_state.paths

    def _find_in_images(self, kind: str, *minors: str) -> str:
        """Describe a program from the cluster's images, or else from `etcd.programs`; "" if there is none."""
        if not any(each.supplies(kind) for each in self._sources):
            source = self.wiring.settings.get_cluster(self.cluster).etcd.programs
            if not source or kind == RESTORE_TOOL:
                return ""
            return f"{find_release_program(self.wiring.releases, source, kind).name} comes from {source}"
        wanted = WantedProgram(kind, self.node_state.architecture, minors)
        if records := sorted(filter(wanted.fits, self._records), key=lambda each: each.created_at):
            return f"{records[-1].program} {records[-1].version} comes from the store"
        if image := next(filter(wanted.fits, self._images), None):
            return WarningText(f"{image.program} {image.version} is only on the nodes until a backup stores it")
        return ""

    @cached_property
    def _sources(self) -> tuple[PodSource, ...]:
        return list_pod_sources(self.cluster, self.wiring.settings.get_cluster(self.cluster))

    @cached_property
    def _records(self) -> tuple[ProgramRecord, ...]:
        store = self.wiring.joined_stores.at(self.wiring.settings.get_store(self.cluster))
        return tuple(read_program_records(store, self.cluster, self.wiring.find_signers(self.cluster)))

    @cached_property
    def _images(self) -> tuple[ImageProgram, ...]:
        return survey_images(self.wiring.hosts, self._sources, SURVEY_S).programs
