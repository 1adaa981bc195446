"""Leave a member that runs alone, as soon as most members of the inventory serve the cluster without it."""

import asyncio
import math
from dataclasses import dataclass
from typing import NoReturn

from quorate.continuous.continuation import is_outvoted
from quorate.continuous.watch import ClusterHead, WatchedMember, WatchedMembers
from quorate.errors import Denied, QuorateError, Unreachable
from quorate.etcd.members import EtcdTarget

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
