"""How long clients wait for their writes: before a backup, during it, and during one that may go no faster."""

import statistics
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from tests.tools.bench.prober import run_prober
from tests.tools.bench.usual import run_script

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from deploy.lab.lab import Lab
    from tests.tools.bench.command import Quorate

QUIET_S = 10
RATE_MIB_S = 50


@dataclass(frozen=True, slots=True)
class Waits:
    """Of one write through one member, from the first attempt on, in milliseconds."""

    p50: float
    p99: float
    worst: float

    def __str__(self) -> str:
        return f"p50 {self.p50:.1f} ms, p99 {self.p99:.1f} ms, worst {self.worst:.0f} ms"


def measure_waits(lab: Lab, quorate: Quorate, work: Path) -> dict[str, Waits]:
    """Measure each period; the script's backup is the fastest that etcd can send."""
    with run_prober(lab, work / "waits") as probes:
        spans = {
            "before a backup": time_call(lambda: time.sleep(QUIET_S)),
            "during one": time_call(lambda: quorate.read("backup", lab.name)),
            "during the script's": time_call(lambda: run_script(lab, "backup", work)),
        }
        with limit_backup_rate(lab, RATE_MIB_S):
            spans[f"during one at {RATE_MIB_S} MiB/s"] = time_call(lambda: quorate.read("backup", lab.name))
    return {when: summarize_times(probes.waits_ms(*each)) for when, each in spans.items()}


def time_call(does: Callable[[], object]) -> tuple[float, float]:
    began = time.time()
    does()
    return began, time.time()


@contextmanager
def limit_backup_rate(lab: Lab, rate_mib_s: int) -> Iterator[None]:
    """Limit the rate of backups until the block ends."""
    config = Path(lab.config)
    before = config.read_text()
    inventory = yaml.safe_load(before)
    inventory["clusters"][lab.name]["backup"]["rate_mib_s"] = rate_mib_s
    config.write_text(yaml.safe_dump(inventory, sort_keys=False))
    try:
        yield
    finally:
        config.write_text(before)


def summarize_times(took_ms: list[float]) -> Waits:
    p99 = statistics.quantiles(took_ms, n=100, method="inclusive")[98]  # never above the worst, however few there are
    return Waits(statistics.median(took_ms), p99, max(took_ms))


def typical_waits(rounds: list[dict[str, Waits]]) -> dict[str, Waits]:
    """The median of each figure."""
    return {
        when: Waits(
            *(statistics.median(each) for each in zip(*(list_quantiles(one[when]) for one in rounds), strict=True))
        )
        for when in rounds[0]
    }


def list_quantiles(waits: Waits) -> tuple[float, float, float]:
    return waits.p50, waits.p99, waits.worst
