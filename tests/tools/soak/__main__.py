"""`python -m tests.tools.soak --runs 2000`: compare the daemon after the last run with itself after an early one."""

import argparse
import os
import signal
import sys
import time
from collections.abc import Iterator
from functools import partial

from deploy.demo.narration import StoryError
from deploy.lab.lab import Lab, LabError, LabSpec
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.recording import list_options, record_outcome
from tests.tools.bench.rows import Row, format_table
from tests.tools.soak.old_records import IDLE_PERCENT, measure_year_of_records
from tests.tools.soak.runs import ScheduleDriver, prepare_inventory, read_daemon_status, read_server_pid
from tests.tools.soak.usage import IdleUsage, measure_idle_usage, measure_size_mib

EARLY_RUN = 100
MEMORY_GROWTH_PERCENT = 10.0
SERVER_MEMORY_MIB, SERVER_FILES = 350, 50  # of the embedded Temporal server, at every measurement
OUTAGE_EVERY = 23  # runs
PROGRESS_EVERY = 50
say = partial(print, file=sys.stderr, flush=True)


def main() -> int:
    """Exit 0 if every limit was kept, and every run was verified while nothing was away."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    options = build_parser().parse_args()
    spec = LabSpec(f"soak{os.getpid()}", members=1, control_plane="none")
    changed = list_options(build_parser(), options, ignored=("record_result",))
    try:
        with (
            record_outcome("soak", changed, enabled=options.record_result) as outcome,
            own_lab(spec, say) as (lab, quorate, _),
        ):
            prepare_inventory(lab, records={"keep_routine": "1h"})
            quorate.read("up", "--detach")
            rows = list(measure_runs(lab, options.runs, options.idle))
            kept = print_rows(*rows)
            outcome.runs = outcome.failures = int(not kept)  # this counts even if the rest is interrupted
            if options.old_records:
                old_record_rows = list(measure_year_of_records(lab, quorate, options.idle, say))
                kept &= print_rows(*old_record_rows)
                rows += old_record_rows
            outcome.runs, outcome.failures, outcome.rows = 1, int(not kept), rows
    except (LabError, StoryError) as error:
        say(f"soak: FAILED: {error}")
        return 1
    except KeyboardInterrupt:
        return 130
    return 0 if kept else 1


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.soak", description=__doc__)
    parser.add_argument("--runs", type=parse_runs, default=2000, help="scheduled runs, at least 20")
    parser.add_argument(
        "--idle", type=float, default=120.0, metavar="SECONDS", help="length of each idle measurement"
    )
    parser.add_argument(
        "--old-records",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="then measure an idle daemon with a year of records",
    )
    parser.add_argument(
        "--record-result", action="store_true", help="write the result into tests/tools/bench/results/"
    )
    return parser


def parse_runs(text: str) -> int:
    if int(text) < 20:
        raise argparse.ArgumentTypeError("expected at least 20")
    return int(text)


def measure_runs(lab: Lab, runs: int, idle_s: float) -> Iterator[Row]:
    """Every kind of outage happens before the early measurement, so that it sees all threads that they start."""
    early = min(EARLY_RUN, runs // 2)
    driver, pid = ScheduleDriver(lab, min(OUTAGE_EVERY, early // 4 + 1)), read_daemon_status(lab)["pid"]
    state = lab.folder / "state"
    server_pids = {read_server_pid(lab)}
    usages, server_usages, began = [], [], time.monotonic()
    for stop in sorted({*range(PROGRESS_EVERY, runs, PROGRESS_EVERY), early, runs}):
        driver.run_until(stop)
        usage = measure_idle_usage(pid, idle_s if stop in {early, runs} else 1.0)
        server_pids.add(server_pid := read_server_pid(lab))
        server_usages.append(measure_idle_usage(server_pid, 1.0))
        say(
            f"soak: run {stop}, {time.monotonic() - began:.0f} s, {dict(driver.outcomes)}: "
            f"daemon: {describe_usage(usage)}; Temporal server: {describe_usage(server_usages[-1])}"
        )
        if stop in {early, runs}:
            usages.append(usage)
    for line in driver.unexplained:
        say(f"soak: {line}")
    yield Row("runs that were not verified while nothing was away", 0, "", len(driver.unexplained))
    yield from compare_usages(*usages, compared=f"run {runs} against run {early}")
    yield from judge_server_usages(server_usages)
    yield Row("Temporal server: restarts", None, "", len(server_pids) - 1)
    yield Row("state directory", None, " MiB", measure_size_mib(state))
    yield Row("of it: database of Temporal", None, " MiB", measure_size_mib(state, "temporal-*.db*"))
    yield Row("of it: logs", None, " MiB", measure_size_mib(state, "*.log*"))
    yield Row("store", None, " MiB", measure_size_mib(lab.folder / "s3", "[dv]*/**/*"))  # data and versions


def compare_usages(early: IdleUsage, last: IdleUsage, *, compared: str) -> Iterator[Row]:
    growth_percent = 100 * (last.memory_mib / early.memory_mib - 1)
    yield Row(f"open files, {compared}", early.files, "", last.files)
    yield Row(f"threads, {compared}", early.threads, "", last.threads)
    yield Row(f"more memory, {compared}", MEMORY_GROWTH_PERCENT, " %", growth_percent)
    yield Row("memory", None, " MiB", last.memory_mib)
    yield Row("idle, of one core", IDLE_PERCENT, " %", last.processor_percent)


def judge_server_usages(usages: list[IdleUsage]) -> Iterator[Row]:
    """The server's cache fills during some hundred runs, so it has fixed limits and no early run to compare with."""
    memory_mib = [each.memory_mib for each in usages]
    yield Row("Temporal server: most open files", SERVER_FILES, "", max(each.files for each in usages))
    yield Row("Temporal server: most memory", SERVER_MEMORY_MIB, " MiB", max(memory_mib))
    yield Row("Temporal server: most memory in the first half", None, " MiB", max(memory_mib[: len(usages) // 2]))


def describe_usage(usage: IdleUsage) -> str:
    return f"{usage.files} files, {usage.threads} threads, {usage.memory_mib:.0f} MiB"


def print_rows(*rows: Row) -> bool:
    """Print a table, and return whether every limit was kept."""
    cells = [(what, limit, seen, reached) for what, limit, _, _, seen, reached in (row.cells for row in rows)]
    print(f"\n{format_table([('what', 'to reach', 'seen', 'reached'), *cells])}", flush=True)
    return all(row.limit is None or row.seen <= row.limit for row in rows)


if __name__ == "__main__":
    sys.exit(main())
