"""Give the sandbox a program that it lacks: from the store, which gets it from the images of the cluster.

The node of a member gives its own programs. Without images, `etcd.programs` on this machine gives them.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from activities.backup.program_upload import ImageProgramUpload
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.streams.node_upload import send_program, send_restore_tool
from quorate.backup.catalogue import Manifest
from quorate.backup.programs import API_SERVER, ETCD, RESTORE_TOOL, ProgramRecord, WantedProgram, choose_program
from quorate.common.advice import advise
from quorate.common.converge import require_success
from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.drill.prove import ProveRequest, ProveStepInput
from quorate.drill.sandbox.api_server import build_program_copy, find_node_process
from quorate.node.facts.probe import Probe
from quorate.node.facts.processes import NodeProcess
from quorate.node.programs.etcd_release import ReleaseProgram
from quorate.node.programs.restore_tool import UploadedTool
from quorate.ports import ReleaseFiles, RemoteNode
from quorate.remote.command import Command

ADD_PROGRAMS = advise("page", "prove", comment="put the program into the directory that `etcd.programs` names")

ProveStep = StepContext[ProveStepInput]


@contextmanager
def refuse_damaged_programs() -> Iterator[None]:
    """Turn Corrupt into Refusal: a proof takes Corrupt for damage of the backup, and would quarantine it."""
    try:
        yield
    except Corrupt as error:
        raise Refusal(
            f"a program in the store is damaged, so the backup was not tested: {error}",
            next=advise(
                "page", "prove", comment="remove that object from the store, or install the program in the sandbox"
            ),
        ) from error


def find_release_program(releases: ReleaseFiles, source: str, name: str) -> ReleaseProgram:
    """Find a program in `etcd.programs`; Refusal says how to add it."""
    try:
        return releases.find_program(source, name)
    except BadInput as error:
        raise Refusal(f"the sandbox needs {name}, but {error}", next=ADD_PROGRAMS) from error


def require_sandbox_programs(services: Services, request: ProveRequest) -> None:
    """Raise Refusal if the sandbox has no source for etcd, or for the API server that the request asks for."""
    for name, path in ((ETCD, request.etcd), (API_SERVER, request.api_server)):
        if path:
            require_member_program(services, request, name=name, path=path)


def require_member_program(services: Services, request: ProveRequest, *, name: str, path: str) -> None:
    """Raise Refusal if the sandbox has no source for a program, as on a server of K3s."""
    if any(each.supplies(name) for each in request.images):
        return
    seen = services.hosts.survey(request.node, Probe(paths=(path,), running=True))
    if path in seen.paths or find_node_process(seen, name):
        return
    if not request.programs:
        raise Refusal(
            f"the sandbox needs {name}, but {request.node.name} neither runs it as a program of its own nor has "
            f"{path}, and `etcd.programs` is not set",
            next=ADD_PROGRAMS,
        )
    find_release_program(services.releases, request.programs, name)


@dataclass(frozen=True)
class SandboxPrograms:
    """Sends programs into the directory of one proof. They are removed with it."""

    services: Services
    step: ProveStep
    manifest: Manifest

    @property
    def request(self) -> ProveRequest:
        return self.step.task.request

    def can_send(self, kind: str) -> bool:
        """Tell whether an image or `etcd.programs` is a source. The restore tool of a release is in the store."""
        return self._is_in_image(kind) or bool(self.request.programs and kind != RESTORE_TOOL)

    def send(self, kind: str, minors: tuple[str, ...]) -> str:
        """Send a program of one of these minor versions unless it is there, and return its path."""
        request, folder = self.request, self.request.trial.programs
        if self._is_in_image(kind):
            seen = self.services.hosts.survey(request.node, Probe(spaces=(request.data_dir,)))
            upload = UploadedTool(self._find(WantedProgram(kind, seen.architecture, minors)).stored, folder)
            store = self.services.stores.at(request.store, self.step.ticket)
            send_restore_tool(self._prepare_folder(upload), upload, store, self.step.tick)
        else:
            program = find_release_program(self.services.releases, request.programs, kind)
            upload, chunks = (
                program.get_upload(folder),
                self.services.releases.read_program(request.programs, program),
            )
            send_program(self._prepare_folder(upload), upload, chunks, self.step.tick)
        return self.copy_on_node(upload.path, kind) if request.placement and kind != RESTORE_TOOL else upload.path

    def find_running(self, program: str) -> NodeProcess | None:
        """Return the process of a program on the member's node; None on a sandbox machine."""
        if not self.request.placement:
            return None
        return find_node_process(self.services.hosts.survey(self.request.node, Probe(running=True)), program)

    def is_installed(self, path: str) -> bool:
        return path in self.services.hosts.survey(self.request.node, Probe(paths=(path,))).paths

    def copy_on_node(self, source: str, program: str) -> str:
        """Copy a program of the member's node into the directory of the proof, and return the path of the copy."""
        target = self.request.trial.get_program_path(program)
        host = self.services.hosts.at(self.request.node, Probe(), self.step.ticket)
        host.look()
        require_success(host.do(build_program_copy(source, target), self.step.tick))
        return target

    def _is_in_image(self, kind: str) -> bool:
        return any(each.supplies(kind) for each in self.request.images)

    def _prepare_folder(self, upload: UploadedTool) -> RemoteNode:
        host = self.services.hosts.at(self.request.node, Probe(paths=(upload.path,)), self.step.ticket)
        host.look()
        make_folder = Command(("install", "-d", "-m", "0700", upload.home))
        require_success(host.do((*self.request.trial.prepare(), make_folder), self.step.tick))
        return host

    def _find(self, wanted: WantedProgram) -> ProgramRecord:
        request = self.request
        store = self.services.stores.at(request.store, self.step.ticket)
        upload = ImageProgramUpload(self.services, store, request.cluster, request.images, self.step.ticket)
        if record := choose_program(upload.read_records(), wanted, self.manifest):
            return record
        try:
            return upload.store_wanted(wanted, self.step.tick)
        except Refusal as error:
            raise Refusal(
                f"{request.node.name} needs a program for {self.manifest.id}: {error}",
                next=advise("page", "prove", comment="says how to install the program in the sandbox"),
            ) from error
