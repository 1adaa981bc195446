"""The follower of a busy cluster: how late a write is stored, and what it costs the daemon and the cluster.

It needs no lab. Each round starts one etcd member, an S3 server and a daemon, once without `continuous` and once with
it. Eight clients write values of 1,000 bytes at a fixed rate. A segment counts as stored when the S3 server has put
its file in place. Processor and memory are the differences between the two daemons.
"""

import statistics
import time
from bisect import bisect_left
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.load import SEED, build_value, encode_base64
from deploy.lab.process import poll_until
from tests.tools.bench.fleet import Fleet
from tests.tools.bench.follower_site import run_site
from tests.tools.bench.memory import sample_process_memory
from tests.tools.bench.rows import Row
from tests.tools.bench.write_latency import summarize_times

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from deploy.lab.process import Say
    from tests.tools.bench.follower_site import FollowerSite
    from tests.tools.bench.sizes import Sizes

DELAY_S, PROCESSOR_PERCENT, MEMORY_MIB, SLOWER_RATIO = 2.0, 15.0, 60.0, 1.05
WRITERS, KEYS, VALUE_BYTES = 8, 10_000, 1000
STORED_S = 60
RATE_SHARE_MIN = 0.98


@dataclass(frozen=True, slots=True)
class Write:
    revision: int
    acknowledged_at: float
    took_ms: float


@dataclass(frozen=True, slots=True)
class Round:
    """One period of writes. Processor and memory are those of the whole daemon."""

    rate: float
    write_ms: float  # the median
    processor_percent: float
    memory_mib: float
    delay_s: float  # 99 %; 0 without a follower


def measure_follower(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Compare rounds with and without continuous backup, in turn and each with a new etcd and a new daemon."""
    pairs = [[measure_round(say, sizes, continuous=each) for each in (False, True)] for _ in range(sizes.times)]

    def find_medians(read: Callable[[Round], float]) -> tuple[float, float]:
        without, followed = (statistics.median(map(read, rounds)) for rounds in zip(*pairs, strict=True))
        return without, followed

    rate = find_medians(lambda each: each.rate)[1]
    limit_s = DELAY_S if rate >= RATE_SHARE_MIN * sizes.rate else None  # a slower writer proves nothing
    what = "from an acknowledged write to its stored segment, 99 %"
    yield Row(
        what, limit_s, " s", find_medians(lambda each: each.delay_s)[1], f"{rate:.0f} of {sizes.rate} writes a second"
    )
    without, followed = find_medians(lambda each: each.processor_percent)
    yield Row(
        "the follower's share of a core", PROCESSOR_PERCENT, " %", followed - without, f"{without:.1f} % without"
    )
    without, followed = find_medians(lambda each: each.memory_mib)
    yield Row("the follower's memory", MEMORY_MIB, " MiB", followed - without, f"{without:.0f} MiB without")
    without, followed = find_medians(lambda each: each.write_ms)
    yield Row("a write to the cluster, median", SLOWER_RATIO, " x", followed / without, f"{without:.2f} ms without")


def measure_round(say: Say, sizes: Sizes, *, continuous: bool) -> Round:
    with run_site(1, say, continuous=continuous) as site:
        before, began = Fleet.of(site.daemon_pid), time.monotonic()
        with sample_process_memory(site.daemon_pid) as sampled, ThreadPoolExecutor(WRITERS) as pool:
            shares = pool.map(lambda writer: write_share(site, writer, sizes, began), range(WRITERS))
            writes = [write for share in shares for write in share]
        took_s, used_s = time.monotonic() - began, Fleet.of(site.daemon_pid).processor_s - before.processor_s
        measured = Round(
            rate=len(writes) / took_s,
            write_ms=statistics.median(each.took_ms for each in writes),
            processor_percent=100 * used_s / took_s,
            memory_mib=sampled.peak,
            delay_s=measure_delay_s(site, writes) if continuous else 0.0,
        )
    say(f"bench: {'with' if continuous else 'without'} a follower: {measured}")
    return measured


def write_share(site: FollowerSite, writer: int, sizes: Sizes, began: float) -> list[Write]:
    """Make the writes of one writer, each at its time."""
    etcd, writes = site.connect_member(0), []
    for number in range(writer, int(sizes.rate * sizes.seconds), WRITERS):
        key, value = b"/bench/%05d" % (number % KEYS), build_value(SEED, number, VALUE_BYTES)
        time.sleep(max(0.0, began + number / sizes.rate - time.monotonic()))
        sent = time.monotonic()
        answer = etcd.call("POST", "/v3/kv/put", {"key": encode_base64(key), "value": encode_base64(value)})
        writes.append(Write(int(answer["header"]["revision"]), time.time(), 1000 * (time.monotonic() - sent)))
    return writes


def measure_delay_s(site: FollowerSite, writes: Sequence[Write]) -> float:
    """A segment counts as stored when the S3 server has last changed its file, which is when it gave it its name."""

    def list_ends() -> list[tuple[int, float]]:
        return sorted((int(path.name.split("-")[1]), path.stat().st_ctime) for path in site.list_segments())

    last = max(each.revision for each in writes)
    if not poll_until(lambda: any(revision >= last for revision, _ in list_ends()), STORED_S):
        raise LabError(f"revision {last} is not stored {STORED_S} s after it was written")
    ends = list_ends()
    delays_s = (ends[bisect_left(ends, (each.revision, 0.0))][1] - each.acknowledged_at for each in writes)
    return summarize_times([1000 * each for each in delays_s]).p99 / 1000
