"""Check a snapshot while it is uploaded, and that the member's leader does not change."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from activities.cluster.queries import try_asking
from activities.streams.checksums import StreamChecksum
from activities.streams.pipeline import StreamGuards
from quorate.database.snapshot_check import SnapshotCheck, SnapshotProperties
from quorate.errors import Corrupt, NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.ports import EtcdClient

STEADY_S = 1.0  # interval between two checks of the leader


@dataclass(slots=True)
class StreamCheck:
    """Collects the properties of a snapshot. It holds back the last byte unless the snapshot is sound."""

    floor: int
    stored: StreamChecksum = field(default_factory=StreamChecksum)
    facts: SnapshotProperties | None = None
    uses: bytes = b""

    def examined(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        examination = SnapshotCheck(self.floor)
        for piece in pieces:
            examination.feed(piece)
            yield piece
        self.facts, self.uses = examination.facts(), examination.uses
        if self.facts.revision < self.floor:
            raise Corrupt(
                f"the snapshot is older than revision {self.floor}, which the member had before it started to send"
            )

    def out(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        return self.stored.of(chunks)

    def known(self) -> SnapshotProperties:
        assert self.facts is not None, "asked before the last byte"
        return self.facts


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
