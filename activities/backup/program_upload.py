"""Keep the programs of a restore in the store: upload them from a node, an image or this machine, and copy them."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import wait
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from activities.attempt import AttemptThreads
from activities.backup.upload_cleanup import abandon_upload, list_open_uploads
from activities.cluster.queries import ask_all
from activities.engine.audited import AuditedHosts
from activities.engine.deadlines import ignore_progress, start_deadline
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from activities.streams.codecs import compress_zstd, decompress_zstd
from activities.streams.pipeline import StreamChecksum, drain_stream, report_chunks, run_both, verify_sha256
from quorate.backup.catalogue import Manifest, read_small_object
from quorate.backup.programs import (
    RECORD_SUFFIX,
    TOOLS_PREFIX,
    ImageProgram,
    NodeTool,
    ProgramRecord,
    ToolManifest,
    WantedProgram,
    find_tool_key,
    find_undescribed_tool,
    format_program_prefix,
    format_programs_prefix,
    format_tools_prefix,
    get_program_kind,
    list_image_programs,
    list_object_sizes,
    read_program_records,
    read_signed_tools,
    select_missing_tools,
)
from quorate.backup.request import PodSource
from quorate.backup_runbooks.backup import BackupStepInput, get_node_information
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import AlreadyThere, Corrupt, Missing, NoAnswer, QuorateError, Refusal, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.etcd.members import get_minor_version
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.restore_tool import RestoreTool, build_image_read_command, check_release_tool
from quorate.ports import ObjectStore, RemoteNodes
from quorate.remote.command import Command, Ticket

# Upload a program into the store: compressed, and read back. Restore tools and the sandbox's programs use this.

STALL_S = 30.0  # half of the step's time, because the snapshot is already published
POLL_S = 1.0
# Clusters share the tools, so an upload may belong to another backup. None takes this long, and no clock is so wrong.
DEAD_S = 86400.0
ReadProgram = Callable[[], Iterable[bytes]]


def upload_unless_stalled(
    what: str, upload: Callable[[Heartbeat], None], services: Services, tick: Heartbeat
) -> tuple[str, ...]:
    """Run an upload for as long as it reports something new. Return a note if it fails or stalls."""
    clock, limit_s = services.clock, services.links.extend_wait(STALL_S, SURVEY_ROUND_TRIPS)
    last_report, deadline, stall = "", start_deadline(clock, limit_s), f"it made no progress for {limit_s:.0f} s"

    def note_progress(report: str) -> None:
        nonlocal last_report, deadline
        if deadline.is_over:
            raise Unreachable(stall)
        if report != last_report:
            last_report, deadline = report, start_deadline(clock, limit_s)

    pool = AttemptThreads(1, "tool")
    running_upload = pool.submit(upload, note_progress)
    pool.shutdown(wait=False)
    while not wait([running_upload], POLL_S).done and not deadline.is_over:
        tick(f"{last_report} of {what}" if last_report else f"storing {what}")
    try:
        running_upload.result(0)
    except TimeoutError:
        return (f"{what} was not copied to the store: {stall}",)
    except Exception as error:  # noqa: BLE001 - the snapshot exists, whatever is wrong with a tool
        return (f"{what} was not copied to the store: {error}",)
    return ()


def abandon_dead_uploads(store: ObjectStore, prefix: str, clock: Clock) -> None:
    """Remove old uploads of programs. One may belong to another machine, so it counts as dead only after a day."""
    for each in list_open_uploads(store, prefix):
        if each.moved < clock.time() - DEAD_S:
            abandon_upload(store, each)


@dataclass(frozen=True, slots=True)
class StoredProgram:
    """The checksums of a stored program, and of its compressed object."""

    key: str
    program: StreamChecksum
    packed: StreamChecksum

    def build_record_fields(self, operation: str, clock: Clock) -> dict[str, Any]:
        """Return the fields that the manifest of a tool and the record of a sandbox's program share."""
        return {
            "key": self.key,
            "size_bytes": self.program.size_bytes,
            "sha256": self.program.sha256,
            "stored_bytes": self.packed.size_bytes,
            "stored_sha256": self.packed.sha256,
            "operation": operation,
            "created_at": datetime.fromtimestamp(int(clock.time()), UTC),
        }


@dataclass(frozen=True, slots=True)
class ProgramUpload:
    """The upload of one program into the store."""

    read: ReadProgram
    store: ObjectStore
    tick: Heartbeat

    def store_program(self, key: str, *, leftover_key: str) -> StoredProgram:
        """Store the program, unless a failed upload has left this very program: a store never removes an object."""
        return self._verify_leftover(leftover_key) or self._upload(key)

    def _upload(self, key: str) -> StoredProgram:
        sent, packed = StreamChecksum(), StreamChecksum()
        self.store.put(key, packed.of(compress_zstd(sent.of(self._read_program()))), self.tick)
        stored = self._read_back(key)
        if (stored.program.size_and_sha256, stored.packed.size_and_sha256) != (
            sent.size_and_sha256,
            packed.size_and_sha256,
        ):
            raise Corrupt(f"the store returned other data than was written to {key}")
        return stored

    def _verify_leftover(self, key: str) -> StoredProgram | None:
        if not key:
            return None
        source = StreamChecksum()
        drain_stream(source.of(self._read_program()))
        try:
            stored = self._read_back(key)
        except Corrupt, Missing:
            return None
        return stored if stored.program.size_and_sha256 == source.size_and_sha256 else None

    def _read_back(self, key: str) -> StoredProgram:
        stored = StoredProgram(key, StreamChecksum(), StreamChecksum())
        chunks = report_chunks(stored.packed.of(self.store.get(key)), "read back", self.tick)
        drain_stream(stored.program.of(decompress_zstd(chunks, key)))
        return stored

    def _read_program(self) -> Iterator[bytes]:
        return report_chunks(self.read(), "read", self.tick)


# Keep a restore tool in the store. It comes from a node, or from this machine.
#
# A later backup completes an object that lacks its description. To remove it instead, a backup would need the right
# to delete, which it does not need otherwise.


def write_tool_manifests(store: ObjectStore, tool: ToolManifest, signed_copy: bytes, tick: Heartbeat) -> None:
    """Write the plain manifest of a stored program, then its signed copy. An object that exists is kept."""
    for key, content in ((tool.manifest_key, tool.encode()), (tool.signed_key, signed_copy)):
        with suppress(AlreadyThere):
            store.put(key, (content,), tick)


@dataclass(frozen=True)
class RestoreToolUpload:
    services: Services

    def keep(self, step: StepContext[BackupStepInput]) -> tuple[str, ...]:
        """Store the tool. Return why it is missing after all; a failure does not affect the backup."""
        if not step.task.request.tool:
            return ()
        return upload_unless_stalled(
            "the restore tool", lambda tick: self._keep(replace(step, tick=tick)), self.services, step.tick
        )

    def store_fetched_tool(
        self, store: ObjectStore, offer: NodeTool, read: ReadProgram, cluster: str, ticket: Ticket
    ) -> None:
        upload = ProgramUpload(read, store, ignore_progress)
        sizes = list_object_sizes(store, format_tools_prefix(offer.version))
        self._store(upload, offer, find_undescribed_tool(sizes, offer), cluster, ticket)

    def _keep(self, step: StepContext[BackupStepInput]) -> None:
        task = step.task
        assert task.choice, "published before it was chosen"
        store = self.services.stores.at(task.request.store, step.ticket)
        sizes, _ = run_both(
            partial(list_object_sizes, store, format_tools_prefix(task.choice.version)),
            partial(abandon_dead_uploads, store, f"{TOOLS_PREFIX}/", self.services.clock),
        )
        signers = self.services.find_signers(task.request.cluster)
        signed = [each.manifest_key for each in read_signed_tools(store, sizes, signers)]
        on_nodes = select_missing_tools(get_node_information(task).tools, task.choice.version, signed)
        for offer in on_nodes:
            node = next(node for node in task.request.nodes if node.name == offer.node)
            read = partial(self.services.hosts.read, node, Command(("cat", "--", offer.path), prints_much=True))
            upload = ProgramUpload(read, store, step.tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, step.ticket)
        if task.request.programs and not on_nodes and (release_tool := self._try_release(step, signed)):
            offer, read_release = release_tool
            upload = ProgramUpload(read_release, store, step.tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, step.ticket)

    def _try_release(
        self, step: StepContext[BackupStepInput], signed: list[str]
    ) -> tuple[NodeTool, ReadProgram] | None:
        """Run the tool of `etcd.programs` on the node that has sent the snapshot; None if the store has a tool.

        Only that run shows the tool's version, and that it fits the node's architecture.
        """
        task = step.task
        assert task.choice
        source, version, releases = task.request.programs, task.choice.version, self.services.releases
        node = next(node for node in task.request.nodes if node.name == task.choice.target.name)
        architecture = self.services.hosts.survey(node, Probe(spaces=("/",))).architecture
        if find_tool_key(signed, version, architecture):
            return None
        read = partial(releases.read_program, source, releases.find_program(source, RestoreTool("", version).program))
        chunks = report_chunks(read(), "tested", step.tick)
        output = self.services.hosts.try_program(node, ("version",), chunks, step.ticket)
        return NodeTool(node.name, source, check_release_tool(source, output, version), architecture), read

    def _store(self, upload: ProgramUpload, offer: NodeTool, leftover_key: str, cluster: str, ticket: Ticket) -> None:
        """Store and sign a tool. Every attempt has its own key."""
        key = f"{offer.name}.{ticket.operation}-{ticket.attempt}.zst"
        stored = upload.store_program(key, leftover_key=leftover_key)
        manifest = ToolManifest(
            **stored.build_record_fields(ticket.operation, self.services.clock),
            program=offer.program,
            version=offer.version,
            architecture=offer.architecture,
            cluster=cluster,
            node=offer.node,
            path=offer.path,
        )
        write_tool_manifests(upload.store, manifest, manifest.sign(self.services.load_key()), ignore_progress)


# Copy the restore tools to another store, so that it is enough for a restore.


def copy_restore_tools(
    services: Services, source: ObjectStore, target: ObjectStore, backup: Manifest, tick: Heartbeat
) -> str:
    """Copy the signed tools for a backup that the target lacks or has archived. Return why that failed."""
    prefix, signers = format_tools_prefix(backup.source.version), services.find_signers(backup.cluster)
    try:
        listing = target.ls(prefix)
        present, archived = {each.key for each in listing}, {each.key for each in listing if each.is_archived}
        for tool in read_signed_tools(source, list_object_sizes(source, prefix), signers):
            copy = tool.avoid_keys(archived)
            if copy.signed_key in present:
                continue
            tick(f"copying {tool.key}")
            with suppress(AlreadyThere):
                target.put(copy.key, verify_sha256(source.get(tool.key), tool.stored_sha256, tool.key), tick)
            drain_stream(verify_sha256(target.get(copy.key), copy.stored_sha256, copy.key))
            signed = read_small_object(source, tool.signed_key) if copy == tool else copy.sign(services.load_key())
            write_tool_manifests(target, copy, signed, tick)
    except QuorateError as error:
        return str(error)
    return ""


# Copy programs from the images on a cluster's nodes into the store, for a sandbox that has none.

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
