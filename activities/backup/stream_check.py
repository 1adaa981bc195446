"""Check that the member's leader does not change while it sends a snapshot."""

from collections.abc import Iterator

from activities.cluster.queries import try_asking
from activities.streams.pipeline import StreamGuards
from quorate.errors import NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus
from quorate.ports import EtcdClient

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
