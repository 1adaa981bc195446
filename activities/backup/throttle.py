"""Slow a backup down if its member's disk is overloaded, and stop it if that does not help.

The latency is read beside the stream, which never waits for an answer. A retry measures the normal latency anew, so
a disk that stays slow does not leave its cluster without backups.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial

from activities.attempt import AttemptThreads
from activities.cluster.queries import try_asking
from activities.streams.pipeline import RateLimit, StreamGuards
from quorate.converge import Clock
from quorate.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.disk_latency import (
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
from quorate.etcd.members import EtcdTarget
from quorate.ports import DiskStatsReader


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
