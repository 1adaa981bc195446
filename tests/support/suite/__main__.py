"""`python -m tests.support.suite`: what `make test`, `make test-long` and `make test-turn` run."""

import argparse
import subprocess
import sys
import time

import pytest

from tests.support.suite import long_tests
from tests.support.suite.phases import (
    Phase,
    PhaseRun,
    measure_fixed_work_s,
    repeat_failed_lab_tests,
    run_phase,
    run_phase_once,
)
from tests.support.suite.summary import format_summary, format_turn_commands, list_failures

# Every worker reads all files that it is given, so the phases on labs get only the folders that have such tests.
LAB_FOLDERS = ("tests/journeys", "tests/e2e", "tests/contracts", "tests/lab")
# A new worker would get the test that has ended the former one, and hang in it again.
BY_FILE = ("--dist", "loadfile", "--no-loadscope-reorder", "--max-worker-restart=0")
# Tests wait much, so there are more workers than cores.
PHASES = (
    Phase("without a lab", "not lab and not long", ["tests"], ("-n", "5", "--dist", "worksteal")),
    Phase("on labs", "lab and not kubeadm and not long", LAB_FOLDERS, ("-n", "3", *BY_FILE)),
    Phase("on labs with kubelets", "kubeadm and not long", LAB_FOLDERS),  # one such lab keeps two cores busy
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.support.suite")
    commands = parser.add_subparsers(required=True)
    commands.add_parser("test").set_defaults(run=run_tests)
    long = commands.add_parser("long")
    long.add_argument("files", nargs="*", default=["tests"])
    long.add_argument("--part", type=long_tests.Part.parse, default=long_tests.Part(), help="such as 2/8")
    long.add_argument("--record", action="store_true", help="record the durations of the files that pass")
    long.set_defaults(run=run_long_tests)
    turn = commands.add_parser("turn")
    turn.add_argument("--within-s", type=int, required=True, help="start no file that would end later")
    turn.set_defaults(run=run_turn)
    options, began = parser.parse_args(), time.monotonic()
    runs = options.run(options)
    print(f"\n{format_summary(runs, time.monotonic() - began)}")
    return 1 if list_failures(runs) else 0


def run_tests(_: argparse.Namespace) -> list[PhaseRun]:
    return [prepare_machine(), *map(run_phase, PHASES)]


def prepare_machine() -> PhaseRun:
    """Build before the tests begin, so that a new machine does not look like a slow test."""
    fixed_work_s, began = measure_fixed_work_s(), time.monotonic()
    if exit_code := subprocess.run([sys.executable, "-m", "tests.support.lab_programs"], check=False).returncode:
        sys.exit(exit_code)
    return PhaseRun("programs and images of the labs", time.monotonic() - began, fixed_work_s)


def run_long_tests(options: argparse.Namespace) -> list[PhaseRun]:
    """Run each file in a process of its own, as a turn does: so its duration has the start of all its labs."""
    long_files = find_test_files("long", options.files)
    if not long_files:
        sys.exit(f"there is no long test in {' '.join(options.files)}")
    files = long_tests.choose_part(long_files, long_tests.read_durations_s(), options.part)
    if not files:
        return []
    with_kubelets, prepared = find_test_files("long and kubeadm", files), prepare_machine()

    def run_file(file: str) -> PhaseRun:
        print(f"starting {file}\n", end="", flush=True)  # one write, because two threads print
        run = run_phase_once(Phase(file, "long", [file], holds_output=True))
        if options.record:
            long_tests.record_duration(run)
        return run

    return [prepared, *map(repeat_failed_lab_tests, long_tests.run_two_at_once(files, with_kubelets, run_file))]


def find_test_files(markers: str, paths: list[str]) -> set[str]:
    argv = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", markers, *paths]
    listing = subprocess.run(argv, capture_output=True, text=True, check=False)
    if listing.returncode not in {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED}:
        sys.exit(f"cannot list the tests of {' '.join(paths)}:\n{listing.stdout}{listing.stderr}")
    return {line.partition("::")[0] for line in listing.stdout.splitlines() if "::test_" in line}


def run_turn(options: argparse.Namespace) -> list[PhaseRun]:
    deadline = time.monotonic() + options.within_s
    commits = int(subprocess.check_output(["git", "rev-list", "--count", "HEAD"]))
    turn = long_tests.choose_turn(long_tests.read_durations_s(), commits)
    files = long_tests.select_files_in_time(turn, lambda: deadline - time.monotonic())
    runs = [run_phase(Phase(file, "long", [file])) for file in files]
    print("", *format_turn_commands(list(turn), runs), sep="\n")
    return runs


if __name__ == "__main__":
    sys.exit(main())
