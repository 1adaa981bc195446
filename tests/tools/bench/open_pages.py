"""Restores beside two hundred open pages of the console, in turn with restores that nobody watches.

The lab has three real nodes, and its daemon has only this cluster. The medians of the outage that Quorate reports are
compared. A third of the pages shows the fleet, a third the cluster, and a third that restore. They send the requests
of the console's script, and every refused request is counted. All pages belong to one person, so equal pages can
share an answer for a second.
"""

import statistics
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import LabSpec
from deploy.lab.process import poll_until
from tests.tools.bench.backup_and_restore import WHY, Shape, describe_steps, fill_lab, require_all_keys
from tests.tools.bench.command import Quorate
from tests.tools.bench.console_client import enable_console, log_in, open_page
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.console_client import ConsoleClient
    from tests.tools.bench.sizes import Sizes

PAGES, OUTAGE_RATIO = 200, 1.2
OPEN_S = 120


@dataclass(frozen=True, slots=True)
class WatchedRestore:
    outage_s: float
    listening: int  # pages, when the outage began
    fetches: int
    failures: Counter[str]
    steps: str

    def __str__(self) -> str:
        pages = f"{self.listening} pages, {self.fetches} fetches, failed: {dict(self.failures) or 'none'}"
        return f"outage {self.outage_s:.2f} s; {pages}; {self.steps}"


def measure_open_pages(say: Say, sizes: Sizes) -> Iterator[Row]:
    shape = Shape(sizes.records)
    rounds: dict[int, list[WatchedRestore]] = {0: [], PAGES: []}
    with own_lab(LabSpec("bench-pages", control_plane="none"), say) as (lab, quorate, _):
        enable_console(lab)
        fill_lab(lab, shape, say)
        quorate.read("up", "--detach")
        client = log_in(quorate)
        for number in range(sizes.times):
            quorate.read("backup", lab.name)
            for count in (0, PAGES) if number % 2 else (PAGES, 0):
                rounds[count].append(watch_restore(lab, client, count))
                require_all_keys(lab, shape)
                say(f"bench: {rounds[count][-1]}")
    yield from compare_outages(rounds[0], rounds[PAGES])


def watch_restore(lab: Lab, client: ConsoleClient, count: int) -> WatchedRestore:
    """A third of the pages shows the fleet, a third the cluster, and the rest the operation as soon as it exists."""
    earlier = list_restores(lab)
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        pages = [
            stack.enter_context(open_page(client, path)) for path in ("/", f"/clusters/{lab.name}") * (count // 3)
        ]
        if not poll_until(lambda: all(each.listening_since for each in pages), OPEN_S):
            raise LabError(f"the pages do not open: {sorted({text for each in pages for text in each.failures})}")
        restore = pool.submit(Quorate(lab).read, "restore", lab.name, "--confirm", lab.name, *WHY)
        poll_until(lambda: restore.done() or list_restores(lab) != earlier, OPEN_S)
        for operation in list_restores(lab) - earlier:
            path = f"/operations/{operation}"
            pages += [stack.enter_context(open_page(client, path)) for _ in range(count - len(pages))]
        result = restore.result()
    first_stop = min(step["started"] for step in result["steps"] if step["id"] == "fence")
    return WatchedRestore(
        outage_s=float(result["outage_s"]),
        listening=sum(each.listening_since is not None and each.listening_since < first_stop for each in pages),
        fetches=sum(each.fetches for each in pages),
        failures=Counter(text for each in pages for text in each.failures),
        steps=describe_steps(result),
    )


def list_restores(lab: Lab) -> set[str]:
    return {each.name for each in lab.folder.glob("state/operations/restore-*")}


def compare_outages(unwatched: list[WatchedRestore], watched: list[WatchedRestore]) -> Iterator[Row]:
    """Give no verdict unless all pages listened in every round."""
    without_s, with_s = (statistics.median(each.outage_s for each in kind) for kind in (unwatched, watched))
    listening = min(each.listening for each in watched)
    what, detail = f"outage beside {listening} open pages", f"{with_s:.2f} s, without {without_s:.2f}"
    yield Row(what, OUTAGE_RATIO if listening == PAGES else None, " x", with_s / without_s, detail)
    failed, fetches = sum(each.failures.total() for each in watched), sum(each.fetches for each in watched)
    yield Row("requests that were refused or failed", 0, "", failed, f"{fetches} pages were served")
