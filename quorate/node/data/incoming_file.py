"""A large file that a node receives. A broken transfer leaves its beginning, and the next one continues there.

A snapshot arrives on the disk, because the restore tool needs a file in which it can seek. A file in `tmpfs` would
be faster, but could take the memory of the etcd that still serves.
"""

from dataclasses import dataclass

from quorate.node.data.free_space import build_receive_command
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command

ZSTD, GZIP = "/usr/bin/zstd", "/bin/gzip"
UNPACK_ZSTD, UNPACK_GZIP, UNPACKED = (ZSTD, "-d", "-q", "-c"), (GZIP, "-d", "-c"), ("cat",)
SAME_HASH_SCRIPT = 'test "$(sha256sum <"$1" | cut -c1-64)" = "$2"'


@dataclass(frozen=True, slots=True)
class IncomingFile:
    folder: str  # is created for it
    directory: str  # exists, and is on the same file system
    size_bytes: int
    needed_bytes: int  # of free space, with the file itself
    given: tuple[str, ...] = ()
    limits: tuple[str, ...] = ()  # a command under which the receiver runs

    @property
    def path(self) -> str:
        return f"{self.folder}/incoming"

    def look(self) -> Probe:
        return Probe(paths=(self.path, ZSTD, GZIP))

    def count_received_bytes(self, seen: NodeState) -> int:
        present = seen.paths.get(self.path)
        return present.size_bytes if present and present.size_bytes <= self.size_bytes else 0

    def receive(self, unpack: tuple[str, ...], kept_bytes: int = 0) -> Command:
        needed_bytes, receiver = self.needed_bytes - kept_bytes, (*self.limits, *unpack)
        argv = build_receive_command(self.path, self.directory, needed_bytes, receiver, kept_bytes)
        return Command(argv, given=self.given)

    def check_sha256(self, sha256: str) -> Command:
        return Command(("sh", "-c", SAME_HASH_SCRIPT, "same", self.path, sha256), given=(self.path,))
