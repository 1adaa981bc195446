"""`python -m tests.tools.bench` measures the figures of docs/reference/performance.md, and marks missed targets.

With `--record`, each part writes its result into results/. `python -m docs.tools.tables` then updates the manual.
Each part's module has its method.
"""

import argparse
import os
import platform
import shutil
import signal
import sys
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from docker.errors import DockerException

from deploy.demo.narration import StoryError
from deploy.lab.cache import get_cache
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import LabError
from deploy.lab.spec import LINKS, MEMBERS
from tests.tools.bench import (
    backup_impact,
    catalogue,
    change_log,
    commands,
    distance,
    extract,
    fleet,
    follower,
    heartbeats,
    k3s,
    kubeadm_backups,
    lost_quorum,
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
from tests.tools.bench.command import INSTALLATION
from tests.tools.bench.recording import list_options, read_version, record_outcome
from tests.tools.bench.rows import HEAD, JUDGED_MIB, LARGE_RECORDS, SMALL_RECORDS, format_table, list_rows
from tests.tools.bench.simulation.fleet import CLUSTERS, DATABASE_MIB, FleetSize
from tests.tools.bench.sizes import Sizes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from deploy.lab.process import Say
    from tests.tools.bench.rows import Row

    Measurement = Callable[[Say], Iterator[Row]]

ALL = (
    Shape(SMALL_RECORDS),
    Shape(LARGE_RECORDS),
    Shape(LARGE_RECORDS, "systemd"),
    Shape(LARGE_RECORDS, "static-pods"),
)
SIZES = tuple(Shape(records, members=1) for records in (LARGE_RECORDS, commands.HUGE_RECORDS))
ONLY = ("restore", "latency", "memory", "ssh", "lost")  # of one lab
ROUNDS, LARGE_ROUNDS, ON_LINK = 5, 3, ("link", "log-delay")
LOST_PARTS = FROM_SURVIVOR, FROM_BACKUP, _ = ("from-survivor", "from-backup", "from-moment")
# The parts whose lab has records, with the number that they have by default.
RECORDS_BY_PART = {
    **dict.fromkeys(("undelete", "k3s", "lost-site", "open-pages"), SMALL_RECORDS),
    **dict.fromkeys(("backup", "looks", "commands", "kubeadm-backups"), LARGE_RECORDS),
    **dict.fromkeys(("on-member", "extract", "moment", "undelete-many"), LARGE_RECORDS),
    **dict.fromkeys(LOST_PARTS, LARGE_RECORDS),
    "link": backup_impact.FAR_RECORDS,
}
# All rows of a lost quorum. `--only lost-quorum` selects them, and a run of everything ends with them.
LOST_QUORUM = "lost-quorum"
LOST_RUNS = (
    *(f"--only {name}" for name in LOST_PARTS),
    f"--only from-backup --records {SMALL_RECORDS}",
    "--only from-survivor --control-plane static-pods",
    "--only from-survivor --link far",
    "--only from-backup --link far",
)
# A run of everything repeats these parts with other sizes.
FURTHER_RUNS = (
    f"--only backup --records {SMALL_RECORDS}",
    f"--only from-survivor --records {SMALL_RECORDS}",
    f"--only backup --mib {JUDGED_MIB}",
    f"--only commands --records {SMALL_RECORDS}",
    f"--only commands --records {commands.HUGE_RECORDS} --members 1",
)
# The other parts use the code of this tree in their own process.
FOR_ANY_INSTALLATION = (
    "backup",
    "looks",
    "commands",
    "kubeadm-backups",
    "link",
    "restore",
    "latency",
    "memory",
    "lost",
    FROM_SURVIVOR,
    FROM_BACKUP,
)
BY_NAME_ONLY = (*ON_LINK, "round-trips", "thousand-hours", *(f"thousand-{name}" for name in thousand_views.VIEWS))
ONE_RUN = (
    "kubeadm-backups",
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
MAY_HAVE_LINK = ("backup", FROM_SURVIVOR, FROM_BACKUP, *ON_LINK)
NEEDED = ("ssh", "scp", "zstd")


def main() -> int:
    """0 when everything was measured, reached or not; a missed target is said in its row."""
    signal.signal(signal.SIGTERM, raise_interrupt)
    parser = build_parser()
    asked = parser.parse_args()
    if problem := find_usage_error(asked):
        parser.error(problem)
    if asked.installation:
        os.environ[INSTALLATION] = str(asked.installation.resolve())
    if absent := [program for program in NEEDED if not shutil.which(program)]:
        print(f"bench: the script needs {', '.join(absent)}: apt-get install openssh-client zstd", file=sys.stderr)
        return 2
    say(describe_machine())
    try:
        for run in list_runs(asked):
            measure_run(run)
    except (LabError, StoryError, NoAnswerError, DockerException) as error:
        print(f"bench: FAILED: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("bench: interrupted", file=sys.stderr)
        return 130
    return 0


def find_usage_error(asked: argparse.Namespace) -> str:
    only, installation = asked.only, asked.installation
    errors = (
        (asked.link and only not in ("", *MAY_HAVE_LINK), f"--link goes with --only {', '.join(MAY_HAVE_LINK)}"),
        (only in ON_LINK and not asked.link, f"--only {only} needs --link"),
        (asked.mib and only in RECORDS_BY_PART and only != "backup", f"--only {only} takes --records, and not --mib"),
        (only in LOST_PARTS and asked.members != 3, f"--only {only} has three members"),
        (
            only == LOST_QUORUM and (asked.records or asked.mib or asked.control_plane),
            f"--only {only} has its own sizes and control planes",
        ),
        (
            installation and not (installation / ".venv/bin/quorate").is_file(),
            f"{installation} has no .venv/bin/quorate: run `make setup` there",
        ),
        (
            installation and not (only in FOR_ANY_INSTALLATION or (asked.records and not only)),
            f"--installation goes with --records alone, or with --only {', '.join(FOR_ANY_INSTALLATION)}",
        ),
    )
    return next((message for is_wrong, message in errors if is_wrong), "")


def list_runs(asked: argparse.Namespace) -> list[argparse.Namespace]:
    """Divide the command into runs, of which each measures one part, or the shapes."""
    if asked.link and not asked.only:
        words = ["--only backup", "--only link"]
    elif asked.only == LOST_QUORUM:
        words = list(LOST_RUNS)
    elif asked.only or asked.records or asked.mib or asked.control_plane:
        return [asked]
    else:
        parts = (name for name in separate_measurements(asked) if name not in (*BY_NAME_ONLY, *LOST_PARTS))
        words = [*(f"--only {name}" for name in parts), *FURTHER_RUNS, "", *LOST_RUNS]
    return [build_parser().parse_args(each.split(), argparse.Namespace(**vars(asked))) for each in words]


def measure_run(asked: argparse.Namespace) -> None:
    if part := separate_measurements(asked).get(asked.only):
        title, measurement = part
        with record_outcome("bench", list_part_options(asked.only, asked), enabled=asked.record) as outcome:
            outcome.rows = show_rows(title, measurement(say))
            outcome.runs = count_part_runs(asked.only, asked)
        return
    for shape in list_shapes(asked):
        say(f"\nbench: {shape}; load average {load_average()}")
        rounds = asked.times or count_rounds(shape, asked.only)
        with record_outcome("bench", list_shape_options(shape, asked), enabled=asked.record) as outcome:
            outcome.rows = show_rows(str(shape), list_rows(measure_shape(shape, asked.only, rounds, say)))
            outcome.runs = rounds


def choose_records(name: str, asked: argparse.Namespace) -> int:
    """Return the number of records in the lab of a part; 0 if it has none."""
    if asked.mib or name not in RECORDS_BY_PART:
        return 0
    usual = RECORDS_BY_PART["link" if asked.link and name == "backup" else name]
    return int(asked.records[0]) if asked.records else usual


def separate_measurements(asked: argparse.Namespace) -> dict[str, tuple[str, Measurement]]:
    """Title and measurement of what has clusters of its own. Their sizes are those of the part that is asked for."""
    mib, records = asked.mib[0] if asked.mib else JUDGED_MIB, choose_records(asked.only, asked)
    times = count_part_runs(asked.only, asked)
    sizes = Sizes(
        records, asked.log_mib or mib, times, asked.seconds, asked.clusters or fleet.CLUSTERS, asked.rate, asked.link
    )
    shape = Shape(records, asked.control_plane or "none", asked.members, 0 if records else mib)
    size, away = f"{records:,} records", f", over the link {asked.link}" if asked.link else ""
    return {
        "backup": (
            f"backups, {shape}{away}",
            partial(backup_impact.measure_backups, shape=shape, link=asked.link, times=times),
        ),
        "looks": (f"looks, {shape}", partial(backup_impact.measure_looks, shape=shape, times=times)),
        "commands": (f"commands and pages, {shape}", partial(commands.measure_commands, shape=shape, times=times)),
        "kubeadm-backups": (
            f"backups under kubeadm, {size}",
            partial(kubeadm_backups.measure_kubeadm_backups, shape=shape),
        ),
        FROM_SURVIVOR: (
            f"a lost quorum, from a survivor, {shape}{away}",
            partial(lost_quorum.measure_from_survivor, shape=shape, link=asked.link, times=times),
        ),
        FROM_BACKUP: (
            f"a lost quorum, from a backup, {shape}{away}",
            partial(lost_quorum.measure_from_backup, shape=shape, link=asked.link, times=times),
        ),
        "from-moment": (
            f"a lost quorum, from a moment, {shape}",
            partial(lost_quorum.measure_from_moment, shape=shape, times=times),
        ),
        "link": (f"the link {asked.link}, {size}", partial(distance.measure_link, sizes=sizes)),
        "log-delay": (f"the change log on the link {asked.link}", partial(distance.measure_log_delay, sizes=sizes)),
        "round-trips": ("the outage of a restore", partial(distance.measure_round_trips, sizes=sizes)),
        "catalogue": ("ten thousand backups", catalogue.measure_catalogue),
        "fleet": ("a hundred clusters, one daemon", fleet.measure_fleet),
        "wave": ("a restore among a hundred backups", wave.measure_wave),
        "gaps": ("writes during restarts", write_gaps.measure_gaps),
        "flag-gaps": ("writes during set-flags", write_gaps.measure_flag_gaps),
        "pod-gaps": ("writes during restarts of static pods", write_gaps.measure_pod_gaps),
        "maintain": (f"maintenance, {mib} MiB", partial(maintenance.measure_defragmentation, mib=mib)),
        "nospace": (f"a full database, {mib} MiB", partial(maintenance.measure_first_write, mib=mib)),
        "on-member": (f"a proof on a member, {size}", partial(member_sandbox.measure_member_sandbox, sizes=sizes)),
        "extract": (f"one namespace, {size}", partial(extract.measure_extract, records=records)),
        "follower": ("the follower of a busy cluster", partial(follower.measure_follower, sizes=sizes)),
        "catch-up": ("a follower that is far behind", partial(change_log.measure_catching_up, sizes=sizes)),
        "unprotected": (
            "a silent member, and a restore",
            partial(change_log.measure_unprotected_writes, sizes=sizes),
        ),
        "heartbeats": ("the followers of idle clusters", partial(heartbeats.measure_heartbeats, sizes=sizes)),
        "moment": (f"a moment, {size}", partial(moment.measure_moment, sizes=sizes)),
        "undelete": (f"a deleted namespace, {size}", partial(undelete.measure_undelete, sizes=sizes)),
        "undelete-many": (
            f"a large deleted namespace, {size}",
            partial(undelete.measure_undelete, sizes=sizes, objects=undelete.MANY_OBJECTS),
        ),
        "k3s": (f"K3s, three servers, {size}", partial(k3s.measure_k3s, sizes=sizes)),
        "lost-site": (f"a lost site, {size}", partial(lost_site.measure_lost_site, sizes=sizes)),
        "open-pages": (f"open pages, {size}", partial(open_pages.measure_open_pages, sizes=sizes)),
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
    top = argparse.ArgumentParser(
        prog="python -m tests.tools.bench", allow_abbrev=False, description="Figures, beside a shell script."
    )
    size = top.add_mutually_exclusive_group()
    size.add_argument("--records", type=int, nargs="+", help="sizes of the cluster; default: 40000 and 400000")
    size.add_argument(
        "--mib", type=int, nargs="+", help="large values instead; also for maintain, nospace, thousand-*"
    )
    top.add_argument("--members", type=int, default=3, choices=MEMBERS, help="backup, looks, commands: the members")
    top.add_argument("--control-plane", nargs="?", const="systemd", choices=KINDS, help="units if not said which")
    top.add_argument("--times", type=int, help="rounds, of which the median is shown; default: 5, 3 or 1")
    top.add_argument("--link", choices=LINKS, default="", help="measure a backup and restores over this link")
    top.add_argument("--log-mib", type=int, help="moment: the size of the log; default: 700")
    top.add_argument("--seconds", type=float, default=60, help="follower, heartbeats: the length of a round")
    top.add_argument("--rate", type=int, default=500, help="follower: writes a second")
    top.add_argument("--clusters", type=int, help="heartbeats, thousand-*: the number of clusters")
    top.add_argument("--hanging", type=int, default=0, help="thousand-*: so many of the clusters never answer")
    top.add_argument("--minutes", type=float, help="thousand-daemon, thousand-hours: the length of the run")
    samples = get_cache() / "logs" / "bench-samples.jsonl"
    top.add_argument("--samples", type=Path, default=samples, help="the same: the file for a sample every 30 s")
    top.add_argument("--installation", type=Path, help="measure the Quorate of this other clone, from its .venv")
    top.add_argument("--record", action="store_true", help="write each part's result into tests/tools/bench/results/")
    parts = separate_measurements(top.parse_args([], argparse.Namespace(only="")))
    top.add_argument("--only", choices=(*ONLY, LOST_QUORUM, *parts), default="")
    return top


def list_shapes(asked: argparse.Namespace) -> tuple[Shape, ...]:
    """One lab each; SSH needs no data."""
    if asked.only == "ssh":
        return (Shape(SMALL_RECORDS),)
    if not (asked.records or asked.mib or asked.control_plane):
        return SIZES if asked.only == "memory" else ALL
    kind, members = asked.control_plane or "none", 1 if asked.only == "memory" else 3
    if asked.mib:
        return tuple(Shape(0, kind, members, mib) for mib in asked.mib)
    return tuple(Shape(records, kind, members) for records in asked.records or (LARGE_RECORDS,))


def count_rounds(shape: Shape, only: str) -> int:
    """Return the default number of rounds. Memory and SSH are measured in the first round alone."""
    return LARGE_ROUNDS if shape in ALL and only not in ("memory", "ssh") else 1


def count_part_runs(name: str, asked: argparse.Namespace) -> int:
    if name == "commands" and choose_records(name, asked) > LARGE_RECORDS:
        return int(asked.times or 1)
    has_three = name in ("backup", "looks", "commands", "link", "round-trips", *LOST_PARTS)
    return FIXED_RUNS.get(name) or asked.times or (LARGE_ROUNDS if has_three else ROUNDS)


def list_part_options(name: str, asked: argparse.Namespace) -> list[str]:
    """List the options that repeat this part alone."""
    ignored = ("records", "mib", "only", "installation", "samples", "record")
    values = {"only": name, "records": choose_records(name, asked), "mib": asked.mib and asked.mib[0]}
    return [*list_options(build_parser(), asked, ignored), *format_options(values, asked)]


def list_shape_options(shape: Shape, asked: argparse.Namespace) -> list[str]:
    """List the options that repeat this lab alone."""
    kind = "" if shape.control_plane == "none" else shape.control_plane
    values = {"records": shape.records, "mib": shape.mib, "control-plane": kind, "only": asked.only}
    return format_options(values | {"times": asked.times}, asked)


def format_options(values: dict[str, object], asked: argparse.Namespace) -> list[str]:
    """Format those that have a value. Another installation is named by its version, and not by its path."""
    installation = asked.installation and f"quorate-{read_version()}"
    return [f"--{flag} {value}" for flag, value in (values | {"installation": installation}).items() if value]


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
