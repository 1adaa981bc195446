"""Many idle Kubernetes clusters: what following their heartbeats costs the daemon and the store.

Each cluster is one etcd, which gets the leases of a control plane of three nodes: 1.9 writes a second. Requests are
the lines of the S3 server's access log. No backup is scheduled. With one member, the follower makes no extra readings
to notice silence. The run is too short for the hourly upkeep of the log;
tests/activities/continuous/test_log_upkeep.py counts those requests for a log of a week.
"""

import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import TYPE_CHECKING

from deploy.lab.load import SEED, build_value, encode_base64
from tests.tools.bench.fleet import Fleet
from tests.tools.bench.follower_site import run_site
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say
    from tests.tools.bench.follower_site import FollowerSite
    from tests.tools.bench.sizes import Sizes

PROCESSOR_PERCENT, REQUESTS = 10.0, 2.0
VALUE_BYTES = 500
PERIODS_S = {  # by key, as in a control plane of three nodes
    **{f"/registry/leases/kube-system/{name}": 2 for name in ("kube-controller-manager", "kube-scheduler")},
    **{
        f"/registry/{prefix}{node}": 10
        for prefix in ("leases/kube-node-lease/node-", "leases/kube-system/apiserver-", "masterleases/10.0.0.")
        for node in (1, 2, 3)
    },
}


def measure_heartbeats(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Compare a daemon that follows all clusters with one that only monitors them."""
    plain_percent, plain_requests = measure_periods(say, sizes, continuous=False)
    percent, requests = measure_periods(say, sizes, continuous=True)
    what = f"{sizes.clusters} etcds with heartbeats"
    yield Row(
        f"{what}: more of a core", PROCESSOR_PERCENT, " %", percent - plain_percent, f"{plain_percent:.1f} % without"
    )
    yield Row(
        f"{what}: more requests a cluster and minute",
        REQUESTS,
        "",
        requests - plain_requests,
        f"{plain_requests:.2f} without",
    )


def measure_periods(say: Say, sizes: Sizes, *, continuous: bool) -> tuple[float, float]:
    """Return the medians of the daemon's percent of a core, and of the requests a cluster and minute."""
    stop, percents, requests = threading.Event(), [], []
    title = "with followers" if continuous else "without followers"
    with run_site(sizes.clusters, say, continuous=continuous) as site, ThreadPoolExecutor(sizes.clusters) as pool:
        replays = [pool.submit(replay_heartbeats, site, number, stop) for number in range(sizes.clusters)]
        try:
            time.sleep(sizes.seconds)  # the daemon's first looks are not measured
            for _ in range(sizes.times):
                used_s, answered = Fleet.of(site.daemon_pid).processor_s, site.count_requests()
                time.sleep(sizes.seconds)
                percents.append(100 * (Fleet.of(site.daemon_pid).processor_s - used_s) / sizes.seconds)
                requests.append((site.count_requests() - answered) * 60 / sizes.seconds / sizes.clusters)
                say(f"bench: {title}: {percents[-1]:.1f} %, {requests[-1]:.2f} requests")
        finally:
            stop.set()
        for each in replays:
            each.result()
    return statistics.median(percents), statistics.median(requests)


def replay_heartbeats(site: FollowerSite, number: int, stop: threading.Event) -> None:
    """Write the heartbeats of one cluster. The clusters and their keys are spread over time."""
    etcd, began = site.connect_member(number), time.monotonic() + number / len(site.urls)
    for second in count():
        if stop.wait(max(0.0, began + second - time.monotonic())):
            return
        for offset, (key, period_s) in enumerate(PERIODS_S.items()):
            if (second + offset) % period_s == 0:
                value = encode_base64(build_value(SEED + offset, second, VALUE_BYTES))
                etcd.call("POST", "/v3/kv/put", {"key": encode_base64(key.encode()), "value": value})
