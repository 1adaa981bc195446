"""Time `quorate`, the fleet page, and the news of a lost quorum with a thousand clusters.

The measurements begin when the daemon knows the state of every cluster. Backups and surveys continue meanwhile.

- `quorate` is the whole command, with its output in a pipe.
- The time of the fleet page is that of its header `Server-Timing`. Each page is rendered and compressed anew.
- For a lost quorum, two of three members are killed, and in further rounds frozen together with their nodes. A client
  listens to `/events`, and fetches the fleet page after each event. For killed members, the time ends when the
  cluster's row says `FAIL` and `LOST`. For frozen nodes it ends at `FAIL` and `1 of 3 answer`: Quorate calls that
  quorum `unknown`, because it cannot tell frozen nodes from a partition.
"""

import math
import re
import statistics
import subprocess
import time
from collections import Counter
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.process import poll_until
from tests.tools.bench.command import PROGRAM, Quorate
from tests.tools.bench.console_client import log_in, open_page
from tests.tools.bench.fleet import FOUND
from tests.tools.bench.rows import Row
from tests.tools.bench.simulation.etcd import MemberProcess
from tests.tools.bench.simulation.fleet import run_daemon, simulate_fleet

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from deploy.lab.process import Say
    from tests.tools.bench.console_client import OpenPage
    from tests.tools.bench.simulation.fleet import FleetSize, SimulatedFleet
    from tests.tools.bench.simulation.inventory import SimulatedCluster

    View = Callable[[Say, SimulatedFleet, int], Iterator[Row]]

COMMAND_S, PAGE_MS, LOST_QUORUM_S = 1.0, 50.0, 15.0
KNOWN_S, SHOWN_S = 900, 120
PAGES_PER_ROUND, PAGE_EVERY_S = 6, 1.1
POLL_PERIOD_S = 10  # of the daemon; the rounds are spread over it
# Each fault has the text that the page has to show. A silent majority may serve behind a partition, and is not LOST.
FAULTS = {"killed": (MemberProcess.kill, "LOST"), "frozen": (MemberProcess.freeze, "1 of 3 answer")}


def measure_views(say: Say, size: FleetSize, times: int, views: Iterable[View]) -> Iterator[Row]:
    """Measure when the daemon knows the state of every cluster that answers. Its backups run meanwhile."""
    with simulate_fleet(size, say) as fleet, run_daemon(fleet) as start_s:
        say(f"bench: the daemon is ready after {start_s:.0f} s")
        began = time.monotonic()
        if not poll_until(lambda: is_fleet_known(say, fleet), KNOWN_S, 15):
            raise LabError(f"the daemon does not know all clusters after {KNOWN_S} s")
        yield Row("from a ready daemon until it knows every state", None, " s", time.monotonic() - began)
        for view in views:
            yield from view(say, fleet, times)


def is_fleet_known(say: Say, fleet: SimulatedFleet) -> bool:
    overview = Quorate(fleet).read(fine=(0, FOUND))
    states = {each["cluster"]: each["state"] for each in overview["clusters"]}
    say(f"bench: states: {dict(Counter(states.values()))}")
    return not overview["fresh"] and all(states[name] != "unknown" for name in fleet.answering_names)


def measure_command(_say: Say, fleet: SimulatedFleet, times: int) -> Iterator[Row]:
    for words in ((), ("-o", "json")):
        times_s = [time_command(fleet, *words) for _ in range(times)]
        what, spread = f"`{' '.join(('quorate', *words))}`, median of {times}", format_spread(times_s, "s")
        yield Row(what, None if words else COMMAND_S, " s", statistics.median(times_s), spread)


def time_command(fleet: SimulatedFleet, *words: str) -> float:
    began = time.monotonic()
    done = subprocess.run([PROGRAM, *words], env=Quorate(fleet).environment, capture_output=True, check=False)
    if done.returncode not in (0, FOUND):
        raise LabError(f"`quorate` ended with {done.returncode}: {done.stderr.decode()[-600:]}")
    return time.monotonic() - began


def measure_page(_say: Say, fleet: SimulatedFleet, times: int) -> Iterator[Row]:
    client, pages = log_in(Quorate(fleet)), []
    for _ in range(times * PAGES_PER_ROUND):
        pages.append(client.fetch_page("/"))
        time.sleep(PAGE_EVERY_S)
    times_ms, last = [each.server_ms for each in pages], pages[-1]
    what = f"the fleet page in the server, median of {len(pages)}"
    yield Row(what, PAGE_MS, " ms", statistics.median(times_ms), format_spread(times_ms, "ms"))
    yield Row("its size", None, " KiB", len(last.html.encode()) / 1024, f"{last.sent_bytes / 1024:.1f} KiB sent")


def measure_lost_quorum(say: Say, fleet: SimulatedFleet, times: int) -> Iterator[Row]:
    cluster = fleet.clusters[0]
    with open_page(log_in(Quorate(fleet)), "/") as page:
        for word, (fault, expected) in FAULTS.items():
            times_s = []
            for number in range(times):
                wait_for_quorum(page, cluster)
                time.sleep(POLL_PERIOD_S * number / times)
                times_s.append(
                    time_lost_quorum(page, cluster, fault, expected, survivor=number % len(cluster.etcd.members))
                )
                say(f"bench: two members {word}; after {times_s[-1]:.1f} s: {find_row(page.html, cluster.name)}")
                cluster.etcd.start()
            what = f"two members {word}: until the page says {expected}, worst of {times}"
            yield Row(what, LOST_QUORUM_S, " s", max(times_s), f"median {statistics.median(times_s):.1f} s")


def wait_for_quorum(page: OpenPage, cluster: SimulatedCluster) -> None:
    """Search for the cluster, because the first page may have no room for a healthy one."""

    def is_shown_healthy() -> bool:
        row = find_row(page.client.fetch_page(f"/?q={cluster.name}").html, cluster.name)
        return "holds, 3 of 3" in row and "FAIL" not in find_row(page.html, cluster.name)

    if not poll_until(is_shown_healthy, SHOWN_S, 1):
        raise LabError(f"after {SHOWN_S} s, the fleet page does not show that {cluster.name} has all members")


def time_lost_quorum(
    page: OpenPage, cluster: SimulatedCluster, fault: Callable[[MemberProcess], None], expected: str, survivor: int
) -> float:
    """Return infinity if the page never shows it."""
    began = time.monotonic()
    for at, member in enumerate(cluster.etcd.members):
        if at != survivor:
            fault(member)
    is_shown = poll_until(
        lambda: all(each in find_row(page.html, cluster.name) for each in ("FAIL", expected)), SHOWN_S
    )
    return time.monotonic() - began if is_shown else math.inf


def find_row(html: str, cluster: str) -> str:
    """Return the text of the cluster's row in the table; "" if there is none."""
    rows = (each for each in re.findall(r"<tr\b.*?</tr>", html, re.DOTALL) if f'"/clusters/{cluster}"' in each)
    return " ".join(re.sub(r"<[^>]*>", " ", next(rows, "")).split())


def format_spread(values: list[float], unit: str) -> str:
    return f"{min(values):.2f} to {max(values):.2f} {unit}"


VIEWS: dict[str, View] = {"command": measure_command, "page": measure_page, "quorum": measure_lost_quorum}
