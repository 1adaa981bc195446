"""Give the sandbox a program that it lacks: from the store, which gets it from the images of the cluster.

The node of a member gives its own programs.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from activities.backup.image_program_upload import ImageProgramUpload
from activities.engine.services import Services
from activities.streams.node_upload import send_restore_tool
from quorate.advice import advise
from quorate.backup.catalogue import Manifest
from quorate.backup.image_programs import RESTORE_TOOL, ProgramRecord, WantedProgram, choose_program
from quorate.converge import Heartbeat, require_success
from quorate.errors import Corrupt, Refusal
from quorate.node.probe import Probe
from quorate.node.processes import NodeProcess
from quorate.node.restore_tool import UploadedTool
from quorate.remote.command import Command, Ticket
from quorate.runbooks.prove import ProveRequest
from quorate.sandbox.member_files import build_program_copy, find_node_process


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


@dataclass(frozen=True)
class SandboxPrograms:
    """Sends programs into the directory of one proof. They are removed with it."""

    services: Services
    request: ProveRequest
    manifest: Manifest
    ticket: Ticket
    tick: Heartbeat

    def can_send(self, kind: str) -> bool:
        """Tell whether the cluster runs this kind of program from an image."""
        return any(each.supplies(kind) for each in self.request.images)

    def send(self, kind: str, minors: tuple[str, ...]) -> str:
        """Send a program of one of these minor versions unless it is there, and return its path."""
        request, folder = self.request, self.request.trial.programs
        seen = self.services.hosts.survey(request.node, Probe(spaces=(request.data_dir,)))
        upload = UploadedTool(self._find(WantedProgram(kind, seen.architecture, minors)).stored, folder)
        host = self.services.hosts.at(request.node, Probe(paths=(upload.path,)), self.ticket)
        host.look()
        make_folder = Command(("install", "-d", "-m", "0700", folder))
        require_success(host.do((*request.trial.prepare(), make_folder), self.tick))
        store = self.services.stores.at(request.store, self.ticket)
        send_restore_tool(host, upload, store, self.ticket, self.tick)
        return self.copy_on_node(upload.path, kind) if request.placement and kind != RESTORE_TOOL else upload.path

    def find_running(self, program: str) -> NodeProcess | None:
        """Return the process of a program on the member's node; None on a sandbox machine."""
        if not self.request.placement:
            return None
        return find_node_process(self.services.hosts.survey(self.request.node, Probe(running=True)), program)

    def copy_on_node(self, source: str, program: str) -> str:
        """Copy a program of the member's node into the directory of the proof, and return the path of the copy."""
        target = self.request.trial.get_program_path(program)
        host = self.services.hosts.at(self.request.node, Probe(), self.ticket)
        host.look()
        require_success(host.do(build_program_copy(source, target), self.tick))
        return target

    def _find(self, wanted: WantedProgram) -> ProgramRecord:
        request = self.request
        store = self.services.stores.at(request.store, self.ticket)
        upload = ImageProgramUpload(self.services, store, request.cluster, request.images, self.ticket)
        if record := choose_program(upload.read_records(), wanted, self.manifest):
            return record
        try:
            return upload.store_wanted(wanted, self.tick)
        except Refusal as error:
            raise Refusal(
                f"{request.node.name} needs a program for {self.manifest.id}: {error}",
                next=advise("page", "prove", comment="says how to install the program in the sandbox"),
            ) from error
