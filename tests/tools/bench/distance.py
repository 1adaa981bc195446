"""A backup and restores over a link, beside the script on the same link.

Each restore of a lost quorum meets a new daemon, which has no connection for its steps yet. Its time runs from the
command to the first write of a client beside the nodes.

The round trips of an outage are its growth with the delay: a healthy cluster is restored at two round-trip times.
"""

import statistics
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from deploy.lab.binaries import AGE, make_recipe
from deploy.lab.clients import etcd_identity
from deploy.lab.https import Caller
from deploy.lab.lab import LabSpec, wreck
from deploy.lab.link import read_carried_bytes, start_link
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.spec import LINKS, Link
from tests.tools.bench.backup_and_restore import (
    MIB,
    Shape,
    describe_steps,
    fill_lab,
    measure_own_restore,
    require_all_keys,
)
from tests.tools.bench.command import ACCEPT
from tests.tools.bench.follower import DELAY_S, WRITERS, measure_delay_s, write_share
from tests.tools.bench.follower_site import FollowerSite, wait_for_chains
from tests.tools.bench.memory import sample_memory
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import Row, compare_estimate, compare_times
from tests.tools.bench.step_times import describe_step_times, read_estimate_s
from tests.tools.bench.usual import describe_stages, run_script

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.sizes import Sizes

SOURCES = ("backup", "survivor")
LOST_RATIOS = {"region": 0.8}
ABOVE_FLOOR = {"region": (1.0, 12.0), "far": (1.3, 30.0)}  # a factor, and seconds
MEMORY_MIB, ROUND_TRIPS = 300.0, 15
SHORT_LINK, LONG_LINK = Link(0.08, 100), Link(0.6, 100)


@dataclass
class DistantLab:
    """Measures rounds, and collects each figure by its name."""

    lab: Lab
    quorate: Quorate
    work: Path
    shape: Shape
    say: Say
    figures: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))

    def get_median(self, name: str) -> float:
        return statistics.median(self.figures[name])

    def run_quorate(self, *words: str, fine: tuple[int, ...] = (0,)) -> dict[str, Any]:
        before = read_carried_bytes(self.lab)
        with sample_memory(self.lab) as memory:
            result = self.quorate.read(*words, fine=fine)
        self.figures["memory"].append(memory.peak)
        sent, received = ((now - then) / MIB for now, then in zip(read_carried_bytes(self.lab), before, strict=True))
        self.say(f"bench: {words[0]}: {sent:.0f} MiB sent, {received:.0f} MiB received")
        return result

    def note_time(self, name: str, seconds: float, details: str) -> None:
        self.figures[name].append(seconds)
        self.say(f"bench: {name} {seconds:.1f} s ({details})")

    def measure_backups(self) -> None:
        began = time.monotonic()
        result = self.run_quorate("backup", self.lab.name, *ACCEPT, fine=(0, 3))
        self.note_time("backup", time.monotonic() - began, describe_step_times(self.lab, result["operation"]))
        self.figures["stored bytes"].append(result["stored_bytes"])
        seconds, output = run_script(self.lab, "far_backup", self.work)
        self.note_time("script's backup", seconds, describe_stages(output))

    def measure_own_recovery(self, source: str) -> None:
        options = ("--from-member", self.lab.nodes[-1].name) if source == "survivor" else ()
        self.quorate.down()
        self.quorate.read("up", "--detach")
        with run_prober(self.lab, self.work / "probes") as probes:
            wreck(self.lab, "quorum-loss")
            began = time.time()
            result = self.run_quorate("restore", self.lab.name, "--confirm", self.lab.name, *options)
            planning_s = result["steps"][0]["started"] - began
            details = f"{planning_s:.1f} s until the first step; {describe_steps(result)}"
            self.note_time(f"from a {source}", probes.first_after(began), details)
        require_all_keys(self.lab, self.shape)
        self.quorate.wait_for_operations()
        self.figures[f"{source} estimate"].append(read_estimate_s(self.lab, result["operation"]))
        self.figures[f"{source} duration"].append(result["duration_s"])

    def measure_usual_recovery(self, source: str) -> None:
        with run_prober(self.lab, self.work / "probes") as probes:
            wreck(self.lab, "quorum-loss")
            began = time.time()
            _, output = run_script(self.lab, "restore" if source == "backup" else "restore_survivor", self.work)
            self.note_time(f"script from a {source}", probes.first_after(began), describe_stages(output))
        require_all_keys(self.lab, self.shape)


def measure_link(say: Say, sizes: Sizes) -> Iterator[Row]:
    make_recipe(AGE, say)
    with own_lab(LabSpec(f"bench-{sizes.link}", control_plane="none", link=sizes.link), say) as (lab, quorate, work):
        distant = DistantLab(lab, quorate, work, Shape(sizes.records), say)
        with edit_cluster(lab) as cluster:
            del cluster["backup"]["every"]  # a scheduled backup would share the link
        fill_lab(lab, distant.shape, say)
        quorate.read("up", "--detach")
        for _ in range(sizes.times):
            distant.measure_backups()
            # Quorate first: the script gives the cluster an id that Quorate's backups are not of.
            for measure in (distant.measure_own_recovery, distant.measure_usual_recovery):
                for source in SOURCES:
                    measure(source)
    yield from list_link_rows(distant, sizes.link)


def list_link_rows(distant: DistantLab, link: str) -> Iterator[Row]:
    median = distant.get_median
    yield compare_times("backup with its read-back", None, median("backup"), median("script's backup"))
    floor_s = len(distant.lab.nodes) * median("stored bytes") / LINKS[link].bytes_s
    limit_s = ABOVE_FLOOR[link][0] * floor_s + ABOVE_FLOOR[link][1] if link in ABOVE_FLOOR else None
    for source in SOURCES:
        own_s, usual_s = median(f"from a {source}"), median(f"script from a {source}")
        yield compare_times(
            f"lost quorum, from a {source}, to the first write", LOST_RATIOS.get(link), own_s, usual_s
        )
        yield Row("the same, against the floor", limit_s, " s", own_s, f"floor {floor_s:.1f} s")
        yield compare_estimate(median(f"{source} estimate"), median(f"{source} duration"))
    yield Row("the daemon's memory, at most", MEMORY_MIB, " MiB", max(distant.figures["memory"]))


def measure_round_trips(say: Say, sizes: Sizes) -> Iterator[Row]:
    outages_s = []
    with own_lab(LabSpec("bench-round-trips", control_plane="none"), say) as (lab, quorate, work):
        quorate.read("up", "--detach")
        quorate.read("backup", lab.name)
        for link in (SHORT_LINK, LONG_LINK):
            quorate.down()
            start_link(lab, link)
            quorate.read("up", "--detach")
            restores = [measure_own_restore(lab, quorate, work) for _ in range(sizes.times)]
            say("\n".join(f"bench: at {link.round_trip_s:g} s: {each}" for each in restores))
            outages_s.append(statistics.median(each.outage_s for each in restores))
    count = (outages_s[1] - outages_s[0]) / (LONG_LINK.round_trip_s - SHORT_LINK.round_trip_s)
    yield Row("round trips in the outage of etcd", ROUND_TRIPS, "", count, "{:.1f} s and {:.1f} s".format(*outages_s))


@dataclass(frozen=True, slots=True)
class LabSite(FollowerSite):
    lab: Lab

    def connect_member(self, number: int) -> Caller:
        return Caller(self.urls[number], etcd_identity(self.lab))


def measure_log_delay(say: Say, sizes: Sizes) -> Iterator[Row]:
    """Measure one round of `follower`, with the writers beside the member."""
    with own_lab(LabSpec("bench-log", 1, control_plane="none", link=sizes.link), say) as (lab, quorate, _):
        with edit_cluster(lab) as cluster:
            cluster["backup"] |= {"continuous": True, "every": "1d"}
        quorate.read("up", "--detach")
        wait_for_chains(lab.folder / "state", 1)
        site, began = LabSite(lab.folder, list(lab.etcd.endpoints), lab), time.monotonic()
        with ThreadPoolExecutor(WRITERS) as pool:
            shares = pool.map(lambda writer: write_share(site, writer, sizes, began), range(WRITERS))
            writes = [write for share in shares for write in share]
        rate = f"{len(writes) / (time.monotonic() - began):.0f} of {sizes.rate} writes a second"
        yield Row(
            "from an acknowledged write to its stored segment, 99 %",
            DELAY_S,
            " s",
            measure_delay_s(site, writes),
            rate,
        )
