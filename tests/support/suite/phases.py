"""Run tests in phases. A phase is one run of pytest, and a second run of the files whose lab tests have failed."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.support.suite.result_log import Result, read_results

FIXED_WORK_ROUNDS = 20_000
TEST_TIMEOUT_S = 30 * 60  # a test that takes longer prints its stack, and ends its process


@dataclass(frozen=True)
class Phase:
    name: str
    markers: str
    paths: Sequence[str]
    options: Sequence[str] = ()  # they spread the tests over processes
    holds_output: bool = False  # until its end, because another phase runs beside it


@dataclass(frozen=True)
class PhaseRun:
    name: str
    time_s: float
    fixed_work_s: float
    exit_code: int = pytest.ExitCode.OK
    results: Sequence[Result] = ()  # of the first run
    second_results: Sequence[Result] = ()
    markers: str = ""

    @property
    def passed(self) -> bool:
        return self.exit_code == pytest.ExitCode.OK


def run_phase(phase: Phase) -> PhaseRun:
    return repeat_failed_lab_tests(run_phase_once(phase))


def run_phase_once(phase: Phase) -> PhaseRun:
    fixed_work_s, began = measure_fixed_work_s(), time.monotonic()
    exit_code, results = run_pytest(
        *phase.options, "-m", phase.markers, *phase.paths, holds_output=phase.holds_output
    )
    return PhaseRun(phase.name, time.monotonic() - began, fixed_work_s, exit_code, results, markers=phase.markers)


def repeat_failed_lab_tests(run: PhaseRun) -> PhaseRun:
    """A lab test may fail because the machine is busy. Its file runs once more alone, and that run counts.

    The whole file is repeated, because a test that passes on a new lab may still fail after the earlier ones.
    """
    failed, began = [each for each in run.results if each.failed], time.monotonic()
    if run.exit_code != pytest.ExitCode.TESTS_FAILED or not failed or not all(each.is_on_lab for each in failed):
        return run
    files = dict.fromkeys(each.file for each in failed)
    print(f"once more, alone: {' '.join(files)}", flush=True)
    exit_code, second_results = run_pytest("-m", run.markers, *files)
    time_s = run.time_s + time.monotonic() - began
    return replace(run, time_s=time_s, exit_code=exit_code, second_results=second_results)


def run_pytest(*arguments: str, holds_output: bool = False) -> tuple[int, list[Result]]:
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "results.json")
        plugin = ("-p", "tests.support.suite.result_log", f"--result-log={log}")
        time_limit = ("-o", f"faulthandler_timeout={TEST_TIMEOUT_S}", "-o", "faulthandler_exit_on_timeout=true")
        argv = [sys.executable, "-m", "pytest", *plugin, *time_limit, *arguments]
        done = subprocess.run(argv, stdout=subprocess.PIPE if holds_output else None, errors="replace", check=False)
        print(done.stdout or "", end="", flush=True)
        return done.returncode, read_results(log)


def measure_fixed_work_s() -> float:
    """Time a piece of work that no change of the project alters. It shows how fast the machine is just now."""
    record = {f"key {number}": [number, str(number)] for number in range(20)}
    began = time.monotonic()
    for _ in range(FIXED_WORK_ROUNDS):
        json.loads(json.dumps(record))
    return time.monotonic() - began
