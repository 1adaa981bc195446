"""Check whether backups could be restored in the sandbox now; nothing is left there."""

from dataclasses import dataclass
from functools import cached_property

from activities.backup.program_upload import SURVEY_S, survey_images
from activities.drill.sandbox_member import SandboxMembers
from activities.drill.sandbox_programs import find_release_program, require_sandbox_programs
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
from quorate.etcd.members import EtcdStatus, get_minor_version
from quorate.inventory.machines import Sandbox
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.sudo_log import build_sudo_log_refusal
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import WarningText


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
