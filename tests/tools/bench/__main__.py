"""`python -m tests.tools.bench` measures the figures of docs/reference/performance.md, and marks missed targets.

With `--record`, each part writes its result into results/. `python -m docs.tools.tables` then updates the manual.
Each part's module has its method.
"""

from __future__ import annotations

import argparse
import os
import platform
import shutil
import signal
import sys
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from docker.errors import DockerException

from deploy.demo.narration import StoryError
from deploy.lab.cache import get_cache
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import LabError
from deploy.lab.spec import LINKS
from tests.tools.bench import (
    catalogue,
    change_log,
    distance,
    extract,
    fleet,
    follower,
    heartbeats,
    k3s,
    lost_site,
    maintenance,
    member_sandbox,
    moment,
    open_pages,
    thousand_daemon,
    thousand_views,
    undelete,
    wave,
    write_gaps,
)
from tests.tools.bench.backup_and_restore import KINDS, Shape, measure_shape
from tests.tools.bench.recording import list_options, record_outcome
from tests.tools.bench.rows import HEAD, JUDGED_MIB, format_table, list_rows
from tests.tools.bench.simulation.fleet import CLUSTERS, DATABASE_MIB, FleetSize
from tests.tools.bench.sizes import Sizes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from deploy.lab.process import Say
    from tests.tools.bench.rows import Row

    Measurement = Callable[[Say], Iterator[Row]]

ALL = (Shape(100), Shape(700), Shape(2048), Shape(700, "systemd"), Shape(700, "static-pods"))
JUDGED = (Shape(100), Shape(700), Shape(700, "static-pods"))  # their targets are medians
SIZES = tuple(Shape(mib, members=1) for mib in (700, 2048, 7400))  # the last is as much as etcd's 8 GiB take
ONLY = ("restore", "backup", "latency", "memory", "ssh", "lost")  # of one lab
UNDELETE_MIB, ROUNDS = 100, 5
LINK_ROUNDS, ON_LINK = 3, ("link", "log-delay")
BY_NAME_ONLY = (*ON_LINK, "round-trips", "thousand-hours", *(f"thousand-{name}" for name in thousand_views.VIEWS))
ONE_RUN = (
    "log-delay",
    "fleet",
    "gaps",
    "pod-gaps",
    "maintain",
    "nospace",
    "extract",
    "thousand-daemon",
    "thousand-hours",
)
FIXED_RUNS = {**dict.fromkeys(ONE_RUN, 1), "catalogue": catalogue.TIMES, "wave": wave.RESTORES, "flag-gaps": 3}
SHORT_MINUTES = 10
NEEDED = ("ssh", "scp", "zstd")


def main() -> int:
    """0 when everything was measured, reached or not; a missed target is said in its row."""
    signal.signal(signal.SIGTERM, raise_interrupt)
    parser = build_parser()
    asked = parser.parse_args()
    asked.only = asked.only or ("link" if asked.link else "")
    if bool(asked.link) != (asked.only in ON_LINK):
        parser.error(f"--link goes with --only {' or '.join(ON_LINK)}, and these need it")
    if absent := [program for program in NEEDED if not shutil.which(program)]:
        print(f"bench: the script needs {', '.join(absent)}: apt-get install openssh-client zstd", file=sys.stderr)
        return 2
    say(describe_machine())
    separate = separate_measurements(asked)
    everything = not (asked.only or asked.mib or asked.control_plane)
    try:
        for name, (title, measurement) in separate.items():
            if (everything and name not in BY_NAME_ONLY) or asked.only == name:
                with record_outcome("bench", list_part_options(name, asked), enabled=asked.record) as outcome:
                    outcome.rows = show_rows(title, measurement(say))
                    outcome.runs = count_part_runs(name, asked.times)
        if asked.only in separate:
            return 0
        for shape in list_shapes(asked):
            say(f"\nbench: {shape}; load average {load_average()}")
            rounds = asked.times or count_rounds(shape, asked.only)
            with record_outcome("bench", list_shape_options(shape, asked), enabled=asked.record) as outcome:
                outcome.rows = show_rows(str(shape), list_rows(measure_shape(shape, asked.only, rounds, say)))
                outcome.runs = rounds
    except (LabError, StoryError, NoAnswerError, DockerException) as error:
        print(f"bench: FAILED: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("bench: interrupted", file=sys.stderr)
        return 130
    return 0


def separate_measurements(asked: argparse.Namespace) -> dict[str, tuple[str, Measurement]]:
    """Title and measurement of what has clusters of its own."""
    mib = asked.mib[0] if asked.mib else JUDGED_MIB
    sizes = Sizes(
        mib,
        asked.log_mib or mib,
        asked.times or ROUNDS,
        asked.seconds,
        asked.clusters or fleet.CLUSTERS,
        asked.rate,
        asked.link,
    )
    small = sizes if asked.mib else replace(sizes, mib=UNDELETE_MIB)
    distant = replace(small, times=asked.times or LINK_ROUNDS)
    return {
        "link": (f"the link {asked.link}, {small.mib} MiB", partial(distance.measure_link, sizes=distant)),
        "log-delay": (f"the change log on the link {asked.link}", partial(distance.measure_log_delay, sizes=sizes)),
        "round-trips": ("the outage of a restore", partial(distance.measure_round_trips, sizes=distant)),
        "catalogue": ("ten thousand backups", catalogue.measure_catalogue),
        "fleet": ("a hundred clusters, one daemon", fleet.measure_fleet),
        "wave": ("a restore among a hundred backups", wave.measure_wave),
        "gaps": ("writes during restarts", write_gaps.measure_gaps),
        "flag-gaps": ("writes during set-flags", write_gaps.measure_flag_gaps),
        "pod-gaps": ("writes during restarts of static pods", write_gaps.measure_pod_gaps),
        "maintain": (f"maintenance, {mib} MiB", partial(maintenance.measure_defragmentation, mib=mib)),
        "nospace": (f"a full database, {mib} MiB", partial(maintenance.measure_first_write, mib=mib)),
        "on-member": (f"a proof on a member, {mib} MiB", partial(member_sandbox.measure_member_sandbox, sizes=sizes)),
        "extract": (f"one namespace, {mib} MiB", partial(extract.measure_extract, mib=mib)),
        "follower": ("the follower of a busy cluster", partial(follower.measure_follower, sizes=sizes)),
        "catch-up": ("a follower that is far behind", partial(change_log.measure_catching_up, sizes=sizes)),
        "unprotected": (
            "a silent member, and a restore",
            partial(change_log.measure_unprotected_writes, sizes=sizes),
        ),
        "heartbeats": ("the followers of idle clusters", partial(heartbeats.measure_heartbeats, sizes=sizes)),
        "moment": (f"a moment, {mib} MiB", partial(moment.measure_moment, sizes=sizes)),
        "undelete": (f"a deleted namespace, {small.mib} MiB", partial(undelete.measure_undelete, sizes=small)),
        "undelete-many": (
            f"a large deleted namespace, {mib} MiB",
            partial(undelete.measure_undelete, sizes=sizes, objects=undelete.MANY_OBJECTS),
        ),
        "k3s": (f"K3s, three servers, {small.mib} MiB", partial(k3s.measure_k3s, sizes=small)),
        "lost-site": (f"a lost site, {small.mib} MiB", partial(lost_site.measure_lost_site, sizes=small)),
        "open-pages": (f"open pages, {small.mib} MiB", partial(open_pages.measure_open_pages, sizes=small)),
        **list_fleet_measurements(asked),
    }


def list_fleet_measurements(asked: argparse.Namespace) -> dict[str, tuple[str, Measurement]]:
    """Title and measurement of what runs on the simulated fleet."""
    size = FleetSize(asked.clusters or CLUSTERS, asked.hanging, asked.mib[0] if asked.mib else DATABASE_MIB)
    title = f"{size.clusters} simulated clusters of {size.mib} MiB, of which {size.hanging} hang"
    daemon = partial(thousand_daemon.measure_daemon, size=size, samples_path=asked.samples)
    views = partial(thousand_views.measure_views, size=size, times=asked.times or ROUNDS)
    return {
        "thousand-views": (title, partial(views, views=thousand_views.VIEWS.values())),
        **{f"thousand-{name}": (title, partial(views, views=[view])) for name, view in thousand_views.VIEWS.items()},
        "thousand-daemon": (title, partial(daemon, minutes=asked.minutes or SHORT_MINUTES)),
        "thousand-hours": (title, partial(daemon, minutes=asked.minutes or thousand_daemon.JUDGED_MINUTES)),
    }


def build_parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(prog="python -m tests.tools.bench", description="Figures, beside a shell script.")
    top.add_argument("--mib", type=int, nargs="+", help="sizes; default: 100, 700 and 2048")
    top.add_argument("--control-plane", nargs="?", const="systemd", choices=KINDS, help="units if not said which")
    top.add_argument("--times", type=int, help="rounds, of which the median is shown; default: 5, 3 on a link, or 1")
    top.add_argument("--link", choices=LINKS, default="", help="measure a backup and restores over this link")
    top.add_argument("--log-mib", type=int, help="moment: the size of the log; default: that of the database")
    top.add_argument("--seconds", type=float, default=60, help="follower, heartbeats: the length of a round")
    top.add_argument("--rate", type=int, default=500, help="follower: writes a second")
    top.add_argument("--clusters", type=int, help="heartbeats, thousand-*: the number of clusters")
    top.add_argument("--hanging", type=int, default=0, help="thousand-*: so many of the clusters never answer")
    top.add_argument("--minutes", type=float, help="thousand-daemon, thousand-hours: the length of the run")
    samples = get_cache() / "logs" / "bench-samples.jsonl"
    top.add_argument("--samples", type=Path, default=samples, help="the same: the file for a sample every 30 s")
    top.add_argument("--record", action="store_true", help="write each part's result into tests/tools/bench/results/")
    top.add_argument("--only", choices=(*ONLY, *separate_measurements(top.parse_args([]))), default="")
    return top


def list_shapes(asked: argparse.Namespace) -> tuple[Shape, ...]:
    """One lab each; SSH needs no data."""
    if asked.only == "ssh":
        return (Shape(100),)
    if asked.only == "memory":
        return tuple(Shape(mib, members=1) for mib in asked.mib) if asked.mib else SIZES
    if asked.mib or asked.control_plane:
        return tuple(Shape(mib, asked.control_plane or "none") for mib in asked.mib or (700,))
    return ALL


def count_rounds(shape: Shape, only: str) -> int:
    """Return the default number of rounds. Memory and SSH are measured in the first round alone."""
    return ROUNDS if shape in JUDGED and only not in ("memory", "ssh") else 1


def count_part_runs(name: str, times: int | None) -> int:
    return FIXED_RUNS.get(name) or times or (LINK_ROUNDS if name in ("link", "round-trips") else ROUNDS)


def list_part_options(name: str, asked: argparse.Namespace) -> list[str]:
    """List the options that repeat this part alone."""
    options = list_options(build_parser(), asked, ignored=("mib", "only", "samples", "record"))
    return [
        *options,
        *([f"--only {name}"] if name != "link" else []),
        *([f"--mib {asked.mib[0]}"] if asked.mib else []),
    ]


def list_shape_options(shape: Shape, asked: argparse.Namespace) -> list[str]:
    """List the options that repeat this lab alone."""
    kind = "" if shape.control_plane == "none" else shape.control_plane
    values = {"mib": shape.mib, "control-plane": kind, "only": asked.only, "times": asked.times}
    return [f"--{flag} {value}" for flag, value in values.items() if value]


def show_rows(title: str, measured: Iterable[Row]) -> list[Row]:
    """Print and return the rows. After a failure, those that were measured are still printed."""
    rows: list[Row] = []
    try:
        rows.extend(measured)
    finally:
        if lines := [row.cells for row in rows]:
            say(f"\n{title} (load average afterwards {load_average()})\n\n{format_table([HEAD, *lines])}")
    return rows


def describe_machine() -> str:
    total = next(line.split()[1] for line in Path("/proc/meminfo").read_text().splitlines() if "MemTotal" in line)
    return (
        f"bench: {datetime.now(UTC):%Y-%m-%d %H:%M}Z, {os.cpu_count()} cores, {int(total) / 1024**2:.0f} GiB, "
        f"Linux {platform.release()}, load average {load_average()}"
    )


def load_average() -> str:
    return " ".join(f"{value:.2f}" for value in os.getloadavg())


def raise_interrupt(_signal: int, _frame: object) -> NoReturn:
    raise KeyboardInterrupt


def say(line: str) -> None:
    print(line, flush=True)


if __name__ == "__main__":
    sys.exit(main())
