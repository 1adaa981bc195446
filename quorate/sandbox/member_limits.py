"""The limits of a sandbox on a member's node. All of its processes share one slice of systemd."""

from dataclasses import dataclass
from enum import StrEnum

from quorate.node.data.data_directory import NodeClaim
from quorate.node.data.free_space import MIB
from quorate.remote.command import Command

SLICE = "quorate_sandbox.slice"  # a dash would make it the child of another slice
NICE = 10
# The command keeps its input and the lock of the node. It must have no `$`, which systemd may replace.
IN_SLICE = ("systemd-run", "--quiet", "--scope", "--collect", f"--slice={SLICE}", f"--nice={NICE}")
WEIGHT = 25  # for processor and disk, when they are scarce; other slices have 100
ETCD_MEMORY_BYTES, API_SERVER_MEMORY_BYTES = 512 * MIB, 1024 * MIB
# Only these file systems tell the kernel which cgroup has written a page. `stat -f` calls ext4 `ext2/ext3`.
THROTTLED_FILESYSTEMS = frozenset({"ext2/ext3", "xfs", "btrfs", "f2fs"})


class WriteLimit(StrEnum):
    """The writes for which a node enforces the limit. systemd accepts the setting on every node."""

    ALL = "all"
    SYNCED = "synced"  # cgroup v1 limits a process that calls fsync, but not the kernel's background threads
    UPLOAD = "upload"  # Quorate itself sends the snapshot slowly


@dataclass(frozen=True, slots=True)
class MemberLimits:
    """The limits for all processes of the sandbox together. 100 percent is one core."""

    memory_bytes: int
    cpu_percent: int
    write_bytes_s: int

    @property
    def unit_properties(self) -> tuple[str, ...]:
        """The properties of each unit. All but the slice also work on a node without cgroup controllers.

        If the whole node runs out of memory, the kernel kills these processes first.
        """
        return f"Slice={SLICE}", f"LimitDATA={self.memory_bytes}", f"Nice={NICE}", "OOMScoreAdjust=1000"

    def build_command(self, directory: str) -> Command:
        """Set the limits of the slice until the next boot. The limit on writes is for the disk of `directory`."""
        properties = (
            f"MemoryMax={self.memory_bytes}",
            "MemorySwapMax=0",
            f"CPUQuota={self.cpu_percent}%",
            f"CPUWeight={WEIGHT}",
            f"IOWeight={WEIGHT}",
            f"IOWriteBandwidthMax={directory} {self.write_bytes_s}",
        )
        return Command(("systemctl", "set-property", "--runtime", SLICE, *properties), given=(directory,))


def find_write_limit(*, cgroup_version: str, filesystem: str) -> WriteLimit:
    """Find what a node enforces. `cgroup_version` is that of its controller for disks; "" if it has none."""
    if not cgroup_version or filesystem not in THROTTLED_FILESYSTEMS:
        return WriteLimit.UPLOAD
    return WriteLimit.ALL if cgroup_version == "v2" else WriteLimit.SYNCED


def compute_memory_bytes(snapshot_bytes: int, *, with_api_server: bool) -> int:
    """Compute the default limit. etcd's index and the API server's lists grow with the database."""
    return snapshot_bytes + ETCD_MEMORY_BYTES + (API_SERVER_MEMORY_BYTES if with_api_server else 0)


def build_stop_command(claim: NodeClaim) -> Command:
    """Build the command that ends every process of the sandbox at once, unless another operation has it by now."""
    stop = f"systemctl kill --signal=KILL {SLICE}; systemctl stop {SLICE}"
    script = f'read -r holder _ <"$0" && [ "$holder" = "$1" ] || exit 0; {stop}'
    return Command(("sh", "-c", script, claim.file, claim.operation))
