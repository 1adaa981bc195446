"""Open the snapshot stream of a live member, with the guards that protect its clients."""

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Executor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from activities.attempt import AttemptThreads, show_transfer
from activities.backup.member_comparison import start_cache_warm_up
from activities.cluster.queries import try_asking
from activities.continuous.snapshot_stream import QuotaGuard
from activities.engine.services import Services
from activities.streams.pipeline import RateLimit, StreamGuards, run_both
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import BackupSource, collect_etcd_flags
from quorate.common.converge import Clock
from quorate.common.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.defragmentation import parse_quota_flag
from quorate.etcd.latencies import (
    BEFORE_S,
    HALVINGS,
    NO_FSYNCS,
    WINDOW_S,
    DiskStats,
    compute_mean_fsync_s,
    compute_usual_fsync_s,
    has_enough_fsyncs,
    is_disk_slow,
)
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.etcd.stream_room import has_nospace
from quorate.ports import DiskStatsReader, EtcdClient
from quorate.remote.command import Ticket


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


# Check that the member's leader does not change while it sends a snapshot.

STEADY_S = 1.0  # interval between two checks of the leader


def require_steady_leader(
    chunks: Iterator[bytes], etcd: EtcdClient, before: EtcdStatus, name: str, guards: StreamGuards
) -> Iterator[bytes]:
    """Yield the same chunks while the leader stays the same, because a backup must not burden an election.

    Raise Unreachable, a retryable error, as soon as the member reports another leader. On a slow link, an answer
    waits behind the chunks. So a late one is no reason to stop: the stream shows whether the member is there.
    """

    def judge(now: EtcdStatus | NoAnswer) -> None:
        if isinstance(now, EtcdStatus) and (now.leader, now.raft_term) != (before.leader, before.raft_term):
            raise Unreachable(
                f"the leader changed from {before.leader or 'none'} in term {before.raft_term} to "
                f"{now.leader or 'none'} in term {now.raft_term} while {name} was sending: stopped"
            )

    return guards.guard_stream(chunks, STEADY_S, lambda: try_asking(etcd.look), judge)


# Slow a backup down if its member's disk is overloaded, and stop it if that does not help.
# The latency is read beside the stream, which never waits for an answer. A retry measures the normal latency anew, so
# a disk that stays slow does not leave its cluster without backups.


@dataclass(slots=True)
class BackupThrottle:
    """The throttle for one member. A member without disk metrics is not watched, which `choose` has noted."""

    disks: DiskStatsReader | None
    target: EtcdTarget
    clock: Clock
    last: DiskStats | None = None
    usual: float | None = None
    connection: ExitStack = field(default_factory=ExitStack)  # the caller closes it
    read_stats: Callable[[], DiskStats] | None = None
    is_lifted: bool = False  # the stream has to run at full speed, whatever that costs the disk

    def begin(self, attempt: int = 1) -> None:
        """Measure the normal latency: the mean since the member's start.

        The member is observed for a moment only in a retry, or if it has no fsync yet. One with few fsyncs has
        no writers, so a wait would add none.
        """
        if (before := self.look()) is None:
            return
        if attempt == 1 and before.fsyncs:
            self.last, self.usual = before, compute_mean_fsync_s(NO_FSYNCS, before)
            return
        self.clock.sleep(BEFORE_S)
        if (now := self.look()) is not None:
            self.last, self.usual = now, compute_usual_fsync_s(before, now)

    def over(self, chunks: Iterator[bytes], pace: RateLimit, guards: StreamGuards) -> Iterator[bytes]:
        """Yield the chunks at the permitted rate.

        Raise Unreachable, a retryable error, if the disk stays overloaded.
        """
        return guards.guard_stream(chunks, WINDOW_S, self.look, partial(self.judge, pace)) if self.last else chunks

    def lift(self, pace: RateLimit) -> None:
        """Let the rest of the stream pass at full speed."""
        self.is_lifted, pace.bytes_s = True, 0

    def judge(self, pace: RateLimit, now: DiskStats | None) -> None:
        before, name = self.last, self.target.name
        if before is None or now is None:
            return
        if now.defragmenting:
            raise Unreachable(
                f"{name} is being defragmented, and its clients would wait for the end of the stream: stopped"
            )
        if self.is_lifted or (now.fsyncs >= before.fsyncs and not has_enough_fsyncs(before, now)):
            return
        self.last = now
        if now.fsyncs < before.fsyncs or not is_disk_slow(self.usual, mean := compute_mean_fsync_s(before, now)):
            return
        if pace.halved >= HALVINGS:
            raise Unreachable(
                f"a write to disk takes {name} {1000 * mean:.0f} ms, and took {1000 * (self.usual or 0):.1f} ms "
                "before the stream started; a slower stream did not help: stopped to protect its clients"
            )
        pace.halve()

    def look(self) -> DiskStats | None:
        with suppress(QuorateError):
            if self.disks:
                self.read_stats = self.read_stats or self.connection.enter_context(self.disks.connect(self.target))
                return self.read_stats()
        return None


def read_disk(disks: DiskStatsReader | None, target: EtcdTarget) -> DiskStats | NoAnswer | None:
    """Read the disk metrics; None if they are not needed."""
    return None if disks is None else try_asking(disks.read, target)


def read_disks(
    disks: DiskStatsReader | None, targets: tuple[EtcdTarget, ...]
) -> dict[str, DiskStats | NoAnswer | None]:
    """Read the disk metrics of all members at the same time."""
    with AttemptThreads(len(targets), "disks") as pool:
        return dict(zip((each.name for each in targets), pool.map(partial(read_disk, disks), targets), strict=True))


def note_unwatched_disk(disks: Mapping[str, DiskStats | NoAnswer | None], name: str) -> tuple[str, ...]:
    """Note that the disk is not watched; the backup is valid all the same."""
    why = disks[name]
    return (
        (f"the disk latency of {name} is not measured during the stream: {why}",) if isinstance(why, NoAnswer) else ()
    )


def find_defragmenting(disks: Mapping[str, DiskStats | NoAnswer | None]) -> frozenset[str]:
    """Return the members that report a running defragmentation."""
    return frozenset(name for name, said in disks.items() if isinstance(said, DiskStats) and said.defragmenting)
