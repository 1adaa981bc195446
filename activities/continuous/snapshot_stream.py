"""Keep the snapshot stream of a live member from driving that member to its quota.

The guard has its own thread and the machine's clock, so it also acts while the consumer of the stream hangs.
"""

import threading
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from pathlib import Path

from activities.continuous.fold_file import EncryptedFile, check_fold_room, open_encrypted_file
from activities.streams.pipeline import StreamFilter
from quorate.common.errors import NearQuota, QuorateError, Unreachable
from quorate.etcd.database.snapshot_check import PIECE_BYTES, join_blobs
from quorate.etcd.members import EtcdStatus
from quorate.etcd.stream_room import (
    LOOK_S_MIN,
    SizeReading,
    StreamRoom,
    StreamVerdict,
    build_size_reading,
    choose_look_pause_s,
    explain_ended_stream,
    judge_stream,
)
from quorate.ports import EtcdClient


@dataclass(slots=True)
class QuotaGuard:
    """The guard of one stream. `status` is from just before its start."""

    etcd: EtcdClient
    member: str
    status: EtcdStatus
    find_quota_bytes: Callable[[], int] = int  # for etcd before 3.6, whose status lacks it; 0 if it is unknown
    directory: Path | None = None  # for the temporary file; None if the consumer writes such a file itself
    may_end: bool = True
    lift_limits: Callable[[], None] = lambda: None  # lets the filter of the stream pass it at full speed
    _quota_bytes: int = 0
    _error: NearQuota | None = None
    _is_over: threading.Event = field(default_factory=threading.Event)

    @contextmanager
    def open_snapshot(self, filter_blobs: StreamFilter = iter) -> Iterator[Iterator[bytes]]:
        """Open the snapshot, in the pieces of `join_blobs`. NearQuota if the guard has ended it."""
        stream = DrainableStream(self.etcd.snapshot(), filter_blobs)
        self._quota_bytes = self.status.quota_bytes
        if not self._quota_bytes:
            start_thread("quota", self._read_quota)
        start_thread("quota-guard", lambda: self._watch(stream))
        try:
            yield stream.read_pieces()
        except QuorateError as error:
            if self._error and error is not self._error:  # the error of a store that hung would be retried
                raise NearQuota(f"{self._error}. Also: {error}", next=self._error.advice) from error
            raise
        finally:
            self._is_over.set()
            stream.abandon()

    def _read_quota(self) -> None:
        with suppress(QuorateError):
            self._quota_bytes = self.find_quota_bytes()

    def _watch(self, stream: DrainableStream) -> None:
        readings, pause_s = [build_size_reading(self.status, at=time.monotonic(), read_bytes=0)], LOOK_S_MIN
        while not self._is_over.wait(pause_s) and stream.is_open:
            asked_at = time.monotonic()
            readings.extend(self._look(stream))
            now = time.monotonic()
            room = StreamRoom(readings, self._quota_bytes, now, look_s=now - asked_at)
            if stream.is_open:
                self._act(stream, room, judge_stream(room, may_end=self.may_end))
            pause_s = choose_look_pause_s(room)

    def _look(self, stream: DrainableStream) -> tuple[SizeReading, ...]:
        """Read the member's size. Without an answer, the decision continues the last growth."""
        try:
            status = self.etcd.look()
        except QuorateError:
            return ()
        return (build_size_reading(status, at=time.monotonic(), read_bytes=stream.read_bytes),)

    def _act(self, stream: DrainableStream, room: StreamRoom, verdict: StreamVerdict) -> None:
        if verdict is StreamVerdict.END:
            self._error = explain_ended_stream(room, self.member, stream.file_problem)
            stream.end(self._error)
        elif verdict is StreamVerdict.DRAIN:
            self.lift_limits()
            if (directory := self.directory) and stream.begin_file(directory, room.unread_bytes):
                start_thread("drain", lambda: stream.drain(directory))


def read_guarded_snapshot(etcd: EtcdClient, member: str, find_quota_bytes: Callable[[], int]) -> Iterator[bytes]:
    """Read a snapshot for a consumer that copies it into a temporary file itself."""
    with QuotaGuard(etcd, member, etcd.look(), find_quota_bytes).open_snapshot() as pieces:
        yield from pieces


def start_thread(name: str, work: Callable[[], None]) -> None:
    """Start a thread that nobody waits for: a question to a silent member must not delay a complete snapshot."""
    threading.Thread(target=copy_context().run, args=(work,), name=name, daemon=True).start()


# A member's stream that another thread can drain into an encrypted file, or end, while its consumer hangs.


class DrainableStream:
    """Until `drain` is called, the consumer's own thread reads from the member, and nothing is copied."""

    def __init__(self, blobs: Iterator[bytes], filter_blobs: StreamFilter) -> None:
        self.read_bytes = 0
        self.is_open = True  # the member may still hold its read transaction
        self.file_problem = ""  # why the file cannot take the rest
        self._blobs = blobs
        self._blob_lock = threading.Lock()
        self._pieces = join_blobs(filter_blobs(self._read_blobs()))
        self._piece_lock = threading.Lock()
        self._changed = threading.Condition()
        self._error: BaseException | None = None
        self._files = ExitStack()
        self._file: EncryptedFile | None = None
        self._is_draining = False
        self._unwritten = b""  # the piece that the file has refused

    def read_pieces(self) -> Iterator[bytes]:
        """Yield the whole snapshot: from the member, then from the file, then what the file has not taken."""
        while piece := self._read_piece(is_before_file=True):
            yield piece
        if self._file:
            yield from self._read_file(self._file)
            if self._unwritten:
                yield self._unwritten
            while piece := self._read_piece():
                yield piece

    def begin_file(self, directory: Path, unread_bytes: int) -> bool:
        """Open the file if it can take all that is unread; call `drain` next. There is at most one file.

        A file that took only the next part would not shorten the stream, so a small disk takes the last part.
        """
        if self._file:
            return False
        try:
            check_fold_room(directory, unread_bytes)
            with self._changed:
                if self._error:
                    return False
                file = self._files.enter_context(open_encrypted_file(directory))
        except QuorateError as error:
            self.file_problem = str(error)
            return False
        self.file_problem, self._is_draining = "", True
        self._file = file
        return True

    def drain(self, directory: Path) -> None:
        """Read the rest into the file. If the disk fills up, the consumer reads the rest from the member again."""
        assert self._file
        try:
            while (piece := self._read_piece()) and self._write_piece(self._file, piece, directory):
                with self._changed:
                    self._changed.notify()
        except Exception as error:  # noqa: BLE001 - the consumer raises it
            self.end(error)
        finally:
            with self._changed:
                self._is_draining = False
                self._changed.notify()

    def end(self, error: BaseException) -> None:
        """Release the member. The consumer gets the first such error in place of its next piece."""
        self._error = self._error or error
        with self._blob_lock:
            self._close_blobs()

    def abandon(self) -> None:
        """End the stream without a wait. A thread that waits for the member ends when its connection is closed."""
        self._error = self._error or Unreachable("the snapshot is no longer needed")
        if self._blob_lock.acquire(blocking=False):
            try:
                self._close_blobs()
            finally:
                self._blob_lock.release()
        with self._changed:
            self._files.close()

    def _close_blobs(self) -> None:
        self.is_open = False
        if isinstance(self._blobs, Generator):
            self._blobs.close()

    def _raise_if_ended(self) -> None:
        if self._error:
            raise self._error

    def _read_blobs(self) -> Iterator[bytes]:
        while True:
            with self._blob_lock:
                if self._error:
                    self._close_blobs()
                    raise self._error
                if (blob := next(self._blobs, None)) is None:
                    self.is_open = False
                    return
            self.read_bytes += len(blob)
            yield blob

    def _read_piece(self, *, is_before_file: bool = False) -> bytes:
        with self._piece_lock:
            self._raise_if_ended()
            try:
                return b"" if is_before_file and self._file else next(self._pieces, b"")
            except Exception as error:
                self.end(error)
                raise

    def _write_piece(self, file: EncryptedFile, piece: bytes, directory: Path) -> bool:
        try:
            check_fold_room(directory, len(piece))  # other streams and programs use the disk too
            with self._changed:  # so that the file is not closed during a write
                file.append(piece)
        except QuorateError as error:
            self.file_problem, self._unwritten = str(error), piece
            return False
        return True

    def _read_file(self, file: EncryptedFile) -> Iterator[bytes]:
        offset = 0
        while True:
            with self._changed:
                while self._is_draining and file.size_bytes == offset:
                    self._changed.wait()
            self._raise_if_ended()
            if not (piece := file.read(offset, PIECE_BYTES)):
                return
            offset += len(piece)
            yield piece
