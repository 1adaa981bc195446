"""Choose the member that a follower watches next, and note since when no quorum answers."""

import asyncio
import math
from dataclasses import dataclass, field
from typing import NoReturn

from activities.continuous.chain_recorder import ChainRecorder
from activities.continuous.event_loop import run_until_first_ends
from quorate.common.errors import Denied, QuorateError, Unreachable
from quorate.continuous.follower_rules import is_outvoted
from quorate.continuous.pacing import CONNECTING_AWAKE_S, LoopPace
from quorate.continuous.watch import ClusterHead, WatchedMember, WatchedMembers
from quorate.etcd.members import EtcdTarget, compute_quorum

LATE_S = 0.4  # after this long without the answer to a reading, the other members are asked too


@dataclass(slots=True)
class MemberRotation:
    members: WatchedMembers
    targets: tuple[EtcdTarget, ...]
    loop_pace: LoopPace
    turn: int = 0
    unanswered_since: dict[str, float] = field(default_factory=dict)  # by member; any answer empties it

    @property
    def unserved_since(self) -> float:
        """Since when so many members have answered no reading that the rest is no quorum; else 0."""
        times, spare = sorted(self.unanswered_since.values()), len(self.targets) - compute_quorum(len(self.targets))
        return times[spare] if len(times) > spare else 0.0

    def take_next_target(self) -> EtcdTarget:
        self.turn += 1
        return self.targets[(self.turn - 1) % len(self.targets)]

    def note_question(self, target: EtcdTarget, now: float) -> None:
        self.unanswered_since.setdefault(target.name, now)

    def note_answer(self) -> None:
        self.unanswered_since.clear()

    async def leave_if_overtaken(self, watched: EtcdTarget, recorder: ChainRecorder) -> NoReturn:
        """Run beside a reading. If that is late, raise Unreachable as soon as another member has newer writes.

        A machine without power or network closes no connection, and the others go on without it. But on a slow
        link, a reading also waits behind a large write. So the time doubles until that revision has arrived.
        """
        late_s = self.members.find_link(watched).extend_wait(LATE_S)
        await asyncio.sleep(late_s * (1 << recorder.overtaken_watches))
        others = (self._wait_for_newer_write(each, recorder) for each in self.targets if each != watched)
        ahead = await run_until_first_ends(*others)
        self.turn = self.targets.index(ahead)
        recorder.overtaken_watches += 1
        raise Unreachable(f"{watched.name} answers late, and {ahead.name} has newer writes")

    async def _wait_for_newer_write(self, target: EtcdTarget, recorder: ChainRecorder) -> EtcdTarget:
        while True:
            self.note_question(target, recorder.clock.time())
            self.loop_pace.keep_awake(recorder.clock.monotonic() + CONNECTING_AWAKE_S)
            received = recorder.revision
            try:
                async with self.members.connect(target) as member:
                    head = await member.read_head()
            except QuorateError:
                head = None
            if head and head.cluster_id == recorder.sealed.cluster_id:
                self.note_answer()
                if head.revision > recorder.revision == received and recorder.has_room.is_set():
                    return target
            await asyncio.sleep(LATE_S)


# Leave a member that runs alone, as soon as most members of the inventory serve the cluster without it.

CHECK_S = 10.0


@dataclass(slots=True)
class MajorityCheck:
    """The check of one connection. It asks the other members only while the member's own cluster is a minority."""

    members: WatchedMembers
    targets: tuple[EtcdTarget, ...]
    target: EtcdTarget
    member: WatchedMember
    may_be_minority: bool = True

    async def refuse_outvoted_member(self) -> None:
        """Raise Unreachable if the member is outvoted."""
        if not await self._is_minority():
            return
        others = [each for each in self.targets if each != self.target]
        heads = [each for each in await asyncio.gather(*map(self._read_head, others)) if each]
        own = await self.member.read_head()
        if is_outvoted(own, heads, members=len(self.targets)) and await self._is_minority():  # it may have grown
            raise Unreachable(f"{self.target.name} runs apart from the cluster that most members serve")

    async def wait_until_outvoted(self) -> NoReturn:
        while True:
            await asyncio.sleep(CHECK_S if self.may_be_minority else math.inf)
            await self.refuse_outvoted_member()

    async def _is_minority(self) -> bool:
        try:
            self.may_be_minority = (
                len(self.targets) > 2 and await self.member.count_members() <= len(self.targets) // 2
            )
        except Denied:
            self.may_be_minority = False
        return self.may_be_minority

    async def _read_head(self, target: EtcdTarget) -> ClusterHead | None:
        try:
            async with self.members.connect(target) as member:
                return await member.read_head()
        except QuorateError:
            return None
