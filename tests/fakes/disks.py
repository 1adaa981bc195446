"""In-memory disks: what they have counted rises with every look."""

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field

from quorate.common.errors import Unreachable
from quorate.etcd.latencies import DiskStats
from quorate.etcd.members import EtcdTarget


def usual_write_time(_: int) -> float:
    return 0.002


@dataclass
class FakeDisks:
    """`takes_s` is how long a write takes behind so many; `between` come between two looks."""

    takes_s: Callable[[int], float] = usual_write_time
    between: int = 100
    silent: set[str] = field(default_factory=set)
    defragmenting: set[str] = field(default_factory=set)
    counted: dict[str, DiskStats] = field(default_factory=dict)

    def connect(self, target):
        return nullcontext(lambda: self.read(target))

    def read(self, target: EtcdTarget) -> DiskStats:
        name = target.name
        if name in self.silent:
            raise Unreachable(f"metrics of {name}: Connection refused")
        before = self.counted.get(name, DiskStats(0, 0.0))
        self.counted[name] = DiskStats(
            before.fsyncs + self.between,
            before.fsyncs_s + self.between * self.takes_s(before.fsyncs),
            name in self.defragmenting,
        )
        return self.counted[name]
