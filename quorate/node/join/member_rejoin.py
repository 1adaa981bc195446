"""Prepare a server of a distribution, so that it joins its cluster by itself on an empty directory.

A server without data and without an address to join founds a cluster of its own. So a file with that address is
written before anything else changes, and it is removed only when the server has data.

Every server gets the file, because its own `server` may name a load balancer or a server that is down. The file does
not stay: it may name the token's file, which would overrule the configuration after a rotation of the token.
"""

from dataclasses import dataclass

from quorate.converge import RemainingActs
from quorate.errors import Refusal
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command, get_parent


@dataclass(frozen=True, slots=True)
class JoinFile:
    """The file of settings that makes a server join through `url`. Its text holds no secret."""

    path: str
    text: str
    url: str


@dataclass(frozen=True, slots=True)
class MemberRejoin:
    """One rejoin by one operation. The empty directory gets the name of staged data, so a swap puts it in place."""

    file: JoinFile
    data: DataDir
    ownership: DirectoryOwnership

    @property
    def log_directory(self) -> str:
        """The directory by which a server decides that it is a member already."""
        return f"{self.data.live}/wal" if self.data.mounted else f"{self.data.live}/member/wal"

    @property
    def tombstone(self) -> str:
        """The file with which a removed server does not start, if a swap leaves it in place; else ""."""
        return f"{get_parent(self.data.live)}/tombstone" if self.data.mounted else ""

    def look(self) -> Probe:
        return self.data.look() | Probe(
            paths=tuple(filter(None, (self.log_directory, self.tombstone))), texts=(self.file.path,)
        )

    def prepare(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Write the file, then create the empty directory."""
        path, data = self.file.path, self.data
        if self.tombstone in seen.paths:
            raise Refusal(f"the server would not start with {self.tombstone}: stop its unit, and remove that file")
        if seen.texts.get(path, "").split() != self.file.text.split():
            return Command(("mkdir", "-p", get_parent(path))), build_write_command(path, self.file.text)
        if any(seen.has(data.staged, data.kept)):
            return ()
        user, _, group = self.ownership.owner.partition(":")
        make = ("install", "-d", "-m", "0700", "-o", user, "-g", group, data.staged)
        return (Command(make, given=(f"!{data.kept}",)),)

    def undo(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return self.data.discard(seen, waited_s) or self.remove_file(seen, waited_s)

    def remove_file(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the file, unless the server has no data and would then found a new cluster."""
        has_data = all(seen.has(self.file.path, self.log_directory))
        return (Command(("rm", "-f", self.file.path)),) if has_data else ()
