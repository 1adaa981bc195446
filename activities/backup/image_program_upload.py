"""Copy programs from the images on a cluster's nodes into the store, for a sandbox that has none."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from activities.backup.program_upload import ProgramUpload, ReadProgram, abandon_dead_uploads, upload_unless_stalled
from activities.cluster.queries import ask_all
from activities.engine.audited import AuditedHosts
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from quorate.backup.image_programs import (
    RECORD_SUFFIX,
    ImageProgram,
    ProgramRecord,
    WantedProgram,
    format_program_prefix,
    format_programs_prefix,
    get_program_kind,
    list_image_programs,
    read_program_records,
)
from quorate.backup.pod_sources import PodSource
from quorate.backup.restore_tools import list_object_sizes
from quorate.converge import Heartbeat
from quorate.errors import NoAnswer, Refusal
from quorate.etcd.members import get_minor_version
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.restore_tool import build_image_read_command
from quorate.ports import ObjectStore, RemoteNodes
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupStepInput

BACKUP_SURVEY_S = 5.0  # a backup does not wait longer for a node: the next one asks again
SURVEY_S = 30.0


def keep_sandbox_programs(services: Services, step: StepContext[BackupStepInput]) -> tuple[str, ...]:
    """Store the programs after a backup, so that it can be read when the nodes are gone. A failure is a note."""
    request = step.task.request
    if not request.images:
        return ()
    store = services.stores.at(request.store, step.ticket)
    upload = ImageProgramUpload(services, store, request.cluster, request.images, step.ticket)
    return upload_unless_stalled("a program for the sandbox", upload.store_missing, services, step.tick)


@dataclass(frozen=True)
class ImageProgramUpload:
    """Stores the programs of one cluster."""

    services: Services
    store: ObjectStore
    cluster: str
    sources: tuple[PodSource, ...]
    ticket: Ticket

    def read_records(self) -> tuple[ProgramRecord, ...]:
        return tuple(read_program_records(self.store, self.cluster, self.services.find_signers(self.cluster)))

    def store_missing(self, tick: Heartbeat) -> None:
        """Store every program that the store lacks in this minor version and architecture."""
        abandon_dead_uploads(self.store, format_programs_prefix(self.cluster), self.services.clock)
        records = list(self.read_records())
        survey_s = self.services.links.extend_wait(BACKUP_SURVEY_S, SURVEY_ROUND_TRIPS)
        for found in survey_images(self.services.hosts, self.sources, survey_s).programs:
            kind, minor = get_program_kind(found.program), get_minor_version(found.version)
            if not any(map(WantedProgram(kind, found.architecture, (minor,)).fits, records)):
                records.append(self._store(found, tick))

    def store_wanted(self, wanted: WantedProgram, tick: Heartbeat) -> ProgramRecord:
        """Store a program from any node that has it. Refusal says what each node has instead."""
        tick(f"looking for {wanted} in the images of the cluster")
        sources = tuple(each for each in self.sources if each.supplies(wanted.kind))
        survey = survey_images(self.services.hosts, sources, SURVEY_S)
        if found := next(filter(wanted.fits, survey.programs), None):
            return self._store(found, tick)
        raise Refusal(f"the store has no trusted {wanted}, and no node has it in an image ({survey.describe()})")

    def _store(self, found: ImageProgram, tick: Heartbeat) -> ProgramRecord:
        command = build_image_read_command(found.image, found.program)
        return self.store_program(found, partial(self.services.hosts.read, found.node, command), tick)

    def store_program(self, found: ImageProgram, read: ReadProgram, tick: Heartbeat) -> ProgramRecord:
        ticket, upload = self.ticket, ProgramUpload(read, self.store, tick)
        attempt = f"{ticket.operation}-{ticket.turn}-{ticket.attempt}"
        prefix = format_program_prefix(self.cluster, found)
        # An upload that stalled may have left its object. Without this, every backup would leave another.
        leftover_key = max((key for key in list_object_sizes(self.store, prefix) if key.endswith(".zst")), default="")
        stored = upload.store_program(f"{prefix}{attempt}.zst", leftover_key=leftover_key)
        record = ProgramRecord(
            **stored.build_record_fields(ticket.operation, self.services.clock),
            program=found.program,
            version=found.version,
            architecture=found.architecture,
            image=found.image,
            node=found.node.name,
        )
        self.store.put(f"{prefix}{attempt}{RECORD_SUFFIX}", (record.sign(self.services.load_key()),), tick)
        return record


@dataclass(frozen=True, slots=True)
class ImageSurvey:
    """The programs that the nodes have, and by node why it has not answered; "" if it has."""

    programs: tuple[ImageProgram, ...]
    problems: dict[str, str]

    def describe(self) -> str:
        return "; ".join(self._describe_nodes())

    def _describe_nodes(self) -> Iterator[str]:
        for name, problem in self.problems.items():
            own = (f"{each.image} for {each.architecture}" for each in self.programs if each.node.name == name)
            images = ", ".join(dict.fromkeys(own)) or "no image that `ctr` lists with a version"
            yield f"{name}: {problem}" if problem else f"{name} has {images}"


def survey_images(hosts: AuditedHosts | RemoteNodes, sources: tuple[PodSource, ...], within_s: float) -> ImageSurvey:
    """Ask all nodes at the same time, so that a dead one hides no other."""
    nodes = {each.node.name: each.node for each in sources}
    probes = dict.fromkeys(nodes, Probe())
    for source in sources:
        probes[source.node.name] |= source.probe
    answers = ask_all(nodes, lambda name: hosts.survey(nodes[name], probes[name]), within_s)
    programs = (
        program
        for source in sources
        if isinstance(seen := answers[source.node.name], NodeState)
        for program in list_image_programs(source, seen)
    )
    problems = {name: each.reason if isinstance(each, NoAnswer) else "" for name, each in answers.items()}
    return ImageSurvey(tuple(programs), problems)
