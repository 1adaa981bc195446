"""What a backup, and a look at the cluster, cost its clients. A client of each member writes 20 times a second.

Quorate and the script take their backups in turn: first with the databases in the page cache, and then with the
database of every member taken out of it before each backup. Over a link, only the first kind is measured.

A look is compared with the idle cluster just before it. The daemon runs at both times. `quorate` gets `--fresh`,
so that it asks the members and not the daemon.
"""

import os
import statistics
import time
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from deploy.lab.binaries import AGE, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.page_cache import evict_member_database
from deploy.lab.quorate_yaml import edit_cluster
from tests.tools.bench.backup_and_restore import MIB, fill_lab
from tests.tools.bench.console_client import enable_console, log_in, open_page
from tests.tools.bench.memory import sample_memory
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import LARGE_RECORDS, SMALL_RECORDS, Row, compare_times
from tests.tools.bench.step_times import describe_step_times
from tests.tools.bench.usual import describe_stages, run_script

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.backup_and_restore import Shape
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.console_client import ConsoleClient
    from tests.tools.bench.prober import Probes

FAR_RECORDS = 100_000
BACKUP_RATIOS = {
    (LARGE_RECORDS, ""): 0.9,
    (SMALL_RECORDS, ""): 1.2,
    (FAR_RECORDS, "far"): 1.1,
    (FAR_RECORDS, "region"): 1.0,
}
LONGER_WRITE_S = 0.05  # than with the script, or than in an idle cluster
CACHED, UNCACHED = "database in the page cache", "database not in the page cache"
IDLE = "an idle cluster"
LOOK_S = 5  # the idle cluster and the open console are watched for so long
FINDINGS = (0, 3)


@dataclass(frozen=True, slots=True)
class Timing:
    took_s: float
    longest_write_s: float

    def __str__(self) -> str:
        return f"{self.took_s:.1f} s, longest write {self.longest_write_s:.3f} s"


def finish_timing(lab: Lab, probes: Probes, began: float) -> Timing:
    """End what began then. Wait for a later write through each member, because a write is noted when it ends."""
    ended = time.time()
    for node in lab.nodes:
        probes.first_after(ended, f"etcd:{node.name}")
    return Timing(ended - began, max(probes.waits_ms(began, ended), default=0) / 1000)


def find_median_timing(rounds: list[Timing]) -> Timing:
    return Timing(
        statistics.median(each.took_s for each in rounds), statistics.median(each.longest_write_s for each in rounds)
    )


def start_daemon(lab: Lab, quorate: Quorate) -> None:
    """Start it with a console. A scheduled backup would disturb the measurement."""
    enable_console(lab)
    with edit_cluster(lab) as cluster:
        del cluster["backup"]["every"]
    quorate.read("up", "--detach")


def measure_backups(say: Say, shape: Shape, link: str, times: int) -> Iterator[Row]:
    make_recipe(AGE, say)
    rounds: dict[str, list[tuple[Timing, Timing]]] = defaultdict(list)
    with own_lab(replace(shape.spec, name="bench-backup", link=link), say) as (lab, quorate, work):
        fill_lab(lab, shape, say)
        start_daemon(lab, quorate)
        with run_prober(lab, work) as probes, sample_memory(lab) as memory:
            for cache in (CACHED,) if link else (CACHED, UNCACHED):
                for _ in range(times):
                    prepare_cache(lab, cache)
                    own = time_own_backup(lab, quorate, probes, say)
                    prepare_cache(lab, cache)
                    rounds[cache].append((own, time_usual_backup(lab, work, probes, say)))
    yield from list_backup_rows(rounds, BACKUP_RATIOS.get((shape.records, link)))
    yield Row("the daemon's memory, at most", None, " MiB", memory.peak)


def prepare_cache(lab: Lab, cache: str) -> None:
    os.sync()  # neither side waits for what the other has written
    for node in lab.nodes if cache == UNCACHED else ():
        evict_member_database(lab, node)


def time_own_backup(lab: Lab, quorate: Quorate, probes: Probes, say: Say) -> Timing:
    began = time.time()
    result = quorate.read("backup", lab.name)
    timing = finish_timing(lab, probes, began)
    sizes = f"{result['size_bytes'] / MIB:.0f} MiB, {result['stored_bytes'] / MIB:.0f} MiB stored"
    say(f"bench: backup {timing} ({sizes}; {describe_step_times(lab, result['operation'])})")
    return timing


def time_usual_backup(lab: Lab, work: Path, probes: Probes, say: Say) -> Timing:
    began = time.time()
    _, output = run_script(lab, "far_backup" if lab.spec.link else "backup", work)
    timing = finish_timing(lab, probes, began)
    say(f"bench: script: backup {timing} ({describe_stages(output)})")
    return timing


def list_backup_rows(rounds: dict[str, list[tuple[Timing, Timing]]], ratio: float | None) -> Iterator[Row]:
    for cache, pairs in rounds.items():
        own, script = (find_median_timing(list(each)) for each in zip(*pairs, strict=True))
        yield compare_times(f"backup with its read-back, {cache}", ratio, own.took_s, script.took_s)
        yield compare_writes(f"longest write during a backup, {cache}", own, script)


def compare_writes(what: str, own: Timing, other: Timing) -> Row:
    own_s, other_s = own.longest_write_s, other.longest_write_s
    return Row(what, round(other_s + LONGER_WRITE_S, 3), " s", own_s, f"{own_s:.2f} s", f"{other_s:.2f} s")


def measure_looks(say: Say, shape: Shape, times: int) -> Iterator[Row]:
    rounds: dict[str, list[Timing]] = defaultdict(list)
    with own_lab(replace(shape.spec, name="bench-looks"), say) as (lab, quorate, work):
        fill_lab(lab, shape, say)
        start_daemon(lab, quorate)
        quorate.read("backup", lab.name)
        os.sync()
        looks: dict[str, Callable[[], object]] = {
            IDLE: partial(time.sleep, LOOK_S),
            "`quorate`": partial(quorate.read, "--fresh", fine=FINDINGS),
            "`doctor`": partial(quorate.read, "doctor", fine=FINDINGS),
            "an open console": partial(watch_console, lab, log_in(quorate)),
        }
        with run_prober(lab, work) as probes:
            for _ in range(times):
                for name, look in looks.items():
                    began = time.time()
                    look()
                    rounds[name].append(finish_timing(lab, probes, began))
                    say(f"bench: {name}: {rounds[name][-1]}")
    yield from list_look_rows(rounds)


def watch_console(lab: Lab, client: ConsoleClient) -> None:
    """Keep the pages of the fleet, the cluster and its backups open."""
    paths = ("/", f"/clusters/{lab.name}", f"/clusters/{lab.name}/backups")
    with ExitStack() as stack:
        pages = [stack.enter_context(open_page(client, path)) for path in paths]
        time.sleep(LOOK_S)
    if unserved := [each for each in pages if each.failures or not each.fetches]:
        raise LabError(f"the console has not served {unserved[0].path}: {unserved[0].failures}")


def list_look_rows(rounds: dict[str, list[Timing]]) -> Iterator[Row]:
    idle = find_median_timing(rounds[IDLE])
    for name in (each for each in rounds if each != IDLE):
        yield compare_writes(f"longest write during {name}, against {IDLE}", find_median_timing(rounds[name]), idle)
