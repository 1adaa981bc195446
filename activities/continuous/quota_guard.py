"""Keep the snapshot stream of a live member from driving that member to its quota.

The guard has its own thread and the machine's clock, so it also acts while the consumer of the stream hangs.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from pathlib import Path

from activities.continuous.drainable_stream import DrainableStream
from activities.streams.pipeline import StreamFilter
from quorate.errors import NearQuota, QuorateError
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
