"""The answers of a member to the follower, and the interface through which the follower asks."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

from quorate.continuous.changes import Change
from quorate.etcd.members import EtcdTarget, ListedMember
from quorate.link import Link


@dataclass(frozen=True, slots=True)
class ClusterHead:
    """A linearizable reading: no write that was acknowledged before the request has a higher revision."""

    cluster_id: str
    revision: int


@dataclass(frozen=True, slots=True)
class ClusterSetup:
    """The settings that a watch does not show. `auth` is only compared with an earlier one; "" is unknown."""

    members: tuple[ListedMember, ...]
    auth: str
    db_in_use_bytes: int


@dataclass(frozen=True, slots=True)
class WatchAnswer:
    """Whole revisions with their changes, in order. An answer without any is a progress notice.

    If `compact_revision` is set, the watch has ended, because the member has no history before that revision.
    With `from_history`, the member may have read the changes from its database, where a compaction can alter them.
    """

    revisions: tuple[tuple[int, tuple[Change, ...]], ...] = ()
    compact_revision: int = 0
    from_history: bool = False


class WatchedMember(Protocol):
    """One member, asked from an event loop. Every call but `watch` has a deadline."""

    async def read_head(self) -> ClusterHead: ...

    async def has_revision(self, revision: int) -> bool:
        """Tell whether the keys can be read at this revision: it is neither compacted nor in the future.

        The member answers from its own data, also without a quorum.
        """

    async def count_members(self) -> int:
        """Count the members of this member's own cluster."""

    async def is_leader(self) -> bool: ...

    def read_snapshot(self) -> Iterator[bytes]:
        """Read a snapshot; NearQuota if it is ended for the member's quota. This blocks, so call it in a thread."""

    async def read_first_value(self, prefix: bytes, revision: int) -> bytes:
        """Read the value of the first key under a prefix; b"" if there is none.

        It is b"" too unless the database is small, because etcd walks all keys under the prefix to find the first.
        """

    async def read_setup(self) -> ClusterSetup: ...

    async def read_granted_s(self, lease: int) -> int:
        """Return the time that the lease was granted for; 0 if it has ended."""

    def watch(self, start_revision: int, *, fragments: bool = True) -> AsyncGenerator[WatchAnswer]:
        """Watch all keys. Unreachable if the member ends the watch, as it does when it has no leader.

        With `fragments`, answers are small, but etcd's time for each grows with the square of its events.
        """


class WatchedMembers(Protocol):
    def connect(self, target: EtcdTarget) -> AbstractAsyncContextManager[WatchedMember]: ...

    def find_link(self, target: EtcdTarget) -> Link: ...
