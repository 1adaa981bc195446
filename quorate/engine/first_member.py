"""The part of a plan that starts one member first, and lets the others join it."""

from dataclasses import dataclass

from quorate.node.firewall.block_removed import BlockedAddresses
from quorate.node.join.member_join import JoiningEtcd


@dataclass(frozen=True, slots=True)
class WaitingNode:
    """A node that stays fenced and without data until its member joins."""

    member: str
    joiner: JoiningEtcd  # it names all members; a step drops those that the cluster does not have then
    blocked: BlockedAddresses  # on the other nodes, if a person skips its join
    client_urls: tuple[str, ...]  # they then leave --etcd-servers


@dataclass(frozen=True, slots=True)
class FirstMember:
    """The member that serves first, and the others in the order of their joins."""

    member: str
    waiting: tuple[WaitingNode, ...]
    api_nodes: tuple[str, ...] = ()  # whose API server names the first member by an address that others reach too

    @property
    def early_nodes(self) -> tuple[str, ...]:
        """The nodes whose control plane starts before any join."""
        return tuple(dict.fromkeys((self.member, *self.api_nodes)))

    def get_waiting(self, member: str) -> WaitingNode:
        return next(each for each in self.waiting if each.member == member)


@dataclass(frozen=True, slots=True)
class LastAnswer:
    """The last answer of the member whose data is restored."""

    revision: int
    applied_index: int
    keys: int | None = None  # their number at that revision; None if they were not counted


def format_skip_file(member: str) -> str:
    """Name the file that tells an adoption of a skipped join. It holds the member's name."""
    return f"skipped-{member}"
