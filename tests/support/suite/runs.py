"""List tests, and run a batch of them in pytest. The files whose lab tests have failed get a second run."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.support.suite.plugin import ListedTest, Result, group_by_file, read_results

PYTEST = (sys.executable, "-m", "pytest", "-p", "tests.support.suite.plugin")
FIXED_WORK_ROUNDS = 20_000
TEST_TIMEOUT_S = 30 * 60  # a test that takes longer prints its stack, and ends its process


@dataclass(frozen=True)
class Batch:
    name: str
    tests: Sequence[ListedTest]
    options: Sequence[str] = ()  # they spread the tests over processes
    holds_output: bool = False  # until its end, because another batch runs beside it


@dataclass(frozen=True)
class BatchRun:
    name: str
    time_s: float
    fixed_work_s: float
    exit_code: int = pytest.ExitCode.OK
    results: Sequence[Result] = ()  # of the first run
    second_results: Sequence[Result] = ()
    tests: Sequence[ListedTest] = ()

    @property
    def passed(self) -> bool:
        return self.exit_code == pytest.ExitCode.OK


def list_tests(paths: Sequence[str]) -> list[ListedTest]:
    with tempfile.TemporaryDirectory() as folder:
        listing = Path(folder, "tests.json")
        argv = [*PYTEST, "--collect-only", "-qq", f"--listing={listing}", *paths]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(f"cannot list the tests of {' '.join(paths)}:\n{done.stdout}{done.stderr}")
        return [ListedTest(*each) for each in json.loads(listing.read_text())]


def run_batch(batch: Batch) -> BatchRun:
    fixed_work_s, began = measure_fixed_work_s(), time.monotonic()
    with tempfile.TemporaryDirectory() as folder:
        log, selection = Path(folder, "results.json"), Path(folder, "selection.json")
        selection.write_text(json.dumps([test.id for test in batch.tests]))
        time_limit = ("-o", f"faulthandler_timeout={TEST_TIMEOUT_S}", "-o", "faulthandler_exit_on_timeout=true")
        argv = [*PYTEST, f"--result-log={log}", f"--selection={selection}", *time_limit, *batch.options]
        output = subprocess.PIPE if batch.holds_output else None
        done = subprocess.run([*argv, *group_by_file(batch.tests)], stdout=output, errors="replace", check=False)
        print(done.stdout or "", end="", flush=True)
        results = read_results(log)
    return BatchRun(batch.name, time.monotonic() - began, fixed_work_s, done.returncode, results, tests=batch.tests)


def repeat_failed_lab_tests(run: BatchRun) -> BatchRun:
    """A lab test may fail because the machine is busy. Its file runs once more alone, and that run counts.

    The whole file is repeated, because a test that passes on a new lab may still fail after the earlier ones.
    """
    failed = [each for each in run.results if each.failed]
    on_labs = {test.id for test in run.tests if "lab" in test.markers}
    if (
        run.exit_code != pytest.ExitCode.TESTS_FAILED
        or not failed
        or any(each.test not in on_labs for each in failed)
    ):
        return run
    if not all(each.has_ended for each in failed):  # it would hang again, and other files may not have run
        return run
    files = dict.fromkeys(each.file for each in failed)
    print(f"once more, alone: {' '.join(files)}", flush=True)
    second = run_batch(Batch(run.name, [test for test in run.tests if test.file in files]))
    return replace(run, time_s=run.time_s + second.time_s, exit_code=second.exit_code, second_results=second.results)


def measure_fixed_work_s() -> float:
    """Time a piece of work that no change of the project alters. It shows how fast the machine is just now."""
    record = {f"key {number}": [number, str(number)] for number in range(20)}
    began = time.monotonic()
    for _ in range(FIXED_WORK_ROUNDS):
        json.loads(json.dumps(record))
    return time.monotonic() - began
