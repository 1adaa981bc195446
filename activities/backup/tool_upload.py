"""Upload a restore tool from a node or from this machine into the store: compressed, and read back."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import wait
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial

from activities.attempt import AttemptThreads
from activities.backup.upload_cleanup import abandon_upload, list_open_uploads
from activities.engine.services import Services
from activities.streams.checksums import StreamChecksum, drain_stream
from activities.streams.compression import compress_zstd, decompress_zstd
from activities.streams.pipeline import run_both
from quorate.backup.restore_tools import (
    TOOLS_PREFIX,
    NodeTool,
    ToolManifest,
    find_tool_key,
    find_undescribed_tool,
    format_tools_prefix,
    list_object_sizes,
    read_signed_tools,
    select_missing_tools,
)
from quorate.converge import Clock, Heartbeat
from quorate.errors import AlreadyThere, Corrupt, Missing, Unreachable
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.node.facts.probe import Probe
from quorate.node.programs.restore_tool import RestoreTool, check_release_tool
from quorate.ports import ObjectStore
from quorate.remote.command import Command, Ticket
from quorate.runbooks.backup import BackupStepInput, get_node_information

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
    last_report, deadline, stall = "", clock.monotonic() + limit_s, f"it made no progress for {limit_s:.0f} s"

    def note_progress(report: str) -> None:
        nonlocal last_report, deadline
        if clock.monotonic() >= deadline:
            raise Unreachable(stall)
        if report != last_report:
            last_report, deadline = report, clock.monotonic() + limit_s

    pool = AttemptThreads(1, "tool")
    running_upload = pool.submit(upload, note_progress)
    pool.shutdown(wait=False)
    while not wait([running_upload], POLL_S).done and clock.monotonic() < deadline:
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


def write_tool_manifests(store: ObjectStore, tool: ToolManifest, signed_copy: bytes, tick: Heartbeat) -> None:
    """Write the plain manifest of a stored program, then its signed copy. An object that exists is kept."""
    for key, content in ((tool.manifest_key, tool.encode()), (tool.signed_key, signed_copy)):
        with suppress(AlreadyThere):
            store.put(key, (content,), tick)


@dataclass(frozen=True)
class RestoreToolUpload:
    services: Services

    def keep(self, task: BackupStepInput, ticket: Ticket, tick: Heartbeat) -> tuple[str, ...]:
        """Store the tool. Return why it is missing after all; a failure does not affect the backup."""
        if not task.request.tool:
            return ()
        return upload_unless_stalled("the restore tool", partial(self._keep, task, ticket), self.services, tick)

    def store_fetched_tool(
        self, store: ObjectStore, offer: NodeTool, read: ReadProgram, cluster: str, ticket: Ticket
    ) -> None:
        upload = ProgramUpload(read, store, drop_progress)
        sizes = list_object_sizes(store, format_tools_prefix(offer.version))
        self._store(upload, offer, find_undescribed_tool(sizes, offer), cluster, ticket)

    def _keep(self, task: BackupStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        assert task.choice, "published before it was chosen"
        store = self.services.stores.at(task.request.store, ticket)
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
            upload = ProgramUpload(read, store, tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, ticket)
        if task.request.programs and not on_nodes and (release_tool := self._try_release(task, signed, ticket, tick)):
            offer, read_release = release_tool
            upload = ProgramUpload(read_release, store, tick)
            self._store(upload, offer, find_undescribed_tool(sizes, offer), task.request.cluster, ticket)

    def _try_release(
        self, task: BackupStepInput, signed: list[str], ticket: Ticket, tick: Heartbeat
    ) -> tuple[NodeTool, ReadProgram] | None:
        """Run the tool of `etcd.programs` on the node that has sent the snapshot; None if the store has a tool.

        Only that run shows the tool's version, and that it fits the node's architecture.
        """
        assert task.choice
        source, version, releases = task.request.programs, task.choice.version, self.services.releases
        node = next(node for node in task.request.nodes if node.name == task.choice.target.name)
        architecture = self.services.hosts.survey(node, Probe(spaces=("/",))).architecture
        if find_tool_key(signed, version, architecture):
            return None
        read = partial(releases.read_program, source, releases.find_program(source, RestoreTool("", version).program))
        output = self.services.hosts.try_program(node, ("version",), report_chunks(read(), "tested", tick), ticket)
        return NodeTool(node.name, source, check_release_tool(source, output, version), architecture), read

    def _store(self, upload: "ProgramUpload", offer: NodeTool, left: str, cluster: str, ticket: Ticket) -> None:
        """Store and sign a tool.

        Every attempt has its own key, unless the store has this very program already.
        """
        laid = upload.finished(left) or upload.put(f"{offer.name}.{ticket.operation}-{ticket.attempt}.zst")
        made = ToolManifest(
            key=laid.key,
            program=offer.program,
            version=offer.version,
            architecture=offer.architecture,
            size_bytes=laid.program.size_bytes,
            sha256=laid.program.sha256,
            stored_bytes=laid.packed.size_bytes,
            stored_sha256=laid.packed.sha256,
            cluster=cluster,
            node=offer.node,
            path=offer.path,
            operation=ticket.operation,
            created_at=datetime.fromtimestamp(int(self.services.clock.time()), UTC),
        )
        write_tool_manifests(upload.store, made, made.sign(self.services.load_key()), drop_progress)


@dataclass(frozen=True, slots=True)
class StoredProgram:
    """A stored program: the properties of the program and of its stored object."""

    key: str
    program: StreamChecksum
    packed: StreamChecksum


@dataclass(frozen=True, slots=True)
class ProgramUpload:
    """The upload of one program into the store."""

    read: ReadProgram
    store: ObjectStore
    tick: Heartbeat

    def put(self, key: str) -> StoredProgram:
        sent, packed = StreamChecksum(), StreamChecksum()
        self.store.put(key, packed.of(compress_zstd(sent.of(self._program()))), self.tick)
        laid = self._laid(key)
        if (laid.program.size_and_sha256, laid.packed.size_and_sha256) != (
            sent.size_and_sha256,
            packed.size_and_sha256,
        ):
            raise Corrupt(f"the store returned other data than was written to {key}")
        return laid

    def finished(self, key: str) -> StoredProgram | None:
        """Return the object of a failed backup, if it is this same program: a store never removes an object."""
        if not key:
            return None
        here = StreamChecksum()
        drain_stream(here.of(self._program()))
        try:
            laid = self._laid(key)
        except (Corrupt, Missing):
            return None
        return laid if laid.program.size_and_sha256 == here.size_and_sha256 else None

    def _laid(self, key: str) -> StoredProgram:
        laid = StoredProgram(key, StreamChecksum(), StreamChecksum())
        chunks = report_chunks(laid.packed.of(self.store.get(key)), "read back", self.tick)
        drain_stream(laid.program.of(decompress_zstd(chunks, key)))
        return laid

    def _program(self) -> Iterator[bytes]:
        return report_chunks(self.read(), "read", self.tick)


def report_chunks(chunks: Iterable[bytes], verb: str, tick: Heartbeat) -> Iterator[bytes]:
    size_bytes = 0
    for chunk in chunks:
        size_bytes += len(chunk)
        tick(f"{size_bytes} bytes {verb}")
        yield chunk


def drop_progress(_progress: str) -> None:
    """Drop the progress, which nobody waits for."""
