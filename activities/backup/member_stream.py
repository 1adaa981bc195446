"""Open the snapshot stream of a live member, with the guards that protect its clients."""

from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from activities.attempt import show_transfer
from activities.backup.member_comparison import start_cache_warm_up
from activities.backup.stream_check import require_steady_leader
from activities.backup.throttle import BackupThrottle
from activities.continuous.quota_guard import QuotaGuard
from activities.engine.services import Services
from activities.streams.pipeline import RateLimit, StreamGuards, run_both
from quorate.backup.request import BackupRequest
from quorate.etcd.space_usage import parse_quota_flag
from quorate.etcd.stream_room import has_nospace
from quorate.ports import DiskStatsReader, EtcdClient
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupSource, collect_etcd_flags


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
    """Connect to the member. A snapshot that is needed now runs at full speed, and never ends for the quota."""
    clock, name = services.clock, source.target.name
    throttle, pace = BackupThrottle(disks, source.target, clock), RateLimit(request.rate_bytes_s, clock)
    with (
        throttle.connection,
        start_guard_threads() as threads,
        services.etcds.at(source.target, ticket) as etcd,
        ExitStack() as streams,
    ):
        started, guards = int(clock.time()), StreamGuards(threads, clock)
        floor, status = run_both(
            lambda: run_both(lambda: read_lowest_revision(etcd, source), etcd.look),
            lambda: throttle.begin(ticket.attempt),
        )[0]
        start_cache_warm_up(services, request, source, status.db_bytes)
        if is_required := request.is_required or source.alone or has_nospace(status):
            throttle.lift(pace)

        def filter_blobs(blobs: Iterator[bytes]) -> Iterator[bytes]:
            blobs = pace.of(blobs)
            if status.leader or not source.alone:  # a member without a quorum may begin one election after another
                blobs = require_steady_leader(blobs, etcd, status, name, guards)
            return throttle.over(blobs, pace, guards)

        def read_chunks() -> Iterator[bytes]:
            guard = QuotaGuard(
                etcd,
                name,
                status,
                lambda: (throttle.last and throttle.last.quota_bytes) or read_quota_flag(services, request, name),
                services.fold_directory,
                may_end=not is_required,
                lift_limits=lambda: throttle.lift(pace),
            )
            return show_transfer("read", streams.enter_context(guard.open_snapshot(filter_blobs)), status.db_bytes)

        yield MemberStream(read_chunks, started, floor)


def read_quota_flag(services: Services, request: BackupRequest, name: str) -> int:
    """Read the quota from etcd's flags on the member's node; 0 if they are unknown."""
    nodes = {node.name: services.hosts.survey(node, request.look) for node in request.nodes if node.name == name}
    flags = collect_etcd_flags(nodes)[0].get(name)
    return 0 if flags is None else parse_quota_flag(flags)


def read_lowest_revision(etcd: EtcdClient, source: BackupSource) -> int:
    """Return the lowest valid revision: that of the cluster, or of the member if only that one is left."""
    return etcd.look().revision if source.alone else etcd.linearizable_revision()
