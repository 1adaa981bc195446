"""A process that writes through every member all the time, and notes when it succeeded and how long it took.

An outage is the longest time between two successes; both sides of a comparison are measured by this.
Kinds of writes: `etcd` and `api`, through each single member or API server, whose name follows after a colon
(`etcd:bench-1`); `any`, if asked for, by one client that knows every member; `steady`, if asked for, through all
API servers at a fixed rate, with `failed` for each attempt of these that got an error.
"""

import itertools
import subprocess
import sys
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.lab import load_lab
from deploy.lab.load import MAPS, encode_base64
from deploy.lab.ready import api_identity, etcd_identity

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from deploy.lab.lab import Lab, Node

PAUSE_S = 0.05  # between two successes: it must not be the load
RETRY_S = 0.05  # a connection that is refused costs both sides processor time
ANY, API_ONLY, STEADY, FAILED = "any", "api-only", "steady", "failed"
STEADY_WRITERS = 400  # writes that may wait at the same time
ANSWER_S = 1.0  # etcd holds a write back until there is a leader, then answers at once


@dataclass(frozen=True, slots=True)
class Probes:
    """When writes succeeded, by their kind, in seconds since the epoch. `etcd` means those through all members."""

    folder: Path

    def successes(self, kind: str) -> list[float]:
        return sorted(at for at, _ in self._answered(kind))

    def waits_ms(self, since: float, until: float, kind: str = "etcd") -> list[float]:
        """Of every write that was waited for at some time between these moments."""
        return [took_s * 1000 for at, took_s in self._answered(kind) if at > since and at - took_s < until]

    def _answered(self, kind: str) -> list[tuple[float, float]]:
        """When, and after how long; a line that is only half written yet is left out."""
        whole, _, _ = (self.folder / "probes").read_text().rpartition("\n")
        lines = [line.split() for line in whole.splitlines()]
        return [(float(at), float(took_s)) for what, at, took_s in lines if kind in (what, what.partition(":")[0])]

    def outage_s(self, kind: str = "etcd") -> float:
        """The longest gap."""
        at = self.successes(kind)
        return max(later - earlier for earlier, later in itertools.pairwise(at))

    def first_after(self, moment: float, kind: str = "etcd", patience_s: float = 60) -> float:
        """Waits for it; the seconds from the moment on."""
        limit = time.time() + patience_s
        while time.time() < limit:
            if later := [at for at in self.successes(kind) if at > moment]:
                return later[0] - moment
            time.sleep(0.05)
        raise NoAnswerError(f"no write to {kind} succeeded in {patience_s:.0f} s")


@contextmanager
def run_prober(lab: Lab, folder: Path, *more: str) -> Iterator[Probes]:
    """Probe until the block ends; the block begins after a first success."""
    folder.mkdir(parents=True, exist_ok=True)
    probes, began = Probes(folder), time.time()
    (folder / "probes").write_text("")
    child = subprocess.Popen([sys.executable, "-m", "tests.tools.bench.prober", lab.name, str(folder), *more])
    try:
        if API_ONLY not in more:
            probes.first_after(began)
        if lab.kubeconfig:
            probes.first_after(began, STEADY if STEADY in more else "api")
        yield probes
        time.sleep(0.5)
    finally:
        child.terminate()
        child.wait(10)


def write_key(caller: Caller) -> None:
    caller.call("POST", "/v3/kv/put", {"key": encode_base64(b"/quorate-bench/probe"), "value": encode_base64(b"1")})


def write_through_any(callers: deque[Caller]) -> None:
    """Stay with one member until it does not answer, then go on to the next."""
    try:
        write_key(callers[0])
    except NoAnswerError:
        callers.rotate(-1)
        raise


def write_config_map(caller: Caller) -> None:
    """A dry run would not reach etcd; the same object over and over is a write through the API server."""
    body = {"metadata": {"name": "probe"}, "data": {"at": str(time.time())}}
    fine = (200, 201)
    try:
        caller.call("PUT", f"{MAPS}/probe", body, fine)
    except NoAnswerError as error:
        if ": 404 " not in str(error):
            raise
        caller.call("POST", MAPS, body, fine)


def repeat_writes(kind: str, attempt: Callable[[], None], sink: Path) -> None:
    with sink.open("a", buffering=1) as file:
        asked = time.time()
        while True:
            try:
                attempt()
            except NoAnswerError, ValueError:
                time.sleep(RETRY_S)
                continue
            answered = time.time()
            file.write(f"{kind} {answered:.4f} {answered - asked:.4f}\n")
            time.sleep(PAUSE_S)
            asked = time.time()


def write_steadily(lab: Lab, sink: Path) -> None:
    """Begin a write every PAUSE_S, whether or not earlier ones have ended, as the many clients of a cluster do.

    A single client begins no write while it waits, so its percentiles count even a long stall only once. Each
    write creates an object, which is one request to etcd.
    """
    callers: dict[tuple[int, str], Caller] = {}

    def write(url: str, asked: float) -> None:
        thread = threading.get_native_id()
        if (thread, url) not in callers:
            callers[thread, url] = Caller(url, api_identity(lab))
        kind = FAILED
        while kind == FAILED:
            with suppress(NoAnswerError):
                callers[thread, url].call("POST", MAPS, {"metadata": {"generateName": "probe-"}})
                kind = STEADY
            with sink.open("a") as file:
                file.write(f"{kind} {time.time():.4f} {time.time() - asked:.4f}\n")
            time.sleep(RETRY_S)

    with ThreadPoolExecutor(STEADY_WRITERS) as pool:
        for node in itertools.cycle(lab.api_nodes):
            pool.submit(write, node.api_url, time.time())
            time.sleep(PAUSE_S)


def main(name: str, folder: str, *more: str) -> None:
    lab, sink = load_lab(name), Path(folder) / "probes"

    def etcd(node: Node) -> Caller:
        return Caller(node.client_url, etcd_identity(lab), ANSWER_S)

    work = [(f"etcd:{node.name}", partial(write_key, etcd(node))) for node in lab.nodes if API_ONLY not in more]
    if ANY in more:
        work.append((ANY, partial(write_through_any, deque(map(etcd, lab.nodes)))))
    if lab.kubeconfig and STEADY not in more:
        work += [
            (f"api:{node.name}", partial(write_config_map, Caller(node.api_url, api_identity(lab), ANSWER_S)))
            for node in (*lab.nodes, *lab.spares)
        ]
    threads = [threading.Thread(target=repeat_writes, args=(*each, sink)) for each in work]
    for thread in threads:
        thread.start()
    if STEADY in more:
        write_steadily(lab, sink)
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
