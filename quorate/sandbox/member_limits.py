"""The limits of a sandbox on a member's node. All of its processes share one slice of systemd."""

from dataclasses import dataclass

from quorate.node.data_directory import NodeClaim
from quorate.node.free_space import MIB
from quorate.remote.command import Command

SLICE = "quorate_sandbox.slice"  # a dash would make it the child of another slice
NICE = 10
# The command keeps its input and the lock of the node. It must have no `$`, which systemd may replace.
IN_SLICE = ("systemd-run", "--quiet", "--scope", "--collect", f"--slice={SLICE}", f"--nice={NICE}")
WEIGHT = 25  # for processor and disk, when they are scarce; other slices have 100
ETCD_MEMORY_BYTES, API_SERVER_MEMORY_BYTES = 512 * MIB, 1024 * MIB


@dataclass(frozen=True, slots=True)
class MemberLimits:
    """What all processes of the sandbox may use together. 100 percent is one core."""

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

    def __str__(self) -> str:
        return (
            f"{self.memory_bytes // MIB} MiB of memory, {self.cpu_percent} % of a core, "
            f"{self.write_bytes_s // MIB} MiB/s of disk writes"
        )


def compute_memory_bytes(snapshot_bytes: int, *, with_api_server: bool) -> int:
    """Compute the default limit. etcd's index and the API server's lists grow with the database."""
    return snapshot_bytes + ETCD_MEMORY_BYTES + (API_SERVER_MEMORY_BYTES if with_api_server else 0)


def build_stop_command(claim: NodeClaim) -> Command:
    """Build the command that ends every process of the sandbox at once, unless another operation has it by now."""
    stop = f"systemctl kill --signal=KILL {SLICE}; systemctl stop {SLICE}"
    script = f'read -r holder _ <"$0" && [ "$holder" = "$1" ] || exit 0; {stop}'
    return Command(("sh", "-c", script, claim.file, claim.operation))
