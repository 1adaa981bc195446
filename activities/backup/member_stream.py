"""Open the snapshot stream of a live member, with the guards that protect its clients."""

from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager
from dataclasses import dataclass

from activities.attempt import show_transfer
from activities.backup.stream_check import require_steady_leader
from activities.backup.throttle import BackupThrottle
from activities.engine.services import Services
from activities.streams.pipeline import RateLimit, StreamGuards, run_both
from quorate.backup.request import BackupRequest
from quorate.database.snapshot_check import join_blobs
from quorate.ports import DiskStatsReader, EtcdClient
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupSource


@dataclass(frozen=True, slots=True)
class MemberStream:
    """A snapshot that begins when `chunks` is read. It has at least the revision `floor`."""

    chunks: Callable[[], Iterator[bytes]]
    started: int
    floor: int


@contextmanager
def open_member_stream(
    services: Services,
    request: BackupRequest,
    source: BackupSource,
    ticket: Ticket,
    *,
    disks: DiskStatsReader | None,
    start_guard_threads: Callable[[], Executor],
) -> Iterator[MemberStream]:
    clock = services.clock
    throttle = BackupThrottle(disks, source.target, clock)
    with throttle.connection, start_guard_threads() as threads, services.etcds.at(source.target, ticket) as etcd:
        started, guards = int(clock.time()), StreamGuards(threads, clock)
        (floor, status), _ = run_both(
            lambda: run_both(lambda: read_lowest_revision(etcd, source), etcd.look),
            lambda: throttle.begin(ticket.attempt),
        )

        def read_chunks() -> Iterator[bytes]:
            pace = RateLimit(request.rate_bytes_s, clock)
            blobs = require_steady_leader(pace.of(etcd.snapshot()), etcd, status, source.target.name, guards)
            return join_blobs(show_transfer("read", throttle.over(blobs, pace, guards), status.db_bytes))

        yield MemberStream(read_chunks, started, floor)


def read_lowest_revision(etcd: EtcdClient, source: BackupSource) -> int:
    """Return the lowest valid revision: that of the cluster, or of the member if only that one is left."""
    return etcd.look().revision if source.alone else etcd.linearizable_revision()
