"""Upload a program into the store: compressed, and read back. Restore tools and the sandbox's programs use this."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import wait
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from activities.attempt import AttemptThreads
from activities.backup.upload_cleanup import abandon_upload, list_open_uploads
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.streams.checksums import StreamChecksum, drain_stream
from activities.streams.compression import compress_zstd, decompress_zstd
from quorate.converge import Clock, Heartbeat
from quorate.errors import Corrupt, Missing, Unreachable
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.ports import ObjectStore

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


def report_chunks(chunks: Iterable[bytes], verb: str, tick: Heartbeat) -> Iterator[bytes]:
    size_bytes = 0
    for chunk in chunks:
        size_bytes += len(chunk)
        tick(f"{size_bytes} bytes {verb}")
        yield chunk
