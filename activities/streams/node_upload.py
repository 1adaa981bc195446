"""Send data to a node, such as a snapshot or a restore tool from the store."""

import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain

from activities.attempt import show_transfer
from activities.streams.codecs import compress_gzip, compress_zstd, decompress_zstd
from activities.streams.pipeline import skip_bytes, verify_sha256
from quorate.common.converge import ActRun, Clock, Heartbeat, require_success
from quorate.common.errors import CommandFailed, Unreachable
from quorate.node.data.free_space import GZIP, UNPACK_GZIP, UNPACK_ZSTD, UNPACKED, ZSTD, IncomingFile
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import UploadedTool
from quorate.ports import ObjectStore, RemoteNode
from quorate.remote.command import Command


@dataclass(frozen=True, slots=True)
class FileSource:
    """The content of a file. `read_chunks` is called once, if at all."""

    name: str
    read_chunks: Callable[[], Iterator[bytes]]
    check: Command | None = None  # tests on the node a file that has arrived in several transfers
    is_zstd: bool = False  # the chunks are compressed
    zstd_bytes: int = 0  # about their size; 0 if unknown


def send_to_node(host: RemoteNode, command: Command, chunks: Iterable[bytes], key: str, tick: Heartbeat) -> None:
    sent = host.send(command, chunks, tick)
    if sent.exit:
        raise CommandFailed(f"receiving {key} exited {sent.exit}: {sent.tail}")


def send_file(host: RemoteNode, seen: NodeState, file: IncomingFile, source: FileSource, tick: Heartbeat) -> None:
    """Send what the node lacks of a file. `seen` has the answer to `file.look()`."""
    kept_bytes = file.count_received_bytes(seen)
    if not kept_bytes or kept_bytes < file.size_bytes:
        chunks = source.read_chunks()
        if source.is_zstd and ZSTD in seen.paths and not kept_bytes:
            unpack: tuple[str, ...] = UNPACK_ZSTD
            chunks = show_transfer("sent", chunks, source.zstd_bytes)
        else:
            rest = skip_bytes(kept_bytes, decompress_zstd(chunks, source.name) if source.is_zstd else chunks)
            unpack, chunks = pack_for_node(show_transfer("written", rest, file.size_bytes, kept_bytes), host, seen)
        if kept_bytes:  # the node would wait while the beginning is skipped
            chunks = chain((next(chunks, b""),), chunks)
        send_to_node(host, file.receive(unpack, kept_bytes), chunks, source.name, tick)
    if kept_bytes and source.check and host.do((source.check,), tick).ran[0].exit:
        require_success(host.do((Command(("rm", "-f", file.path)),), tick))
        raise Unreachable(f"the node had a wrong beginning of {source.name}, which was removed")


def pack_for_node(
    chunks: Iterator[bytes], host: RemoteNode, seen: NodeState
) -> tuple[tuple[str, ...], Iterator[bytes]]:
    """Return the command with which the node unpacks the chunks, and what is sent."""
    if ZSTD in seen.paths:
        return UNPACK_ZSTD, compress_zstd(chunks)
    if GZIP in seen.paths and host.link.is_slower_than_gzip:
        return UNPACK_GZIP, compress_gzip(chunks)
    return UNPACKED, chunks


def send_restore_tool(
    host: RemoteNode, pushed: UploadedTool, store: ObjectStore, tick: Heartbeat
) -> tuple[ActRun, ...]:
    """Send the tool unless it is there. It is verified while it is read from the store, and again on the node."""
    key = pushed.tool.key

    def read_program() -> Iterator[bytes]:
        yield from decompress_zstd(verify_sha256(store.get(key), pushed.tool.stored_sha256, key), key)

    return send_program(host, pushed, read_program(), tick)


def send_program(
    host: RemoteNode, upload: UploadedTool, chunks: Iterable[bytes], tick: Heartbeat
) -> tuple[ActRun, ...]:
    """Send a program unless it is there. Its checksum is verified on the node."""
    if upload.path in (seen := host.look()).paths:
        return ()
    file = upload.incoming
    source = FileSource(upload.tool.program, lambda: iter(chunks), file.check_sha256(upload.tool.sha256))
    send_file(host, seen, file, source, tick)
    return require_success(host.do(upload.place(), tick)).ran


# Share one download of an object between several consumers at about the same time, for a distant store.

WINDOW = 16  # chunks between the fastest and the slowest consumer; new ones can join until the first chunk is dropped
JOIN_S = 0.5  # the longest wait for expected consumers; a node that is tried again comes alone
PATIENCE_S = 2.0  # a consumer that lets another wait for so long downloads by itself

OpenStream = Callable[[], Iterator[bytes]]


class _LeftBehind(Exception):
    """The consumer was too slow: its next chunk is gone."""


@dataclass(slots=True)
class SharedReads:
    """The running downloads, by object."""

    clock: Clock = time
    patience_s: float = PATIENCE_S
    join_s: float = JOIN_S
    lock: threading.Lock = field(default_factory=threading.Lock)
    going_on: dict[str, SharedRead] = field(default_factory=dict)

    def of(self, what: str, begin: OpenStream, *, consumers: int = 1, late_s: float = 0.0) -> Iterator[bytes]:
        """Yield all chunks. `begin` is called only if no download of the object has just begun.

        A new download waits a moment for the expected number of `consumers`, and `late_s` longer.
        A failed download fails for all consumers. A consumer that stops delays the others only for a moment.
        """
        with self.lock:
            reading = self.going_on.get(what)
            if reading is None or not reading.joined(taker := object()):
                reading, taker = self._start_download(what, begin, consumers, self.join_s + late_s)
        return _take_pieces(reading, taker, begin)

    def _start_download(
        self, what: str, begin: OpenStream, consumers: int, join_s: float
    ) -> tuple[SharedRead, object]:
        reading, taker = SharedRead(self.clock, self.patience_s), object()
        reading.joined(taker)
        self.going_on[what] = reading

        def read() -> None:
            reading.wait_for_consumers(consumers, join_s)
            reading.read(begin)
            with self.lock:
                if self.going_on.get(what) is reading:
                    del self.going_on[what]

        threading.Thread(target=read, name="reading", daemon=True).start()
        return reading, taker


@dataclass(slots=True)
class SharedRead:
    """One download, and the chunks that not every consumer has taken yet."""

    clock: Clock
    patience_s: float
    changed: threading.Condition = field(default_factory=threading.Condition)
    window: deque[bytes] = field(default_factory=deque)
    first: int = 0  # number of the first chunk in the window
    at: dict[object, int] = field(default_factory=dict)  # number of the next chunk of each consumer
    over: bool = False
    error: BaseException | None = None

    def joined(self, taker: object) -> bool:
        """Add a consumer. False if it would miss the first chunk."""
        with self.changed:
            if self.first or self.over:
                return False
            self.at[taker] = 0
            self.changed.notify_all()
            return True

    def wait_for_consumers(self, count: int, timeout_s: float) -> None:
        with self.changed:
            self.changed.wait_for(lambda: len(self.at) >= count, timeout_s)

    def left(self, taker: object) -> None:
        with self.changed:
            self.at.pop(taker, None)
            self._forget()

    def take(self, taker: object) -> bytes | None:
        """Return the next chunk; None at the end. Raise _LeftBehind if the consumer was too slow."""
        with self.changed:
            while taker in self.at:
                number = self.at[taker] - self.first
                if number < len(self.window):
                    piece = self.window[number]
                    self.at[taker] += 1
                    self._forget()
                    return piece
                if self.over:
                    if self.error:
                        raise self.error
                    return None
                self.changed.wait()
            raise _LeftBehind

    def read(self, begin: OpenStream) -> None:
        """Download for as long as there is a consumer."""
        try:
            for piece in begin():
                if not self._add_piece(piece):
                    break
        except BaseException as error:  # noqa: BLE001 - it is raised again by whoever takes the pieces
            self.error = error
        with self.changed:
            self.over = True
            self.changed.notify_all()

    def _add_piece(self, piece: bytes) -> bool:
        with self.changed:
            since, first = self.clock.monotonic(), self.first
            while self.at and len(self.window) >= WINDOW:
                self.changed.wait(self.patience_s)
                is_awaited = self.first + len(self.window) in self.at.values()  # on a slow link, all are behind
                if is_awaited and self.first == first and self.clock.monotonic() - since >= self.patience_s:
                    self._leave_behind()
            self.window.append(piece)
            self.changed.notify_all()
            return bool(self.at)

    def _leave_behind(self) -> None:
        """Drop consumers that still need the first chunk."""
        self.at = {taker: number for taker, number in self.at.items() if number > self.first}
        self._forget()

    def _forget(self) -> None:
        """Drop chunks that every consumer has taken."""
        low = min(self.at.values(), default=self.first + len(self.window))
        while self.first < low:
            self.window.popleft()
            self.first += 1
        self.changed.notify_all()


def _take_pieces(reading: SharedRead, taker: object, begin: OpenStream) -> Iterator[bytes]:
    taken_bytes = 0
    try:
        while (piece := reading.take(taker)) is not None:
            taken_bytes += len(piece)
            yield piece
    except _LeftBehind:
        yield from skip_bytes(taken_bytes, begin())
    finally:
        reading.left(taker)
