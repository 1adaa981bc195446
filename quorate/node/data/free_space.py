"""Room on a node's disk for what it receives, and the transfer of a large file into it."""

from dataclasses import dataclass

from quorate.common.errors import NoSpace
from quorate.common.quantities import MIB
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command

# Free space on a node's disk: what staging needs, and the reserve for the etcd that still runs there.
# A disk can fill up at any time, so the room is tested in a gate, in the step's look, and in the call that writes.

WAL_BYTES = 64 * MIB  # a WAL starts with a file of full size
RESERVE_BYTES = 2 * WAL_BYTES  # for the running etcd: the next two files of its WAL

_TEST = (
    'f=$(($(stat -f -c "%a*%S" -- "$1"))); [ "$f" -ge "$2" ] || '
    '{ echo "$f bytes are free in $1, $2 are needed: nothing was written"; exit 28; }'
)

_COPY_TEST = f'n=$(shift 2; du -sbLc -- "$@" | tail -n 1 | cut -f 1); set -- "$1" "$((n + $2))"; {_TEST}'


def compute_staging_bytes(size_bytes: int, *, arrived: bool = False) -> int:
    """Return the bytes for the snapshot (unless it `arrived`), the restored database, its WAL and the reserve."""
    return (size_bytes if arrived else 2 * size_bytes) + WAL_BYTES + RESERVE_BYTES


def build_space_check(needed_bytes: int, directory: str, given: tuple[str, ...] = ()) -> Command:
    """Check the space in the same remote call that writes: a disk may fill up after the probe."""
    return Command(("sh", "-c", _TEST, "room", directory, str(needed_bytes)), given=given)


def build_copy_space_check(directory: str, *sources: str) -> Command:
    """Check the space before a copy. It includes the first WAL file of the etcd that will run on the copy."""
    return Command(("sh", "-c", _COPY_TEST, "room", directory, str(WAL_BYTES), *sources))


def build_receive_command(
    arriving: str, directory: str, needed_bytes: int, unpack: tuple[str, ...], kept_bytes: int = 0
) -> tuple[str, ...]:
    """Build an argv that writes its input to `arriving`, after the first `kept_bytes` of the file that is there.

    It writes a new file, because the receiver of a broken connection may still have the former one open. It then
    releases the lock of the node (descriptor 9, `quorate.remote.guard`). On a full disk, it leaves nothing.
    """
    keep = 'exec 3<"$0"; ' if kept_bytes else ""
    copy = f"head -c {kept_bytes} <&3 && exec 3<&- && " if kept_bytes else ""
    is_full = f'[ "$(($(stat -f -c "%a*%S" -- "${{0%/*}}")))" -lt {RESERVE_BYTES} ]'
    write = 'shift 2; umask 077; mkdir -p "${0%/*}"; exec > "$0" 9>&-'
    script = f'{keep}rm -f "$0"; {_TEST}; {write}; {copy}"$@" || {{ {is_full} && rm -f "$0"; exit 1; }}'
    return ("sh", "-c", script, arriving, directory, str(needed_bytes), *unpack)


def require_free_space(free_bytes: int | None, needed_bytes: int, directory: str) -> None:
    """Raise NoSpace if too little is free; an unknown size passes."""
    if free_bytes is not None and free_bytes < needed_bytes:
        raise NoSpace(
            f"only {format_mib(free_bytes)} are free beside {directory}: staging takes "
            f"{format_mib(needed_bytes - RESERVE_BYTES)} and must leave {format_mib(RESERVE_BYTES)} to the "
            "running etcd; nothing was written"
        )


def format_mib(size_bytes: int) -> str:
    return f"{size_bytes // MIB} MiB"


# A large file that a node receives. A broken transfer leaves its beginning, and the next one continues there.
# A snapshot arrives on the disk, because the restore tool needs a file in which it can seek. A file in `tmpfs` would
# be faster, but could take the memory of the etcd that still serves.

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
